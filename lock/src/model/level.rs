//! The level of a cluster: which actions and records its log may have.
//!
//! Programs of different versions run side by side while a cluster is upgraded. Each knows every level
//! up to its own. The log gets an action of a higher level only after every member knows that level, and
//! the operator has raised the cluster's: see [`crate::command::Action::RaiseLevel`]. Until then, the
//! version before can be started again.
//!
//! | level | since | adds |
//! | --- | --- | --- |
//! | 1 | 0.1.0 | |
//! | 2 | | [`crate::command::Action::UpdateLicence`], [`crate::command::Action::CreateLimitedKey`], [`crate::command::Action::BeginAudit`], [`crate::command::Action::AcquireAs`], [`crate::command::Action::ForceRelease`], [`crate::command::Action::EvictWaiter`], [`crate::command::Action::ReserveNode`], [`crate::command::Action::Session`], [`crate::command::Action::ExtendSeveral`], [`crate::command::Action::SetLimit`], [`crate::command::Action::KeepSessions`], [`crate::record::KeyDigest`] |
//!
//! From level 1 on, no encoding changes. What is new is a new variant at the end of its enum, with a
//! higher level. A changed rule applies from its level on.

/// The level of a new cluster, and the lowest that this program knows.
pub const LEVEL_MIN: u8 = 1;
/// The highest level that this program knows.
pub const LEVEL_MAX: u8 = 2;

/// From this level on, a new idempotency record is named by the digest of its key.
pub(crate) const DIGEST_LEVEL: u8 = 2;
