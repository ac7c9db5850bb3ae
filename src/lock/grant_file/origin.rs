//! The tenant and the cluster of a saved grant. Without them, a wrong API key or a wrong URL would
//! look like a grant that has ended.

use evermind_client::{Client, ClusterInfo};
use evermind_process::exit::{Failure, REFUSED};
use evermind_process::say;
use serde::Deserialize;
use serde_json::Value;

use super::READ_TIMEOUT;
use crate::cli::client_error::to_failure;

/// A file of release 0.4.0 has neither field, and a node of that release reports no tenant.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Origin {
    identity: Option<String>,
    cluster_id: Option<String>,
}

/// Adds the tenant and the cluster to the JSON `response` of an acquire. They come from a read of
/// their own, so that other clients do not pay for them with every acquire.
pub(in crate::lock) async fn with_origin(client: &Client, response: String) -> String {
    let read = tokio::time::timeout(READ_TIMEOUT, client.cluster_info()).await;
    let (Ok(Ok(cluster)), Some(members)) = (read, response.trim_end().strip_suffix('}')) else {
        // The lock is held, so the caller needs the grant in any case.
        say!("warning: the output lacks the tenant and the cluster, which could not be read");
        return response;
    };
    let tenant = Value::from(cluster.value.identity);
    let id = Value::from(cluster.value.cluster_id);
    format!(r#"{members},"identity":{tenant},"clusterId":{id}}}"#)
}

impl Origin {
    /// Fails if `client` uses another tenant or cluster than the grant of `keys`. Returns `false` if
    /// that is unknown.
    pub(super) async fn check(&self, client: &Client, keys: &str) -> Result<bool, Failure> {
        let Some(id) = &self.cluster_id else {
            return Ok(false);
        };
        let ClusterInfo {
            cluster_id,
            ancestors,
            identity,
            ..
        } = client.cluster_info().await.map_err(to_failure)?.value;
        let (difference, hint) = match (&self.identity, identity) {
            // A restored cluster has a new id, and takes the place of its ancestors.
            _ if *id != cluster_id && !ancestors.contains(id) => (
                format!("the cluster {id}, but this is the cluster {cluster_id}"),
                "the lock may still be held: use the context or the --url of `evermind lock acquire`, or delete the file if its cluster is gone",
            ),
            (Some(saved), Some(own)) if *saved != own => (
                format!("the tenant {saved:?}, but the API key belongs to the tenant {own:?}"),
                "the lock may still be held: use an API key of the grant's tenant",
            ),
            (saved, own) => return Ok(saved.is_some() && own.is_some()),
        };
        let failure = Failure::new(format!("the grant of {keys} belongs to {difference}"));
        Err(failure.hint(hint).code(REFUSED))
    }
}
