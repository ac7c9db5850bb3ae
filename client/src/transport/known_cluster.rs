//! Remembers which cluster the client belongs to. See "Cluster identity" in `docs/reference/clients.md`.

use evermind_protocol::{CLUSTER_HEADER, ClusterIdentity};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;

/// The cluster with the highest first fencing token that has responded so far, and its id as the
/// value of a request header.
#[derive(Default)]
pub(crate) struct KnownCluster(Mutex<Option<(ClusterIdentity, HeaderValue)>>);

impl KnownCluster {
    pub(crate) fn identity(&self) -> Option<ClusterIdentity> {
        self.0.lock().as_ref().map(|(identity, _)| *identity)
    }

    pub(crate) fn set(&self, identity: ClusterIdentity) {
        *self.0.lock() = Some(with_header(identity));
    }

    pub(super) fn header(&self) -> Option<HeaderValue> {
        self.0.lock().as_ref().map(|(_, header)| header.clone())
    }

    /// Moves on to the cluster of a response if that cluster is newer.
    ///
    /// A cluster without a first token is never remembered: its successor may have none either, and
    /// the client would then stay with a cluster that no longer exists.
    pub(super) fn observe(&self, response: &HeaderMap) {
        let Some(seen) = cluster_of(response) else {
            return;
        };
        let mut known = self.0.lock();
        let first_token = known.as_ref().map_or(0, |(known, _)| known.first_token);
        if seen.first_token > first_token {
            *known = Some(with_header(seen));
        }
    }

    /// Returns `true` if a response from the cluster `from` must be discarded, because the client
    /// belongs to another cluster by now.
    pub(crate) fn has_left(&self, from: Option<ClusterIdentity>) -> bool {
        (from.zip(self.identity())).is_some_and(|(from, known)| from.id != known.id)
    }
}

/// Returns the cluster that sent a response. Proxies and earlier releases name none.
pub(super) fn cluster_of(response: &HeaderMap) -> Option<ClusterIdentity> {
    response.get(CLUSTER_HEADER)?.to_str().ok()?.parse().ok()
}

fn with_header(identity: ClusterIdentity) -> (ClusterIdentity, HeaderValue) {
    let header = HeaderValue::try_from(format!("{:08x}", identity.id));
    (identity, header.expect("an id is hexadecimal digits"))
}
