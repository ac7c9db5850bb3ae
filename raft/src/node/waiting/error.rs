//! The errors of a bootstrap request.

use super::succession::SuccessionError;

/// The reason why a bootstrap request created no cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    /// The list of members or the hold-off is invalid.
    #[error("{0}")]
    Invalid(String),
    /// An initial member did not reply.
    #[error("{address} does not respond: {why}")]
    Unreachable {
        /// The member's peer address.
        address: String,
        /// The error of the connection.
        why: String,
    },
    /// The node is still starting, or another bootstrap is in progress. The request may still take
    /// effect.
    #[error("the node is still starting, or another bootstrap is in progress")]
    Busy,
    /// A seed belongs to a cluster, or may do so.
    #[error(transparent)]
    Seed(#[from] SuccessionError),
    /// An initial member has a cluster already.
    #[error("{address} already belongs to a cluster")]
    HasCluster {
        /// The node's peer address, or its id if only that is known.
        address: String,
    },
    /// An initial member has the wrong address, name, certificate or release.
    #[error("{address} cannot be an initial member: {why}")]
    Misconfigured {
        /// The member's peer address.
        address: String,
        /// The mistake.
        why: String,
    },
    /// A wall clock is wrong. The first fencing token is derived from the clocks.
    #[error("{0}")]
    Clock(String),
    /// The backup cannot be restored.
    #[error("the backup cannot be restored: {0}")]
    Backup(String),
}

impl BootstrapError {
    /// Returns `true` if the same request may succeed later without the operator's help.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::Busy | Self::Seed(SuccessionError::Silent { .. })
        )
    }

    /// Returns advice for the operator on how to fix the error.
    pub fn hint(&self) -> String {
        let hint = match self {
            Self::Seed(error) => return error.hint(),
            Self::Invalid(_) => {
                "list each initial member once, by the host and peer port that it advertises"
            }
            Self::Unreachable { .. } => {
                "start every initial member with the same configuration file, and check that the nodes can reach each other's peer port"
            }
            Self::Busy => "repeat the command",
            Self::HasCluster { .. } => {
                "an empty node joins that cluster by itself once its name is admitted; if that cluster has lost its \
                 majority, use `evermind cluster recover`; to discard that cluster, empty all its data directories"
            }
            Self::Misconfigured { .. } => {
                "correct the list of members, or that node's --advertise-peer, --name or certificate"
            }
            Self::Clock(_) => {
                "synchronise the clocks, for example with NTP: fencing tokens are derived from them"
            }
            Self::Backup(_) => {
                "check the file with `evermind backup verify`, or use another backup"
            }
        };
        hint.to_owned()
    }
}
