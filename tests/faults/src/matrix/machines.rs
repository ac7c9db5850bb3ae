//! Rows 24 to 53: faults of disks, machine resources and DNS, and graceful restarts.

use super::{DEFAULT, PLAIN, Row};
use crate::faults::{abuse, damage, disk, dns, freeze, full, machine};
use crate::setup::{Expect, Setup};

/// One round of these rows has two freezes, and takes longer than `ci_seconds`.
const FROZEN: Setup = Setup {
    network: true,
    image_mib: Some(256),
    ci_seconds: Some(5),
    ..DEFAULT
};
/// sled may panic on a damaged file. The node discards the checkpoint at its next start.
const SLED: &[&str] = &["/sled-"];

pub(super) const ROWS: &[Row] = &[
    Row {
        number: 24,
        fault: "power cut of one node",
        setup: Setup {
            image_mib: Some(256),
            ..PLAIN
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
            // Frequent snapshots: each needs space for a new file.
            log_bytes_kept: Some(64 << 10),
            image_mib: Some(256),
            ci_seconds: Some(8),
            ..DEFAULT
        },
        inject: full::of_other_files,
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
            ..PLAIN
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
        // The malformed bytes must reach the parsers of HTTP and of the peer protocol.
        setup: PLAIN,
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
