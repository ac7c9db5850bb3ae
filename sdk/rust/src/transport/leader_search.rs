//! Decides when a client looks for the leader. See "Leader preference" in
//! `docs/internals/client-protocol.md`.

use std::time::Duration;

use crate::backoff::jitter;
use crate::clock::Moment;

/// A client with fewer acquires in [`WINDOW`] would gain less than the probes cost.
const RESPONSES_MIN: u32 = 10;
/// The period in which responses of followers are counted, so that rare calls start no search.
const WINDOW: Duration = Duration::from_secs(10);
/// The least time between two searches. Each search that fails doubles it.
pub(crate) const SEARCH_INTERVAL: Duration = Duration::from_secs(10);
const DOUBLINGS_MAX: u32 = 6;

#[derive(Default)]
pub(crate) struct LeaderSearch {
    /// The time of the first of the consecutive responses from followers, and their number.
    from_followers: Option<(Moment, u32)>,
    doublings: u32,
    not_before: Option<Moment>,
}

impl LeaderSearch {
    /// Counts a response to acquires.
    pub(super) fn record(&mut self, is_from_leader: bool, now: Moment) {
        if is_from_leader {
            *self = Self::default();
            return;
        }
        let (since, count) = self.recent(now).unwrap_or((now, 0));
        self.from_followers = Some((since, count.saturating_add(1)));
    }

    pub(crate) fn is_due(&self, now: Moment) -> bool {
        self.recent(now)
            .is_some_and(|(_, count)| count >= RESPONSES_MIN)
            && self.not_before.is_none_or(|at| now >= at)
    }

    /// Notes the start of a search, which counts as failed until the leader responds.
    pub(crate) fn start(&mut self, now: Moment) {
        let increase = SEARCH_INTERVAL * ((1 << self.doublings) - 1);
        self.not_before = Some(now.plus(SEARCH_INTERVAL + increase / 2 + jitter(increase / 2)));
        self.doublings = DOUBLINGS_MAX.min(self.doublings + 1);
        self.from_followers = None;
    }

    fn recent(&self, now: Moment) -> Option<(Moment, u32)> {
        self.from_followers
            .filter(|(since, _)| now.since(*since) <= WINDOW)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_doubles_up_to_its_limit() {
        let (mut search, now) = (LeaderSearch::default(), Moment::now());
        for most_s in [10, 20, 40, 80, 160, 320, 640, 640] {
            search.start(now);
            let interval_s = search.not_before.map_or(0, |at| at.since(now).as_secs());
            assert!(
                (most_s / 2 + 5..=most_s).contains(&interval_s),
                "{interval_s}"
            );
        }
    }
}
