//! The domain model: names, claims, commands, outcomes and views. Plain data without table state.

pub mod audit;
pub mod claim;
pub(crate) mod client_operation;
pub mod cluster_version;
pub mod command;
pub mod conditional;
pub mod description;
pub mod details;
pub(crate) mod ids;
pub(crate) mod job_outcome;
pub mod key_set;
pub mod key_terms;
pub mod licence;
pub mod limits;
pub mod lineage;
pub mod lock_event;
pub mod logout;
pub mod member;
pub mod metering;
pub mod names;
pub mod outcome;
pub(crate) mod pattern;
pub(crate) mod request;
pub mod session;
pub mod trust_rule;
pub mod view;
