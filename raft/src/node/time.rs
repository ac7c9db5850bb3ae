//! Cluster time, and the clocks that it is derived from.

pub(super) mod clock;
pub(super) mod cluster_clock;
pub(super) mod wall_clock;
