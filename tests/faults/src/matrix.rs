//! The rows of the fault matrix. Their numbers never change: reports refer to them.

use crate::context::Context;
use crate::faults::{
    abuse, clock, damage, disk, dns, freeze, kill, machine, network, pause, replay,
};
use crate::setup::{Clocks, Expect, Setup};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    pub(crate) number: u32,
    pub(crate) fault: &'static str,
    pub(crate) setup: Setup,
    pub(crate) inject: fn(&Context<'_>),
}

/// A row that another program runs, because it needs more nodes, an older version or certificates.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Elsewhere {
    pub(crate) number: u32,
    pub(crate) fault: &'static str,
    pub(crate) command: &'static str,
}

const DEFAULT: Setup = Setup::DEFAULT;
/// One round of these rows has two freezes, and takes longer than `ci_seconds`.
const FROZEN: Setup = Setup {
    network: true,
    image_mib: Some(256),
    ci_seconds: Some(5),
    ..DEFAULT
};
/// sled may panic on a damaged file. The node discards the checkpoint at its next start.
const SLED: &[&str] = &["/sled-"];

pub(crate) const ROWS: &[Row] = &[
    Row {
        number: 1,
        fault: "none",
        setup: Setup {
            expect: Expect::NoRetry,
            ..DEFAULT
        },
        inject: kill::nothing,
    },
    Row {
        number: 2,
        fault: "kill -9 of the leader",
        setup: Setup {
            ci_seconds: Some(12),
            ..DEFAULT
        },
        inject: kill::leader,
    },
    Row {
        number: 3,
        fault: "kill -9 of a follower",
        setup: DEFAULT,
        inject: kill::follower,
    },
    Row {
        number: 4,
        fault: "kill -9 of all nodes",
        setup: DEFAULT,
        inject: kill::all,
    },
    Row {
        number: 5,
        fault: "20 times kill -9 in 60 s",
        setup: Setup {
            seconds: 60,
            ..DEFAULT
        },
        inject: kill::twenty,
    },
    Row {
        number: 6,
        fault: "kill -9 during snapshot install",
        setup: Setup {
            log_bytes_kept: Some(1 << 20),
            ..DEFAULT
        },
        inject: disk::install,
    },
    Row {
        number: 7,
        fault: "SIGSTOP of the leader past leases",
        setup: Setup {
            ci_seconds: Some(12),
            ..DEFAULT
        },
        inject: pause::leader,
    },
    Row {
        number: 8,
        fault: "SIGSTOP of the client that holds a lock",
        setup: DEFAULT,
        inject: pause::holder,
    },
    Row {
        number: 9,
        fault: "SIGSTOP of each node in turn",
        setup: DEFAULT,
        inject: pause::each,
    },
    Row {
        number: 10,
        fault: "leader isolated",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::isolate,
    },
    Row {
        number: 11,
        fault: "majority ring",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::ring,
    },
    Row {
        number: 12,
        fault: "bridge",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::bridge,
    },
    Row {
        number: 13,
        fault: "one-way partition: leader receives nothing",
        setup: Setup {
            network: true,
            ci_seconds: Some(10),
            ..DEFAULT
        },
        inject: network::one_way_in,
    },
    Row {
        number: 14,
        fault: "one-way partition: leader sends nothing",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::one_way_out,
    },
    Row {
        number: 15,
        fault: "flapping link",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::flapping,
    },
    Row {
        number: 16,
        fault: "5, 20, 50% loss",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::loss,
    },
    Row {
        number: 17,
        fault: "delay above the election timeout",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::delay,
    },
    Row {
        number: 18,
        fault: "resets and half-open connections",
        setup: Setup {
            network: true,
            ..DEFAULT
        },
        inject: network::resets,
    },
    Row {
        number: 19,
        fault: "acquire replayed after its release",
        setup: Setup {
            ci_seconds: Some(5),
            ..DEFAULT
        },
        inject: replay::acquire_after_release,
    },
    Row {
        number: 20,
        fault: "release delayed past the next grant",
        setup: Setup {
            ci_seconds: Some(5),
            ..DEFAULT
        },
        inject: replay::delayed_release,
    },
    Row {
        number: 21,
        fault: "answers lost, requests retried",
        setup: Setup {
            ci_seconds: Some(5),
            ..DEFAULT
        },
        inject: replay::lost_replies,
    },
    Row {
        number: 22,
        fault: "wall clock +-1 h and strobing",
        setup: Setup {
            clocks: Clocks::Wall,
            ci_seconds: Some(8),
            ..DEFAULT
        },
        inject: clock::wall,
    },
    Row {
        number: 23,
        fault: "monotonic rate +-10% on the leader",
        setup: Setup {
            clocks: Clocks::Rates,
            rate_per_mille: 100,
            seconds: 30,
            ..DEFAULT
        },
        inject: clock::rate,
    },
    Row {
        number: 24,
        fault: "power cut of one node",
        setup: Setup {
            image_mib: Some(256),
            ..DEFAULT
        },
        inject: disk::power_of_one,
    },
    Row {
        number: 25,
        fault: "power cut of all nodes",
        setup: Setup {
            image_mib: Some(256),
            ci_seconds: Some(12),
            ..DEFAULT
        },
        inject: disk::power_of_all,
    },
    Row {
        number: 26,
        fault: "fsync off, power cut of all nodes",
        setup: Setup {
            image_mib: Some(256),
            fsync_off: true,
            expect: Expect::Loss,
            seconds: 8,
            ci_seconds: Some(5),
            ..DEFAULT
        },
        inject: disk::power_of_all_unsynced,
    },
    Row {
        number: 27,
        fault: "torn write",
        setup: Setup {
            traced: true,
            ..DEFAULT
        },
        inject: disk::torn,
    },
    Row {
        number: 28,
        fault: "EIO at the nth fdatasync",
        setup: Setup {
            traced: true,
            ci_seconds: Some(10),
            ..DEFAULT
        },
        inject: disk::sync_error,
    },
    Row {
        number: 29,
        fault: "disk full",
        setup: Setup {
            // Snapshots often: each needs room for a new file.
            log_bytes_kept: Some(64 << 10),
            image_mib: Some(256),
            ci_seconds: Some(8),
            ..DEFAULT
        },
        inject: disk::full,
    },
    Row {
        number: 30,
        fault: "fdatasync 0.5-5 s on the leader",
        setup: Setup {
            traced: true,
            ..DEFAULT
        },
        inject: disk::slow_sync,
    },
    Row {
        number: 31,
        fault: "bit flips in log, snapshot, checkpoint",
        setup: Setup {
            log_bytes_kept: Some(256 << 10),
            panics: SLED,
            ..DEFAULT
        },
        inject: damage::flips,
    },
    Row {
        number: 32,
        fault: "log truncated",
        setup: DEFAULT,
        inject: damage::truncated,
    },
    Row {
        number: 33,
        fault: "data directory wiped",
        setup: DEFAULT,
        inject: damage::wiped,
    },
    Row {
        number: 34,
        fault: "checkpoint deleted or garbage",
        setup: Setup {
            panics: SLED,
            ..DEFAULT
        },
        inject: damage::checkpoint,
    },
    Row {
        number: 36,
        fault: "leader transfer by SIGTERM",
        setup: Setup {
            expect: Expect::NoFailure,
            clients: 64,
            ..DEFAULT
        },
        inject: machine::transfer,
    },
    Row {
        number: 37,
        fault: "rolling restart",
        setup: Setup {
            expect: Expect::NoFailure,
            clients: 64,
            ..DEFAULT
        },
        inject: machine::rolling,
    },
    Row {
        number: 38,
        fault: "one node at 5% of a core",
        setup: DEFAULT,
        inject: machine::starved,
    },
    Row {
        number: 39,
        fault: "file-descriptor limit",
        setup: DEFAULT,
        inject: machine::descriptors,
    },
    Row {
        number: 40,
        fault: "thousands of slow connections, malformed requests",
        setup: DEFAULT,
        inject: abuse::abuse,
    },
    Row {
        number: 43,
        fault: "frozen file system: leader",
        setup: FROZEN,
        inject: freeze::leader,
    },
    Row {
        number: 44,
        fault: "frozen file system: one follower",
        setup: FROZEN,
        inject: freeze::follower,
    },
    Row {
        number: 45,
        fault: "frozen file system: leader and follower",
        setup: FROZEN,
        inject: freeze::leader_and_follower,
    },
    Row {
        number: 46,
        fault: "frozen file system: a voter is demoted",
        setup: Setup {
            ci_seconds: Some(3),
            ..FROZEN
        },
        inject: freeze::demotion,
    },
    Row {
        number: 50,
        fault: "DNS slow, stale, down; the leader restarts",
        setup: Setup {
            dns: true,
            ci_seconds: Some(1),
            ..DEFAULT
        },
        inject: dns::each,
    },
    Row {
        number: 51,
        fault: "DNS slow; restarts and reconnects",
        setup: Setup {
            dns: true,
            ..DEFAULT
        },
        inject: dns::slow,
    },
    Row {
        number: 52,
        fault: "DNS stale; restarts and reconnects",
        setup: Setup {
            dns: true,
            ..DEFAULT
        },
        inject: dns::stale,
    },
    Row {
        number: 53,
        fault: "DNS down; restarts and reconnects",
        setup: Setup {
            dns: true,
            ..DEFAULT
        },
        inject: dns::down,
    },
];

pub(crate) const ELSEWHERE: &[Elsewhere] = &[
    Elsewhere {
        number: 35,
        fault: "grow 3 -> 5 -> 3 under load",
        command: "target/release/evermind-members",
    },
    Elsewhere {
        number: 41,
        fault: "upgrade N-1 <-> N",
        command: "cargo xtask test --only upgrade",
    },
    Elsewhere {
        number: 42,
        fault: "forged peers",
        command: "cargo nextest run -p evermind tls::",
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_numbers_are_unique() {
        let mut seen = std::collections::BTreeSet::new();
        let here = ROWS.iter().map(|row| row.number);
        for number in here.chain(ELSEWHERE.iter().map(|row| row.number)) {
            assert!(seen.insert(number), "row {number}");
        }
    }
}
