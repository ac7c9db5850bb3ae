//! The Redis listener of one node: the part of RESP that lock libraries use.
//!
//! Each lock command and each known script becomes one [`evermind_lock::conditional::Conditional`].
//! Everything else is an error, and changes nothing. Authentication, the limits of connections and
//! tenants, and the metrics belong to the [`evermind_api::Gateway`]. `docs/reference/redis.md` is
//! the contract.
//!
//! The modules are layered, lowest first: `error`, `resp` (the wire format), `lock_command`,
//! `commands` and `scripts` (pure translations), `sentinel`, `connection`, `serve`.
//!
//! Absent by design: a Lua interpreter, and any state that clients can store.

mod commands;
mod connection;
mod error;
#[cfg(feature = "testing")]
#[doc(hidden)]
pub mod fuzzing;
mod lock_command;
mod resp;
mod scripts;
mod sentinel;
mod serve;

pub use sentinel::member_address;
pub use serve::serve;
