//! openraft's types, configured for this cluster.

use std::fmt;
use std::sync::Arc;

use evermind_lock::command::{Command, Stamp};
use serde::{Deserialize, Serialize};

/// The content of a normal log entry: a command and the leader's time.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The time of the proposal, set by the leader.
    pub stamp: Stamp,
    /// The command. It is in an `Arc` because its log entry is cloned for each follower, for the
    /// log store and for the state machine.
    #[serde(deserialize_with = "shared")]
    pub command: Arc<Command>,
}

/// Deserializes an `Arc<Command>` without the extra `Box` that serde's implementation allocates.
fn shared<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Arc<Command>, D::Error> {
    Command::deserialize(from).map(Arc::new)
}

/// Omits the command's fields, because they can contain secrets and openraft logs `Debug` output.
impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.command, self.stamp.cluster_ms)
    }
}

/// openraft's type configuration.
///
/// There is at most one leader per term (`leader_id_std`). openraft identifies members only by id;
/// their addresses are in the replicated state. Command outcomes bypass openraft: each node
/// responds to its own clients when it applies the command's log entry. A proposer learns only
/// whether its proposal was accepted and applied ([`ProposalResponder`]).
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct TypeConfig;

// openraft's macro does not support a custom responder. The other types are its defaults.
impl openraft::RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = ();
    type NodeId = u64;
    type Node = openraft::EmptyNode;
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = openraft::Membership<u64, openraft::EmptyNode>;
    type MembershipEdit = openraft::ChangeMembers<u64, openraft::EmptyNode>;
    type Payload = openraft::EntryPayload<Proposal, Self::Membership>;
    type Entry =
        openraft::Entry<<Self::LeaderId as openraft::vote::RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// The term and index of an entry.
pub type LogId = openraft::alias::LogIdOf<TypeConfig>;
/// An entry of the log.
pub type Entry = openraft::alias::EntryOf<TypeConfig>;
/// A Raft vote: the term, the candidate, and whether a majority has elected the candidate.
pub type Vote = openraft::alias::VoteOf<TypeConfig>;
/// The cluster's members and the entry that established them.
pub type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
/// The log position that a snapshot covers.
pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;

/// Reports to the proposer whether its proposal was accepted and applied.
pub struct ProposalResponder<T>(Box<dyn FnOnce(T) + Send>);

impl<T> ProposalResponder<T> {
    /// Creates a responder. `respond` is called once, on openraft's main task, and must not block.
    pub fn new(respond: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(respond))
    }
}

impl<T: openraft::OptionalSend + 'static> openraft::raft::responder::Responder<TypeConfig, T>
    for ProposalResponder<T>
{
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}
