//! The results of one measurement, and summaries over several rounds.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::load::Done;
use crate::systems::Kind;

/// One system with one number of clients in one round.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Sample {
    pub(crate) system: Kind,
    pub(crate) durable: bool,
    pub(crate) clients: u32,
    pub(crate) round: u32,
    pub(crate) seconds: f64,
    pub(crate) cycles: u64,
    pub(crate) cycles_per_second: f64,
    /// Percentiles in microseconds.
    pub(crate) acquire_p50: u64,
    pub(crate) acquire_p99: u64,
    pub(crate) release_p50: u64,
    pub(crate) release_p99: u64,
    /// CPU time of all servers.
    pub(crate) server_cpu_seconds_per_1000: f64,
    /// CPU time of the client process.
    pub(crate) client_cpu_seconds_per_1000: f64,
    /// The peak memory of the leader since its start, in MB (10^6 bytes).
    pub(crate) leader_peak_mb: f64,
    pub(crate) failures: BTreeMap<String, u64>,
}

impl Sample {
    #[allow(clippy::cast_precision_loss, reason = "up to 2^53 cycles are exact")]
    pub(crate) fn new(
        system: Kind,
        clients: u32,
        round: u32,
        done: Done,
        server_cpu_seconds: f64,
        client_cpu_seconds: f64,
        leader_peak_mb: f64,
    ) -> Self {
        let cycles = done.cycles as f64;
        Self {
            system,
            durable: system.is_durable(),
            clients,
            round,
            seconds: done.elapsed.as_secs_f64(),
            cycles: done.cycles,
            cycles_per_second: done.cycles_per_second(),
            acquire_p50: done.acquires.value_at_quantile(0.5),
            acquire_p99: done.acquires.value_at_quantile(0.99),
            release_p50: done.releases.value_at_quantile(0.5),
            release_p99: done.releases.value_at_quantile(0.99),
            server_cpu_seconds_per_1000: server_cpu_seconds / cycles * 1e3,
            client_cpu_seconds_per_1000: client_cpu_seconds / cycles * 1e3,
            leader_peak_mb,
            failures: done.failures,
        }
    }
}

/// A part of the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Part {
    /// Clients acquire and release locks without contention
    Cycles,
    /// 32 clients wait for one lock
    HandOff,
    /// 100,000 locks are held at the same time
    Held,
    /// kill -9 of the leader under 16 clients
    Failover,
    /// SIGSTOP of the leader under 16 clients
    Hang,
    /// The servers have no clients
    Idle,
}

/// A row of the table of parts. In every row, lower is better.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    pub(crate) title: &'static str,
    pub(crate) digits: usize,
}

const fn row(title: &'static str, digits: usize) -> Row {
    Row { title, digits }
}

impl Part {
    pub(crate) const ALL: [Self; 6] = [
        Self::Cycles,
        Self::HandOff,
        Self::Held,
        Self::Failover,
        Self::Hang,
        Self::Idle,
    ];

    /// Returns the rows, in the order of the measured values.
    pub(crate) fn rows(self) -> &'static [Row] {
        const HAND_OFF: [Row; 1] = [row("hand-off among 32 waiting clients, p50 ms", 2)];
        const HELD: [Row; 2] = [
            row("100,000 locks taken by 64 clients, s", 1),
            row("leader's peak memory with them, MB", 0),
        ];
        const FAILOVER: [Row; 1] = [row("first grant after kill -9 of the leader, ms", 0)];
        const HANG: [Row; 1] = [row("first grant after SIGSTOP of the leader, ms", 0)];
        const IDLE: [Row; 1] = [row("CPU of three idle servers, % of a core", 2)];
        match self {
            Self::Cycles => &[],
            Self::HandOff => &HAND_OFF,
            Self::Held => &HELD,
            Self::Failover => &FAILOVER,
            Self::Hang => &HANG,
            Self::Idle => &IDLE,
        }
    }

    /// Returns how often each round measures it. Election timeouts are random.
    pub(crate) fn times(self) -> u32 {
        if matches!(self, Self::Failover | Self::Hang) {
            3
        } else {
            1
        }
    }
}

/// One measurement of a part.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Measured {
    pub(crate) system: Kind,
    pub(crate) part: Part,
    pub(crate) round: u32,
    /// One value for each row of the part. Empty after a failure.
    pub(crate) values: Vec<f64>,
    pub(crate) failure: Option<String>,
}

/// The median, minimum and maximum of one metric over all rounds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// Returns `None` if there are no values.
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let middle = values.len() / 2;
        let median = if values.len().is_multiple_of(2) {
            f64::midpoint(values[middle - 1], values[middle])
        } else {
            values[middle]
        };
        Some(Self { median, min, max })
    }
}

/// Returns the ratio of two systems' cycles per second, computed per round: drift between rounds
/// affects both.
pub(crate) fn ratio(samples: &[Sample], clients: u32, above: Kind, below: Kind) -> Option<Spread> {
    let of = |kind: Kind| {
        samples
            .iter()
            .filter(move |sample| sample.system == kind && sample.clients == clients)
    };
    Spread::of(of(above).filter_map(|above| {
        let below = of(below).find(|below| below.round == above.round)?;
        Some(above.cycles_per_second / below.cycles_per_second)
    }))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn sample(system: Kind, round: u32, cycles_per_second: f64) -> Sample {
        Sample {
            system,
            durable: system.is_durable(),
            clients: 8,
            round,
            seconds: 1.0,
            cycles: 1,
            cycles_per_second,
            acquire_p50: 260,
            acquire_p99: 390,
            release_p50: 1190,
            release_p99: 12_020,
            server_cpu_seconds_per_1000: 0.028,
            client_cpu_seconds_per_1000: 0.016,
            leader_peak_mb: 14.0,
            failures: BTreeMap::new(),
        }
    }

    #[test]
    fn the_median_is_in_the_middle() {
        let spread = |values: &[f64]| Spread::of(values.iter().copied());
        let three = spread(&[3.0, 1.0, 2.0]).expect("three values");
        assert_eq!((three.median, three.min, three.max), (2.0, 1.0, 3.0));
        let even = spread(&[4.0, 1.0]).expect("two values");
        let expected = Spread {
            median: 2.5,
            min: 1.0,
            max: 4.0,
        };
        assert_eq!(even, expected);
        assert_eq!(spread(&[]), None);
    }

    #[test]
    fn ratios_are_of_the_same_round() {
        let samples = [
            sample(Kind::Evermind, 1, 100.0),
            sample(Kind::Etcd, 1, 50.0),
            sample(Kind::Etcd, 2, 10.0),
            sample(Kind::Evermind, 2, 30.0),
            sample(Kind::Evermind, 3, 7.0),
        ];
        let ratio = ratio(&samples, 8, Kind::Evermind, Kind::Etcd).expect("two rounds");
        assert_eq!((ratio.min, ratio.max), (2.0, 3.0));
    }
}
