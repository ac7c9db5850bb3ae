//! Waits until the cluster is ready.

use std::time::Duration;

use evermind_client::{Client, Code, LicenceStatus};
use evermind_process::exit::Failure;

use super::directory::Directory;
use super::node::Node;
use crate::cli::client_error::to_failure;

/// The interval between two readiness checks. It is short, because it adds to the start time.
const POLL: Duration = Duration::from_millis(25);
/// The name of the lock that readiness probes read. The lock is never acquired.
const PROBE: &str = "evermind-dev-ready";

/// Waits until every node is ready and serves a linearizable read with this API key.
pub(super) async fn wait(
    nodes: &[(Node, u32)],
    directory: &Directory,
    key: &str,
    admin_token: &str,
) -> Result<(), Failure> {
    for (node, _) in nodes {
        let client = directory.trusted_by(Client::new([&node.http], key).map_err(to_failure)?)?;
        let admin =
            directory.trusted_by(Client::admin([&node.http], admin_token).map_err(to_failure)?)?;
        while !is_ready(&client, &admin).await? {
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(())
}

async fn is_ready(client: &Client, admin: &Client) -> Result<bool, Failure> {
    let Some(endpoint) = client.endpoints().first() else {
        return Ok(false);
    };
    if !matches!(client.is_ready(endpoint).await, Ok(true)) {
        return Ok(false);
    }
    let Err(error) = client.show(PROBE, false).await else {
        return Ok(true);
    };
    match error.code() {
        // The expected response: the lock is free.
        Some(Code::LockNotFound) => Ok(true),
        // The key is not replicated yet, or it never will be.
        Some(Code::Unauthorized | Code::LicenceInactive) => {
            check_built_in_licence(admin).await?;
            Ok(false)
        }
        _ => Ok(false),
    }
}

/// Fails if the built-in licence was revoked in an earlier run: its API keys will never be valid.
async fn check_built_in_licence(admin: &Client) -> Result<(), Failure> {
    let Ok(answer) = admin.licences(None).await else {
        return Ok(());
    };
    let licences = answer.value.licences;
    match licences.iter().find(|l| l.built_in && l.status != LicenceStatus::Active) {
        None => Ok(()),
        Some(licence) => Err(Failure::new(format!(
            "the built-in licence {} of this cluster was revoked, and the API key of `evermind dev` depends on it",
            licence.id
        ))
        .hint("start a new cluster: use another --data-dir, or omit the flag")),
    }
}
