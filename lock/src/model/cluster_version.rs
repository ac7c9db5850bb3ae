//! The cluster version, which decides the actions and records that the log may contain.
//!
//! Different releases run side by side during a rolling upgrade. Each supports a window of cluster
//! versions. An action of a higher version enters the log only after every member supports that
//! version and the operator has raised it with [`crate::command::Action::RaiseClusterVersion`].
//! Until then, nodes can be rolled back. A new cluster starts at the highest version, with
//! [`crate::command::Action::Initialize`].
//!
//! The layouts and rules of a version never change once a release with it is published. A new
//! feature then needs a higher version, and a changed rule applies from its version on.

/// A cluster version: [`CLUSTER_VERSION_MIN`] to [`CLUSTER_VERSION_MAX`] in this release.
pub type ClusterVersion = u8;

/// The cluster version of an empty table, and the lowest that this release supports.
pub const CLUSTER_VERSION_MIN: ClusterVersion = CLUSTER_VERSION_5;
/// The highest cluster version that this release supports.
pub const CLUSTER_VERSION_MAX: ClusterVersion = CLUSTER_VERSION_6;

/// The first cluster version, of release 0.4.0. Unpublished builds used the lower numbers.
pub const CLUSTER_VERSION_5: ClusterVersion = 5;
/// The cluster version of release 0.5.0. It adds [stages](crate::stage), supervised sessions, and the
/// outcomes, API keys and causes in [lock events](crate::lock_event).
pub const CLUSTER_VERSION_6: ClusterVersion = 6;
