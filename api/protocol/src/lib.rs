//! The JSON types of the Evermind HTTP API, shared by the server and the Rust client.
//!
//! The doc comments of the fields are also the descriptions in `api/openapi.json`.
//!
//! - Responses ignore unknown fields, and enums keep unknown values, so that a client works with a
//!   newer server. A field that was added after release 0.4.0 must have a default.
//! - Requests reject unknown fields. Unset fields are not sent, so that older servers accept them.
//! - The types on the server's hot paths have type parameters for their strings (`S`) and metadata
//!   (`M`). The server uses borrowed types, and clients use the defaults.
//! - Durations are in milliseconds. Timestamps are RFC 3339 strings in UTC.
//!
//! The project's terms are defined under "Terms" in the crate `evermind_lock` (such as tenant,
//! licence, grant and freeze).

#![allow(
    clippy::unreadable_literal,
    reason = "`ToSchema` does not accept separators in the numbers of its attributes"
)]

mod admit;
mod api_keys;
mod audit;
mod batch;
mod cluster;
mod code;
mod console;
mod duration;
mod events;
mod freezes;
pub mod headers;
mod history;
mod job_outcome;
mod licences;
mod lock_admin;
mod lock_mode;
mod lock_requests;
mod lock_responses;
mod metadata;
mod problem;
mod request_fields;
#[cfg(feature = "openapi")]
mod schema;
mod sessions;
mod stages;
mod statistics;
mod string_enum;
mod trust_rules;
mod wait;
mod warnings;

pub use admit::*;
pub use api_keys::*;
pub use audit::*;
pub use batch::*;
pub use cluster::*;
pub use code::*;
pub use console::*;
pub use duration::*;
pub use events::*;
pub use freezes::*;
pub use history::*;
pub use job_outcome::*;
pub use licences::*;
pub use lock_admin::*;
pub use lock_mode::*;
pub use lock_requests::*;
pub use lock_responses::*;
pub use metadata::*;
pub use problem::*;
pub use request_fields::Text;
pub use sessions::*;
pub use stages::*;
pub use statistics::*;
pub use trust_rules::*;
pub use wait::*;
pub use warnings::*;
