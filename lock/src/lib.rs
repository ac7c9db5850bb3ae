//! The rules of Evermind's locks: a pure, deterministic state machine.
//!
//! [`table::LockTable::apply`] takes one log entry and returns its decision. That is the only way
//! to change the table, so the same log gives the same table on every node. Absent by design, and
//! proved absent in CI: I/O, clocks, threads, an async runtime, randomness, openraft, sled.
//!
//! Two clients want the same lock. The second one waits, and gets the lock when the first one
//! releases it:
//!
//! ```
//! # use evermind_lock::command::*;
//! # use evermind_lock::names::{Holder, TenantId, Key};
//! # use evermind_lock::table::{EntryContext, LockTable};
//! let mut table = LockTable::new();
//! let mut printed = String::new();
//! let mut log_index = 0;
//! let mut apply = |action: Action| {
//!     log_index += 1;
//!     let id = OpId { node: 1, incarnation: 1, sequence: log_index };
//!     let operation = Some(Operation { id, answered_below: 1 });
//!     let at = EntryContext { log_index, term: 1, stamp: None };
//!     let mut events = Vec::new();
//!     let decision = table.apply(at, Command { operation, action }, &mut events);
//!     printed += &format!("{:?} {}\n", decision.outcome, events.len());
//!     events
//! };
//!
//! let (hash, tenant) = (KeyHash([7; 32]), TenantId::new("acme")?);
//! apply(Action::AddApiKey { hash, tenant });
//!
//! let acquire = |holder: Holder| {
//!     Action::Acquire(Acquire {
//!         caller: KeyId(1),
//!         claim: Claim::exclusive(Key::new("backup").unwrap(), 30_000),
//!         holder,
//!         window_ms: 60_000,
//!         retry_attempts: 60,
//!         fifo: true,
//!         idempotency: None,
//!     })
//! };
//! apply(acquire(Holder::new("first")?));
//! apply(acquire(Holder::new("second")?));
//!
//! let events = apply(Action::Release(Release {
//!     caller: KeyId(1),
//!     keys: Key::new("backup")?.into(),
//!     holder: Holder::new("first")?,
//!     fencing_token: None,
//!     after_ms: 0,
//!     outcome: None,
//!     stage: None,
//!     idempotency: None,
//! }));
//! // The wait of the third entry ended: `second` holds the lock, with a higher fencing token.
//! println!("{printed}{:?}", events[0]);
//! # assert_eq!(
//! #     printed,
//! #     "Done 0\n\
//! #      Granted(Granted { holder: Holder(\"first\"), fencing_token: 1, expires_in_ms: 30000, \
//! #      waited_ms: 0, attempts: 1, member: None }) 0\n\
//! #      Queued 0\n\
//! #      Released { keys: [] } 1\n"
//! # );
//! # assert!(format!("{:?}", events[0]).contains("fencing_token: 2"));
//! # Ok::<(), evermind_lock::names::NameError>(())
//! ```
//!
//! The folders depend on each other in this order: `collections/`, `model/` (plain data),
//! `state/` (the stores), `transition/` (steps that span stores), `commands/` (one file for each
//! action), `format/` (the stored layouts) and `table/`.
//!
//! # Terms
//!
//! - A *tenant* is a namespace of locks and sessions, usually for one team.
//! - A *licence* is the permission to use a tenant, and owns the team's API keys.
//! - A *trust rule* is an API key without a secret, which admits signed tokens (JWTs) that match
//!   it.
//! - A *claim* is what an acquire asks for: the keys, the lease and the options. (The claims of a
//!   token are its fields, as in RFC 7519.)
//! - A *grant* is one period in which a client holds a lock, from the acquire to the release or
//!   expiry.
//! - The *holder* is the client that has a grant, and is identified by a secret id that the HTTP
//!   API calls `uuid`.
//! - The *lead* of a grant or wait with several keys is the lock of its first key, under which it
//!   is stored.
//! - A *closed* lock has lost its holder but cannot be granted yet, for example after a forced
//!   release, until the old lease has run out.
//! - A *session* is one time to live for many locks, with a secret *id* (`evs_…`) for its client
//!   and a public *name* (`ses_7`) for operators.
//! - A *freeze* is an order to grant nothing on a key or a prefix, while current holders finish.
//! - A *sweep* is a pass over a tenant's wait queues, spread over many log entries, that adapts
//!   them to freezes that have begun or ended.
//! - *Cluster time* is the replicated clock by which leases expire, which advances only through the
//!   leader's timestamps on log entries.
//! - The *hold-off* is the time after a restore in which nothing is granted, so that the leases of
//!   the old cluster can run out.
//! - The *lineage* of a cluster is the record of its origin, such as the cluster from whose backup
//!   it was restored.
//! - A client *settles* an operation by declaring that it will not send that operation again.
//!
//! `docs/concepts/glossary.md` and `docs/internals/glossary.md` define further terms.

// See clippy.toml.
#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods))]

pub mod changes;
pub mod collections;
mod commands;
mod ensure;
mod format;
mod model;
#[cfg(evermind_mutants)]
pub mod mutant;
mod mutant_macro;
mod state;
pub mod table;
mod transition;

pub use format::record;
pub use model::{
    audit, claim, cluster_version, command, conditional, description, details, freeze, key_set,
    key_terms, licence, limits, lineage, lock_event, logout, member, metering, names, outcome,
    search, session, stage, trust_rule, view, warning,
};
pub(crate) use model::{
    client_operation, ids, job_outcome, key_selection, lock_mode, pattern, request,
};

/// A deliberate use of a forbidden API: clippy fails here if the lints above stop detecting it.
#[cfg(all(clippy, not(test)))]
#[expect(clippy::disallowed_types, clippy::disallowed_methods)]
const _: fn() -> std::time::Instant = std::time::Instant::now;

#[cfg(all(evermind_mutants, not(debug_assertions)))]
compile_error!("seeded bugs are for tests only and require debug assertions");
