use std::iter::from_fn;

use evermind_lock::command::LicenceId;

use super::*;
use crate::limits::{LIST_RESPONSES, QUEUED_LISTINGS, requests};

fn fill(pool: &FairShare, licence: Option<LicenceId>) -> Vec<Permit> {
    from_fn(|| pool.take(licence).ok()).collect()
}

#[test]
fn one_licence_leaves_connections_to_others_and_can_release_while_it_waits() {
    let pool = FairShare::new(requests(20));
    let one = LicenceId(1);
    let mut acquires: Vec<_> = from_fn(|| pool.take_long_lived(one).ok()).collect();
    assert_eq!(acquires.len(), 15);
    let releases: Vec<_> = from_fn(|| pool.take(one).ok()).collect();
    assert_eq!(releases.len(), 3);
    let others = pool.take_long_lived(LicenceId(2)).unwrap();
    drop((acquires.pop(), releases, others));
    assert!(pool.take_long_lived(one).is_ok());
    drop(acquires);
    assert!(pool.0.lock().is_empty());
}

#[test]
fn a_licence_that_takes_all_it_can_in_any_order_leaves_room_for_a_burst_of_renewals() {
    let hostile = LicenceId(1);
    for connections in [128, 400, 10_000] {
        for order in ["awr", "arw", "war", "wra", "raw", "rwa"] {
            let pool = FairShare::new(requests(connections));
            let take = |kind| match kind {
                'a' => pool.take_long_lived(hostile),
                'w' => pool.take(hostile),
                _ => pool.take(FairShareKey::Readers(hostile)),
            };
            let take_all = |kind| from_fn(move || take(kind).ok());
            let _crowd: Vec<_> = order.chars().flat_map(take_all).collect();
            let renewals: Vec<_> = from_fn(|| pool.take(LicenceId(2)).ok()).collect();
            assert!(
                renewals.len() >= connections * 35 / 1_000,
                "{} of {connections} connections remain after {order}",
                renewals.len()
            );
        }
    }
}

#[test]
fn keys_that_cannot_hold_locks_get_a_quarter_of_the_requests() {
    let pool = FairShare::new(requests(10_000));
    let readers = FairShareKey::Readers(LicenceId(1));
    let reads: Vec<_> = from_fn(|| pool.take(readers.clone()).ok()).collect();
    assert_eq!(reads.len(), 9_500 / 4);
}

#[test]
fn many_greedy_licences_leave_connections_to_a_newcomer_and_to_operators() {
    let pool = FairShare::new(requests(10_000));
    let mut taken = Vec::new();
    for licence in (0..200).map(LicenceId) {
        let before = taken.len();
        taken.extend(from_fn(|| pool.take_long_lived(licence).ok()));
        taken.extend(from_fn(|| pool.take(licence).ok()));
        assert!(taken.len() > before || licence.0 >= 150, "{licence:?}");
    }
    assert_eq!(taken.len(), 9_800);
}

#[test]
fn a_licence_has_its_share_until_its_responses_are_written() {
    let pool = FairShare::new(LIST_RESPONSES);
    let respond = |_| pool.take(LicenceId(1)).unwrap().hold("{}");
    let mut unwritten: Vec<_> = (0..16).map(respond).collect();
    assert!(pool.take(LicenceId(1)).is_err());
    assert!(pool.take(LicenceId(2)).is_ok());
    unwritten.pop();
    assert!(pool.take(LicenceId(1)).is_ok());
    drop(unwritten);
    assert!(pool.0.lock().is_empty());
}

#[test]
fn greedy_licences_leave_responses_to_a_newcomer_and_to_operators() {
    let pool = FairShare::new(LIST_RESPONSES);
    let mut taken = Vec::new();
    for number in 0..200 {
        let permits = fill(&pool, Some(LicenceId(number)));
        assert!(!permits.is_empty() || number > 128, "{number}");
        taken.extend(permits);
    }
    assert_eq!(taken.len(), 128 + 128);
    assert_eq!(fill(&pool, None).len(), 16);
}

#[test]
fn every_licence_can_queue_16_listings() {
    let pool = FairShare::new(QUEUED_LISTINGS);
    let queue = |number| fill(&pool, Some(LicenceId(number)));
    let queues: Vec<_> = (0..200).map(queue).collect();
    assert!(queues.iter().all(|queue| queue.len() == 16));
}

#[test]
fn a_permit_that_changed_its_size_returns_all_its_units() {
    let pool = FairShare::new(LIST_RESPONSES);
    let mut permit = pool.empty_permit(LicenceId(1));
    assert!(permit.grow(17).is_err());
    assert!(pool.0.lock().is_empty());
    permit.grow(16).unwrap();
    let part = permit.split(3);
    permit.resize(20);
    assert_eq!(pool.usage(LicenceId(1)).units, 23);
    drop((permit, part));
    assert!(pool.0.lock().is_empty());
}
