//! The peer transport: persistent, authenticated TCP connections between nodes.
//!
//! A [`PeerEndpoint`] is shared by both directions: it has this node's identity, its [`Authorizer`]
//! of peers and the timeouts. A [`PeerClient`] connects to the peers, and [`serve`] accepts their
//! connections. [`PeerNetworkFactory`] adapts the client to openraft. A [`PeerHandler`] serves the
//! peers' requests.
//!
//! Each connection has one [`Purpose`], to avoid head-of-line blocking:
//!
//! | purpose | carries | order |
//! | --- | --- | --- |
//! | append | log entries, pipelined | one reply per request, in order |
//! | control | heartbeats, votes, pre-votes, leader transfer, read index, health reports, the history of locks, scripts, retry costs | matched by request id |
//! | forward | commands for the leader | in order |
//! | snapshot | one snapshot, then it is closed | in order |
//! | enrol | one survey, bootstrap or join request | |
//!
//! A frame is a `u32` length (little endian), a kind byte, and a body: see `codec`. A peer must not
//! impersonate another node: see `auth::origin`. The handshake authenticates the peer, but not the
//! later bytes; that needs TLS, through [`Wrap`].
//!
//! Absent by design: threads, wall clocks and socket types. Streams come from [`Connect`] and
//! [`Listen`], and time from `tokio::time`, so that a simulator can replace both.

pub(crate) mod auth;
mod codec;
mod endpoint;
mod enrolment;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod fuzzing;
mod handler;
mod handshake;
mod inbound;
mod limits;
mod outbound;
mod purpose;
mod script;
mod task;
mod transport;

pub use auth::authorizer::{Authorizer, PeerRejection};
pub use auth::certificate::CertificateNames;
pub(crate) use auth::certificate::host_of;
pub use auth::identity::{Contact, Identity, Secret};
pub use endpoint::address::AddressBook;
pub(crate) use endpoint::commit_notices::CommitNotices;
pub use endpoint::config::PeerConfig;
pub use endpoint::stats::{PeerStats, StatsSnapshot};
pub use endpoint::{LEADER_PREFERENCE_DEFAULT, Nonces, PeerEndpoint};
pub use enrolment::messages::{EnrolReply, EnrolRequest, Succession, Survey, SurveyedMember};
pub(crate) use enrolment::survey::{SurveyError, Surveyed, survey, survey_all};
pub(crate) use enrolment::{ask, serve_questions};
pub use handler::{
    AppendReplies, AppendRequests, ForwardReply, HandlerError, HealthReport, LostLeader, NotLeader,
    PeerHandler, SnapshotSink,
};
pub use inbound::{PeerServer, serve};
pub use limits::*;
pub(crate) use outbound::LinkState;
pub use outbound::openraft_network::{PeerNetwork, PeerNetworkFactory};
pub use outbound::{ForwardError, PeerClient, ReadIndexError, SnapshotSource};
pub use purpose::Purpose;
pub use script::Script;
pub use transport::{
    Connect, Listen, PeerStream, Plain, SecureSession, Side, Stream, Tcp, Wrap, Wrapped,
};
