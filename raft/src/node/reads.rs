//! The read path: linearizable reads and listings.

pub(super) mod read_barrier;
pub(super) mod read_index;
