//! A client for the HTTP API of Evermind, a replicated lock server.
//!
//! ```no_run
//! use std::time::Duration;
//! use evermind_client::{AcquireRequest, Client, Error};
//!
//! # async fn write_report(fencing_token: u64) {}
//! # async fn run() -> Result<(), Error> {
//! let nodes = ["http://n1:7600", "http://n2:7600", "http://n3:7600"];
//! let client = Client::new(nodes, "evk_…")?;
//! let request = AcquireRequest::new("nightly-report", Duration::from_secs(30));
//! let lock = client.lock(&request).await?;
//! tokio::select! {
//!     () = write_report(lock.fencing_token()) => {}
//!     loss = lock.lost() => return Err(loss.into()),
//! }
//! lock.release().await
//! # }
//! ```
//!
//! | to | call |
//! | --- | --- |
//! | hold a lock that renews itself | [`Client::lock`], [`Client::with_lock`] |
//! | take any free lock of a pool | [`AcquireRequest::any_of`], [`HeldLock::key`] |
//! | record whether a job succeeded | [`Client::with_lock`], [`LockGuard::release_with`] |
//! | keep many locks alive with one request | [`Client::session`] |
//! | elect a leader, and follow it | [`Client::campaign`], [`Client::observe_leader`] |
//! | follow changes of locks | [`Client::watch`] |
//! | stop new grants on a key or a prefix | [`Client::add_freeze`], [`Client::remove_freeze`] |
//! | let one waiter pass a freeze | [`Client::admit_waiter`] |
//! | continue the lock of another process | [`Client::adopt`], [`LockGuard::keep`] |
//! | see who held a lock | [`Client::history`] |
//! | log in with a short-lived JWT | [`Client::from_key_file`], [`Client::from_token_provider`] |
//! | manage a lease yourself | [`Client::acquire`], [`Client::extend`], [`Client::release`] |
//!
//! # Holding a lock
//!
//! The client renews a lock on your tokio runtime, so do not block that runtime. Dropping a guard
//! releases its lock in the background, and dropping a future cancels its call. Before the process
//! exits, call [`Client::close`], which waits for these releases. It frees no lock whose guard
//! still exists, and the lock of a running [routine](Client::with_lock) stays renewed.
//!
//! A lock is lost if the client cannot renew its lease by the [deadline](HeldLock::deadline). The
//! example above then stops its work. Send the fencing token with each write, and let the resource
//! reject a token that is lower than the highest one it has seen.
//!
//! Each renewal asks for the lease of the request. A lease of 30 s survives an interruption of
//! 10 s, and the lock of a crashed holder stays for up to 30 s. That is the default, unless
//! `max_hold_ms` is less.
//!
//! A lease can last up to 366 days, and a lease of `Duration::MAX` never expires. A lease above 24 h
//! needs the permission `long_lease`. A guard confirms such a lease every minute, and no deadline
//! is more than [24 h](TRUST_MAX) after the last confirmation.
//!
//! # Connecting
//!
//! Create one client, and give its clones to all tasks of the process, so that concurrent calls can
//! [share requests](Client::with_batching). List every node. The client starts at one of them, and
//! moves to another when that node fails or is slow. After 10 acquires within 10 s at a follower,
//! the client moves to the leader, which saves a round trip.
//!
//! For TLS, use endpoints of the form `https://host:port`, and set the cluster's CA certificate
//! with [`Client::with_ca_file`]. A gateway may need [`Client::with_client_certificate`], and an
//! endpoint with a path. The client uses the outbound proxy in `HTTPS_PROXY` or `HTTP_PROXY`, such
//! as `http://user:password@proxy:3128`, except for loopback and the hosts in `NO_PROXY`.
//!
//! # Failures
//!
//! The client retries a failed request during the wait of an acquire, and then for
//! [5 s](Client::with_timeout). Each operation has a number, in the headers `Evermind-Client` and
//! `Evermind-Operation`, so the cluster applies a retried operation only once. A request that
//! creates an API key or a licence has no number. The client retries such a request only if
//! nothing was done.
//!
//! After a restore from a backup, the client moves on to the new cluster as soon as one of its nodes
//! responds, and never returns to the old cluster: see [`Client::cluster_identity`].
//!
//! A lost lock and an unconfirmed release are `tracing` warnings. [`Client::with_telemetry`] sets a
//! hook for metrics and traces, and the feature `opentelemetry` adds the adapter `OpenTelemetry`.
//!
//! # Unusual runtimes
//!
//! Several runtimes can share a client, and each runtime uses its own connections. A runtime may be
//! idle, as between calls of `block_on`, only while it has no lock, session or pending release. If
//! such runtimes share a client, disable two options: [`Client::with_async_release`] leaves releases
//! pending, and [`Client::with_batching`] lets one runtime send the calls of another.
//!
//! Paused time (`tokio::time::pause`) is not supported: Tokio then skips to the next timer whenever
//! it waits for the network, which ends time limits at once. In such a test, call
//! `tokio::time::resume` first, or spawn the client's calls on a second runtime.
//!
//! # Terms
//!
//! - A *grant* is one period in which a client holds a lock.
//! - The *uuid* is the secret id by which the cluster recognises the holder of a lock, or a waiter.
//! - A *stage* is the turn of one process under a grant that several processes hold in turn.
//! - A *tenant* is a namespace of locks, and a *licence* is a team's permission to use one.
//! - A *freeze* is an order to grant nothing on a key or a prefix.
//! - The *hold-off* is the time after a restore from a backup in which the cluster grants nothing.
//! - An *accepted release* is a release that the leader has checked and ordered, but not yet
//!   committed.
//!
//! The glossary of the manual, `docs/concepts/glossary.md`, defines the other terms.

mod acceptance;
mod backoff;
mod call;
mod client;
mod clock;
mod endpoint;
mod error;
mod holder;
mod jwt;
mod node;
mod node_pool;
mod operations;
#[cfg(feature = "opentelemetry")]
mod otel;
mod prefix;
mod queued_acquire;
mod release_options;
mod reloaded;
mod resolver;
mod response;
mod retry_decision;
mod route;
mod telemetry;
mod time_limit;
mod timer;
mod tls;
mod transport;

pub use client::{
    Backup, Client, CloseOutcome, HeldLock, HistoryQuery, Leader, LeaderChange, LeaderObserver,
    Lease, LockEvents, LockGuard, LockOf, LocksQuery, MAX_HOLD_PASSED, ReceivedEvent, Session,
    SessionsOf, StageOptions, Watch, new_freeze_id,
};
pub use clock::{DRIFT_DIVISOR, Moment, TRUST_MAX, deadline};
pub use endpoint::Endpoint;
pub use error::{ConnectError, DnsError, Error, Loss, Problem};
pub use evermind_protocol::Session as SessionResponse;
pub use evermind_protocol::*;
pub use holder::new_uuid;
pub use jwt::is_jwt;
#[cfg(feature = "opentelemetry")]
pub use otel::OpenTelemetry;
pub use release_options::ReleaseOptions;
pub use resolver::{LOOKUP_TIMEOUT, Resolver};
pub use response::Response;
pub use telemetry::{AcquireOutcome, Telemetry, TelemetryEvent};
pub use tls::{Trust, tls_config};
pub use transport::ClientCertificate;

/// Compiles the example in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
