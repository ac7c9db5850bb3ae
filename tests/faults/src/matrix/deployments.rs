//! Rows from 54 on: firewalls, five voters, and a restart on full disks.

use super::{DEFAULT, Row};
use crate::faults::{full, network, ports};
use crate::setup::Setup;
use crate::system::firewall::Cut;

const FIREWALL: Setup = Setup {
    network: true,
    firewall: true,
    ..DEFAULT
};

pub(super) const ROWS: &[Row] = &[
    Row {
        number: 54,
        fault: "the leader accepts no connections",
        setup: Setup {
            ci_seconds: Some(1),
            ..FIREWALL
        },
        inject: |context| ports::of_leader(context, &[Cut::ClientIn, Cut::PeerIn]),
    },
    Row {
        number: 55,
        fault: "peer port cut: inbound",
        setup: FIREWALL,
        inject: |context| ports::of_leader_then_follower(context, &[Cut::PeerIn]),
    },
    Row {
        number: 56,
        fault: "peer port cut: outbound",
        setup: FIREWALL,
        inject: |context| ports::of_leader_then_follower(context, &[Cut::PeerOut]),
    },
    Row {
        number: 57,
        fault: "client port cut: inbound",
        setup: FIREWALL,
        inject: |context| ports::of_leader_then_follower(context, &[Cut::ClientIn]),
    },
    Row {
        number: 58,
        fault: "client port cut: outbound",
        setup: FIREWALL,
        inject: |context| ports::of_leader_then_follower(context, &[Cut::ClientOut]),
    },
    Row {
        number: 59,
        fault: "five voters: two cut off, two killed",
        setup: Setup {
            voters: 5,
            network: true,
            ..DEFAULT
        },
        inject: network::two_of_five,
    },
    Row {
        number: 60,
        fault: "checkpoints fill all disks; restart",
        setup: Setup {
            // Frequent snapshots: each needs space for a new file.
            log_bytes_kept: Some(64 << 10),
            image_mib: Some(256),
            ..DEFAULT
        },
        inject: full::of_checkpoints,
    },
];
