//! The benchmark's own CPU time. The benchmark competes with nodes on the same machine.

use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};

/// Returns the user and system CPU time of this process.
pub(super) fn used() -> Duration {
    getrusage(UsageWho::RUSAGE_SELF).map_or(Duration::ZERO, |usage| {
        span(usage.user_time()) + span(usage.system_time())
    })
}

fn span(time: TimeVal) -> Duration {
    Duration::from_micros(time.num_microseconds().unsigned_abs())
}
