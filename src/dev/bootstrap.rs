//! Creates the cluster, with the request that `evermind cluster bootstrap` sends.

use std::time::Duration;

use evermind_client::Client;
use evermind_process::exit::Failure;

use super::directory::Directory;
use super::node::Node;
use crate::cli::client_error::to_failure;

/// Much shorter than the pause of `cluster bootstrap`: local nodes start within milliseconds.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// Bootstraps a cluster of `nodes`, unless one of them had data. Retries until all have started.
/// The cluster assigns its ids in the order of `nodes`.
pub(super) async fn if_empty(
    nodes: &[(Node, u32)],
    directory: &Directory,
    admin_token: &str,
) -> Result<(), Failure> {
    if !nodes.iter().all(|(node, _)| node.was_empty) {
        return Ok(());
    }
    let members: Vec<_> = nodes.iter().map(|(node, _)| node.peer.clone()).collect();
    let admin = Client::admin([&nodes[0].0.http], admin_token).map_err(to_failure)?;
    let admin = directory.trusted_by(admin)?;
    let coordinator = &admin.endpoints()[0];
    loop {
        match admin
            .bootstrap(coordinator, &members, None, None, &[], &[])
            .await
        {
            Err(error) if error.is_temporary() => tokio::time::sleep(RETRY_AFTER).await,
            outcome => return outcome.map(drop).map_err(to_failure),
        }
    }
}
