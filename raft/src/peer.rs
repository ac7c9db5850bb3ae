//! How nodes talk to each other: authenticated TCP connections that stay open, one for each
//! purpose.
//!
//! A [`PeerEndpoint`] is shared by both directions: it has this node's identity, its [`Admission`]
//! of peers and the time limits. A [`PeerClient`] connects to the others, and [`serve`] accepts
//! their connections. [`PeerNetworkFactory`] is the client as openraft sees it. [`PeerHandler`] is
//! the node as its peers see it.
//!
//! A connection has one [`Purpose`], so that nothing small waits behind something large:
//!
//! | purpose | carries | order |
//! | --- | --- | --- |
//! | append | log entries, pipelined | one reply per request, in order |
//! | control | heartbeats, votes, pre-votes, leader transfer, read index | none: matched by request id |
//! | forward | commands for the leader | in order |
//! | snapshot | one snapshot, then it is closed | in order |
//! | enrol | one question of a node without a cluster, or to it | |
//!
//! A frame is a `u32` length (little endian), a byte with its kind, and a body: see `codec`. A peer
//! speaks only for itself: see `origin`. The handshake authenticates the opening of a connection,
//! not its later bytes. TLS does, and [`Wrap`] is the place for it.
//!
//! The files depend on each other in one direction: `inbound` and `outbound` on `handshake`, that
//! on `codec`, and all of them on the files of this folder.
//!
//! Absent by design: threads, wall clocks and socket types. Streams come from [`Connect`] and
//! [`Listen`], and time from `tokio::time`, so that a simulator can replace both.

pub(crate) mod auth;
mod codec;
mod endpoint;
mod enrolment;
mod enrolment_messages;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod fuzzing;
mod handler;
mod handshake;
mod inbound;
mod limits;
mod outbound;
mod purpose;
mod task;
mod transport;

pub use auth::admission::{Admission, PeerRejection};
pub use auth::identity::{Contact, Identity, Secret};
pub use auth::join_token::{JoinTerms, JoinToken, NotAToken, Replaces};
pub use endpoint::address::AddressBook;
pub(crate) use endpoint::commit_notices::CommitNotices;
pub use endpoint::config::PeerConfig;
pub(crate) use endpoint::heartbeat_acks::HeartbeatAcks;
pub use endpoint::stats::{PeerStats, StatsSnapshot};
pub use endpoint::{LEADER_PREFERENCE_DEFAULT, Nonces, PeerEndpoint};
pub(crate) use enrolment::{answers_at, ask, serve_questions};
pub use enrolment_messages::{EnrolReply, EnrolRequest};
pub use handler::{
    AppendReplies, AppendRequests, ForwardReply, HandlerError, NotLeader, PeerHandler, SnapshotSink,
};
pub use inbound::{PeerServer, serve};
pub use limits::*;
pub use outbound::openraft_network::{PeerNetwork, PeerNetworkFactory};
pub use outbound::{ForwardError, PeerClient, ReadIndexError, SnapshotSource};
pub use purpose::Purpose;
pub use transport::{
    Connect, Listen, PeerStream, Plain, SecureSession, Side, Stream, Tcp, Wrap, Wrapped,
};
