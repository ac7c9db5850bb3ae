//! The cluster version, which decides the actions and records that the log may contain. The API,
//! the metrics and the command line call it `level`.
//!
//! Different releases run side by side during a rolling upgrade. Each supports a window of cluster
//! versions. An action of a higher version enters the log only after every member supports that
//! version and the operator has raised it with [`crate::command::Action::RaiseClusterVersion`].
//! Until then, nodes can be rolled back. A new cluster starts at the highest version, with
//! [`crate::command::Action::Initialize`].
//!
//! | version | since | adds |
//! | --- | --- | --- |
//! | 1 | 0.1.0 | retired: see [`CLUSTER_VERSION_1`] |
//! | 2 | 0.2.0 | see [`crate::command::Action::cluster_version`] and [`crate::record::Record::cluster_version`] |
//! | 3 | 0.3.0 | see [`CLUSTER_VERSION_3`] |
//!
//! Existing encodings never change. A new feature adds a layout to `format/`, with a higher
//! version. A changed rule applies from its version on.

/// A cluster version: [`CLUSTER_VERSION_MIN`] to [`CLUSTER_VERSION_MAX`] in this release.
pub type ClusterVersion = u8;

/// The cluster version of an empty table, and the lowest that this release supports.
pub const CLUSTER_VERSION_MIN: ClusterVersion = 2;
/// The highest cluster version that this release supports.
pub const CLUSTER_VERSION_MAX: ClusterVersion = 3;

/// The cluster version of the oldest layouts. Its rules are deleted, but later versions still write
/// its layouts, and tag them with this number.
pub const CLUSTER_VERSION_1: ClusterVersion = 1;
/// The cluster version that adds lock options, sessions, and fair shares for tenants.
pub const CLUSTER_VERSION_2: ClusterVersion = 2;
/// The cluster version that adds pools, long locks, the outcomes of jobs, grants with values, trust
/// rules, a cluster's lineage, date corrections and console logouts, and keeps tenants further apart.
pub const CLUSTER_VERSION_3: ClusterVersion = 3;
