//! Cluster membership: bootstrap, joins, membership changes, and the admission of peers.

pub(super) mod admission;
pub(super) mod enrolment;
pub(super) mod joining;
pub(super) mod members;
pub(super) mod own_name;
pub(super) mod peer_disks;
pub(super) mod seeds;
