//! Histories in which nodes are admitted, join and leave by name.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::{Planned, What, planned, role};

fn initialize() -> impl Strategy<Value = What> {
    let names = prop::array::uniform3(option::weighted(0.8, 0..5_u64));
    let first_token = prop_oneof![0..3_u64, Just(1 << 50)];
    let hold_off_ms = prop_oneof![3 => Just(0), 3 => 1..9_000_u64, 1 => Just(u64::MAX)];
    (names, first_token, hold_off_ms).prop_map(|(names, first_token, hold_off_ms)| {
        What::Initialize(names, first_token, hold_off_ms)
    })
}

/// A change of the members or their names, or the end of a hold-off.
pub(super) fn step() -> impl Strategy<Value = What> {
    let (name, node) = (|| 0..5_u64, || 1..9_u64);
    prop_oneof![
        1 => initialize(),
        1 => Just(What::EndHoldOff),
        5 => (name(), role()).prop_map(|(name, role)| What::Admit(name, role)),
        // The address depends on the disk. Half of the nodes are at the usual address of their name.
        3 => (name(), 0..40_u64).prop_map(|(name, disk)| What::JoinAs(name, disk)),
        3 => (name(), 0..8_u64).prop_map(|(name, disk)| What::JoinAs(name, name + 5 * disk)),
        2 => (node(), name()).prop_map(|(node, name)| What::Name(node, name)),
        3 => (node(), role()).prop_map(|(node, role)| What::Change(node, role, None)),
        2 => node().prop_map(What::Remove),
        1 => node().prop_map(What::Member),
        1 => (node(), 0..3_u64).prop_map(|(disk, token)| What::Join(disk, token)),
    ]
}

/// A new cluster, in which half of the steps concern members.
pub(crate) fn renamed() -> impl Strategy<Value = Vec<Planned>> {
    let steps = vec(
        prop_oneof![step().prop_map(Planned::at_once), planned()],
        1..120,
    );
    (initialize(), steps).prop_map(|(first, mut steps)| {
        steps.insert(0, Planned::at_once(first));
        steps
    })
}
