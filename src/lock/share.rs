//! The flags that say how a lock is shared, and for how long.

use std::time::Duration;

use clap::builder::RangedI64ValueParser;
use evermind_client::Share;
use humantime::parse_duration;

/// Whether others may hold the lock at the same time, and bounds on how it is held.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ShareArgs {
    /// Let others who ask for it hold the lock at the same time, as for reading
    #[arg(long, conflicts_with_all = ["permits", "limit"])]
    shared: bool,
    /// Use a semaphore with this many permits instead of a lock
    #[arg(long, value_name = "N", value_parser = permits())]
    limit: Option<u32>,
    /// How many of its permits to take [default: 1]
    #[arg(long, value_name = "N", requires = "limit", value_parser = permits())]
    permits: Option<u32>,
    /// Maximum time to hold the lock, however often its lease is extended; at least --lease. `run` stops
    /// its command shortly before
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    pub(super) max_hold: Option<Duration>,
    /// Keep the lock closed for this long if its lease expires, up to 1m; not after a release
    #[arg(long, value_parser = parse_duration, value_name = "TIME")]
    #[arg(conflicts_with_all = ["shared", "limit"])]
    pub(super) lock_delay: Option<Duration>,
}

fn permits() -> RangedI64ValueParser<u32> {
    RangedI64ValueParser::new().range(1..=1_000_000)
}

impl ShareArgs {
    pub(super) fn share(&self) -> Share {
        match self.limit {
            Some(limit) => Share::Permits {
                permits: self.permits.unwrap_or(1),
                limit,
            },
            None if self.shared => Share::Shared,
            None => Share::Exclusive,
        }
    }
}
