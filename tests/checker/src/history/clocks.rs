//! Bounds on how much faster the nodes' clocks may run than the clients' clocks.

use crate::history::Moment;

const NS_PER_MS: u128 = 1_000_000;

/// Cluster time is truncated to whole ms, so readings `n` apart may be just over `n - 1` ms apart.
const READING_MS: u64 = 1;

/// A period in which a node's clock ran fast.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FastPeriod {
    /// Start of the period.
    pub from: Moment,
    /// End of the period.
    pub until: Moment,
    /// Drift of the fastest node clock relative to the clients' clock, in parts per thousand.
    pub rate_per_mille: u64,
}

/// An upper bound on the drift of the nodes' clocks relative to the clients' clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockBound<'a> {
    /// Drift that is allowed at all times, in parts per thousand.
    pub rate_per_mille: u64,
    /// Periods with additional drift. They must not overlap.
    pub periods: &'a [FastPeriod],
}

impl ClockBound<'_> {
    /// All clocks run at the same rate, as on one machine.
    pub const EXACT: Self = Self {
        rate_per_mille: 0,
        periods: &[],
    };

    /// The highest possible reading of the fastest clock at `moment`, in picoseconds.
    pub fn most(self, moment: Moment) -> u128 {
        let usual = u128::from(moment.0) * u128::from(1000 + self.rate_per_mille);
        let more = self.periods.iter().map(|period| {
            let lasted = period.until.min(moment).0.saturating_sub(period.from.0);
            u128::from(lasted) * u128::from(period.rate_per_mille)
        });
        usual + more.sum::<u128>()
    }

    /// The earliest expiry of a lease of `cluster_ms` whose request was sent at `invoked`, rounded
    /// down. A clock that is 10 % fast expires the lease after 1 / 1.1 of its duration.
    pub fn deadline(self, invoked: Moment, cluster_ms: u64) -> Moment {
        let since = |ns| {
            let then = Moment(invoked.0.saturating_add(ns));
            self.most(then) - self.most(invoked)
        };
        Moment(invoked.0.saturating_add(longest(cluster_ms, since)))
    }

    /// The latest possible start of an interval that had lasted `cluster_ms` at `moment`.
    pub fn began(self, moment: Moment, cluster_ms: u64) -> Moment {
        let before = |ns| {
            let then = Moment(moment.0.saturating_sub(ns));
            self.most(moment) - self.most(then)
        };
        Moment(moment.0.saturating_sub(longest(cluster_ms, before)))
    }
}

/// The longest time, in ns, in which the fastest clock advances by no more than `cluster_ms`.
fn longest(cluster_ms: u64, advance: impl Fn(u64) -> u128) -> u64 {
    let by_cluster = u128::from(cluster_ms.saturating_sub(READING_MS)) * NS_PER_MS;
    // The fastest clock is never slower than the clients'.
    let (mut least, mut most) = (0, u64::try_from(by_cluster).unwrap_or(u64::MAX));
    while least < most {
        let middle = most - (most - least) / 2;
        if advance(middle) <= by_cluster * 1000 {
            least = middle;
        } else {
            most = middle - 1;
        }
    }
    least
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Moment {
        Moment(ms * 1_000_000)
    }

    const PERIODS: [FastPeriod; 2] = [
        FastPeriod {
            from: ms(1_000),
            until: ms(2_000),
            rate_per_mille: 100,
        },
        FastPeriod {
            from: ms(5_000),
            until: ms(5_500),
            rate_per_mille: 100,
        },
    ];

    const FAST_TWICE: ClockBound<'_> = ClockBound {
        rate_per_mille: 0,
        periods: &PERIODS,
    };

    #[test]
    fn a_lease_keeps_its_length_while_no_clock_is_fast() {
        assert_eq!(ClockBound::EXACT.deadline(ms(7), 101), ms(107));
        assert_eq!(FAST_TWICE.deadline(ms(0), 901), ms(900));
        assert_eq!(FAST_TWICE.deadline(ms(2_000), 3_001), ms(5_000));
        assert_eq!(FAST_TWICE.deadline(ms(6_000), 60_001), ms(66_000));
    }

    #[test]
    fn only_the_time_in_which_a_clock_was_fast_shortens_it() {
        // 1,100 ms on the fast clock, within one fast period.
        assert_eq!(FAST_TWICE.deadline(ms(1_000), 1_101), ms(2_000));
        assert_eq!(FAST_TWICE.deadline(ms(1_500), 551), ms(2_000));
        // Both fast periods together add 150 ms to 8 s.
        assert_eq!(FAST_TWICE.deadline(ms(0), 8_151), ms(8_000));
        let always = ClockBound {
            rate_per_mille: 100,
            ..ClockBound::EXACT
        };
        assert_eq!(always.deadline(ms(0), 8_801), ms(8_000));
    }

    #[test]
    fn it_works_backwards() {
        assert_eq!(FAST_TWICE.began(ms(2_000), 1_101), ms(1_000));
        assert_eq!(FAST_TWICE.began(ms(8_000), 8_151), ms(0));
        assert_eq!(FAST_TWICE.began(ms(4_000), 501), ms(3_500));
        assert_eq!(FAST_TWICE.began(ms(4), 1_000), ms(0));
    }

    #[test]
    fn the_longest_lease_does_not_overflow() {
        let end = FAST_TWICE.deadline(ms(1), u64::MAX);
        assert_eq!(end, Moment(u64::MAX));
    }
}
