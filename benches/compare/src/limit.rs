//! The limit: axum, one group commit, and two followers that sync. A command is answered once two
//! of the three disks have it. There is no consensus and there are no locks, so the gap to Evermind
//! is their cost. Only one batch is in flight at a time: this is a reference point, not a proof
//! that nothing can be faster.

mod disk;
mod follower;
mod frame;
mod leader;

pub(crate) use follower::{FollowerArgs, follow};
pub(crate) use leader::{API_KEY, LeaderArgs, lead};
