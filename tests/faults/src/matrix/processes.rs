//! Rows 1 to 23: faults of processes, the network, requests and clocks.

use super::{DEFAULT, PLAIN, Row};
use crate::faults::{clock, disk, kill, network, pause, replay};
use crate::setup::{Clocks, Expect, Setup};

pub(super) const ROWS: &[Row] = &[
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
        setup: PLAIN,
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
        // The holder's process has no CA certificate.
        setup: PLAIN,
        inject: pause::holder,
    },
    Row {
        number: 9,
        fault: "SIGSTOP of each node in turn",
        setup: PLAIN,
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
            ..PLAIN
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
        // The clocks differ by 2 h, and certificates allow for 1 h.
        setup: Setup {
            clocks: Clocks::Wall,
            ci_seconds: Some(8),
            ..PLAIN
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
];
