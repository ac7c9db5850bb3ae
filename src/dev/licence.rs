//! The licence of the development cluster.

use evermind_api::{Secret, SecretKind};
use evermind_client::{Client, Code, CreateLicenceRequest, Error};
use evermind_process::exit::Failure;
use evermind_process::runtime::no_randomness;

use super::directory::Directory;
use super::node::Node;
use crate::cli::client_error::to_failure;

const NAME: &str = "dev";

/// Returns the licence key from an earlier run if still valid, or else the key of a new licence.
pub(super) async fn valid_key(
    nodes: &[(Node, u32)],
    directory: &Directory,
    admin_token: &str,
) -> Result<String, Failure> {
    let urls = || nodes.iter().map(|(node, _)| &node.http);
    if let Some(key) = directory.licence_key()
        && is_valid(
            &directory.trusted_by(Client::without_key(urls()).map_err(to_failure)?)?,
            &key,
        )
        .await?
    {
        return Ok(key);
    }
    let licence = CreateLicenceRequest {
        name: NAME.to_owned(),
        // The tenant of the bootstrap API key, so that both see the same locks.
        identity: Some(evermind_api::BOOTSTRAP_TENANT.to_owned()),
        ..CreateLicenceRequest::default()
    };
    let admin = directory.trusted_by(Client::admin(urls(), admin_token).map_err(to_failure)?)?;
    let key = admin
        .create_licence(&licence)
        .await
        .map_err(to_failure)?
        .value
        .licence_key;
    directory.write_licence_key(&key)?;
    Ok(key)
}

/// Returns `true` if a licence key is valid. Probes by deleting a nonexistent API key: the cluster
/// reports "not found" only to a valid licence key.
async fn is_valid(client: &Client, licence_key: &str) -> Result<bool, Failure> {
    let unused = Secret::new(SecretKind::ApiKey).map_err(no_randomness)?;
    match client.delete_api_key(licence_key, unused.text()).await {
        Ok(_) => Ok(true),
        Err(Error::Refused(problem)) if problem.code == Code::ApiKeyNotFound => Ok(true),
        // The licence was revoked, the cluster's data was deleted, or the key file is corrupt.
        Err(Error::Refused(problem))
            if matches!(problem.code, Code::LicenceInactive | Code::InvalidRequest) =>
        {
            Ok(false)
        }
        Err(error) => Err(to_failure(error)),
    }
}
