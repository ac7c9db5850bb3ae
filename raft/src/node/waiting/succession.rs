//! The conditions under which a new cluster may start at the seeds of another.
//!
//! A slip of the operator must not create a second cluster beside one that still grants locks. So
//! a new cluster starts only if every seed is empty, or the operator has named the old cluster.

use evermind_lock::lineage::{Lineage, short_id};
use futures_util::future::join;

use crate::peer::{PeerEndpoint, survey_all};

/// The reason why a new cluster must not start.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SuccessionError {
    /// Another cluster is serving.
    #[error("{seed} belongs to the cluster {cluster:08x}, which has a leader")]
    HasLeader {
        /// The seed's peer address.
        seed: String,
        /// The short id of the seed's cluster.
        cluster: u32,
    },
    /// Another cluster has no leader now, but may elect one.
    #[error("{seed} has the data of the cluster {cluster:08x}")]
    HasData {
        /// The seed's peer address.
        seed: String,
        /// The short id of the seed's cluster.
        cluster: u32,
    },
    /// Another cluster may be serving behind a partition.
    #[error("the seed {seed} does not respond, and may belong to a running cluster: {why}")]
    Silent {
        /// The seed's peer address.
        seed: String,
        /// The error of the connection.
        why: String,
        /// The short id of the cluster that is to be replaced, if it is known.
        cluster: Option<u32>,
    },
}

impl SuccessionError {
    /// Returns advice for the operator on how to fix the error.
    pub fn hint(&self) -> String {
        match self {
            Self::HasLeader { .. } => "to replace one lost disk, start the node with an empty data directory: it rejoins by \
                 itself. To replace the whole cluster, stop its nodes first. To rehearse, use `evermind backup restore --drill`".to_owned(),
            Self::HasData { cluster, .. } | Self::Silent { cluster: Some(cluster), .. } => format!(
                "start every other seed with an empty data directory; or, if the old cluster is stopped for good, \
                 repeat the restore, recovery or bootstrap with --supersede {cluster:08x}. Keep the ids that you gave \
                 before, and add every cluster that has replaced this one since, separated by commas"
            ),
            Self::Silent { cluster: None, .. } => "start every seed, or remove the machines that are gone from `seeds`".to_owned(),
        }
    }
}

/// Asks `seeds` whether a new cluster with this `lineage` may start. `members` are further
/// addresses of the old cluster. They may be gone or reused, so only the reply of an ancestor counts.
pub(crate) async fn check(
    endpoint: &PeerEndpoint,
    seeds: &[String],
    members: &[String],
    lineage: &Lineage,
) -> Result<(), SuccessionError> {
    let ((mut replies, silent), (members, _)) =
        join(survey_all(endpoint, seeds), survey_all(endpoint, members)).await;
    let is_ancestor = |cluster| lineage.ancestor(cluster).is_some();
    replies.extend(
        members
            .into_iter()
            .filter(|reply| reply.survey.cluster.is_some_and(is_ancestor)),
    );
    replies.retain(|reply| reply.survey.cluster != endpoint.identity.cluster);
    replies.sort_by_key(|reply| !reply.succession.has_leader);
    for reply in replies {
        let Some(id) = reply.survey.cluster else {
            continue;
        };
        let seed = reply.address;
        let cluster = short_id(id);
        if reply.succession.has_leader {
            return Err(SuccessionError::HasLeader { seed, cluster });
        }
        if !lineage.names(id) {
            return Err(SuccessionError::HasData { seed, cluster });
        }
    }
    // The direct ancestor must be named, so that a mistyped id has no effect.
    let parent = lineage.ancestors.first();
    match silent.into_iter().next() {
        Some((seed, why)) if parent.is_none_or(|parent| !parent.is_named) => {
            Err(SuccessionError::Silent {
                seed,
                why: why.to_string(),
                cluster: parent.map(|parent| parent.id),
            })
        }
        _ => Ok(()),
    }
}
