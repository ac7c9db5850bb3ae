//! Tests of the eviction policy.

use super::*;

fn address(last: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, last])
}

fn is_evicted(slot: &Slot) -> bool {
    slot.connection.phase() == EVICTED
}

#[test]
fn the_longest_idle_without_a_key_is_evicted() {
    let slots = Arc::new(Slots::new(8, 8));
    // All connections come from one address, as they would through a proxy.
    let mut taken: Vec<Slot> = (0..8).map(|_| slots.take(address(0))).collect();
    assert!(
        !taken.iter().any(is_evicted),
        "there is a slot for each connection"
    );
    taken[0].begin_request();
    for other in 1..=3 {
        taken.push(slots.take(address(other)));
    }
    assert!(!taken.iter().any(Slot::is_health));
    let gone: Vec<bool> = taken.iter().map(is_evicted).collect();
    assert_eq!(
        gone[..5],
        [false, true, true, true, false],
        "not the one with the last request"
    );
    // The first address has five connections, and three others have one each. The address with the
    // most loses connections; on a tie, the longest-idle connection is evicted.
    for other in [1, 1, 2] {
        taken.push(slots.take(address(other)));
    }
    let of_first = taken[..8].iter().filter(|slot| !is_evicted(slot)).count();
    assert_eq!(of_first, 2);
    // The second address now has the most connections, so it loses one.
    taken.push(slots.take(address(1)));
    assert!(is_evicted(&taken[8]));
}

#[test]
fn among_addresses_with_equally_many_the_longest_idle_is_evicted() {
    let slots = Arc::new(Slots::new(4, 4));
    let taken: Vec<Slot> = [9, 1, 2, 3].map(|n| slots.take(address(n))).into();
    taken[0].begin_request();
    let beyond: Vec<Slot> = (4..6).map(|n| slots.take(address(n))).collect();
    let gone: Vec<bool> = taken.iter().chain(&beyond).map(is_evicted).collect();
    assert_eq!(gone, [false, true, true, false, false, false]);
}

#[test]
fn too_many_closing_connections_stop_accepting() {
    let slots = Arc::new(Slots::new(1, 1));
    let mut taken = Vec::new();
    while !slots.has_too_many_closing() {
        taken.push(slots.take(address(1)));
        assert!(taken.len() <= CLOSING_CONNECTIONS_MAX + 1);
    }
    taken.swap_remove(0);
    assert!(!slots.has_too_many_closing());
}

/// Begins a request with a valid key. Each connection has a licence of its own, and so has room.
fn begin_with_key(slot: &Slot) {
    slot.begin_request();
    assert!(slot.accept_key(), "evicted");
    slot.count_for(LicenceId(slot.connection.order()), true);
}

fn assert_empty(slots: &Slots) {
    let state = slots.state.lock();
    assert_eq!((state.used, state.closing), (0, 0));
    for connections in [&state.unauthenticated, &state.health] {
        assert!(
            connections.by_network.is_empty()
                && connections.sizes.is_empty()
                && connections.count == 0
        );
    }
    assert!(state.authenticated.is_empty() && slots.usage().0 == 0);
}

#[test]
fn a_key_accepted_after_eviction_keeps_no_slot() {
    let slots = Arc::new(Slots::new(1, 1));
    let first = slots.take(address(1));
    first.begin_request();
    let second = slots.take(address(1));
    assert!(is_evicted(&first));
    assert!(!first.accept_key());
    assert!(!first.has_key());
    drop((first, second));
    assert_empty(&slots);
}

#[test]
fn a_busy_connection_keeps_its_slot_and_health_checks_have_a_reserve() {
    let slots = Arc::new(Slots::new(4, 4));
    let mut taken: Vec<Slot> = (0..4).map(|n| slots.take(address(n))).collect();
    taken.iter().for_each(begin_with_key);
    let probe = slots.take(address(8));
    let beyond: Vec<Slot> = (0..64).map(|_| slots.take(address(9))).collect();
    assert!(taken.iter().all(|slot| !is_evicted(slot)));
    assert!(beyond.iter().all(Slot::is_health));
    assert!(is_evicted(&beyond[0]) && !is_evicted(&beyond[1]));
    assert!(!is_evicted(&probe), "it comes from another address");
    drop(taken.pop());
    assert!(!slots.take(address(1)).is_health());
    drop((taken, beyond, probe));
    assert_empty(&slots);
}

#[test]
fn among_connections_with_a_key_the_longest_idle_is_evicted() {
    let slots = Arc::new(Slots::new(4, 4));
    let taken: Vec<Slot> = (0..4).map(|n| slots.take(address(n))).collect();
    taken.iter().for_each(begin_with_key);
    for slot in &taken[..3] {
        slot.end_request(false);
    }
    let first = slots.take(address(9));
    assert!(is_evicted(&taken[0]));
    // It serves a request after it became a candidate.
    begin_with_key(&taken[1]);
    taken[1].end_request(false);
    begin_with_key(&first);
    let second = slots.take(address(9));
    assert!(is_evicted(&taken[2]) && !is_evicted(&taken[1]));
    begin_with_key(&second);
    let third = slots.take(address(9));
    assert!(is_evicted(&taken[1]));
    begin_with_key(&third);
    assert!(slots.take(address(9)).is_health());
    assert!(!is_evicted(&taken[3]), "all are busy");
    third.end_request(false);
    std::thread::sleep(SEARCH_PAUSE);
    assert!(!slots.take(address(9)).is_health(), "searched again");
    drop((taken, first, second, third));
    assert_empty(&slots);
}

#[test]
fn a_connection_whose_key_is_refused_counts_as_one_without() {
    let slots = Arc::new(Slots::new(2, 2));
    let [revoked, idle] = [1, 2].map(|n| slots.take(address(n)));
    begin_with_key(&idle);
    idle.end_request(false);
    begin_with_key(&revoked);
    revoked.end_request(false);
    begin_with_key(&revoked);
    revoked.end_request(true);
    assert!(!revoked.has_key());
    let newcomer = slots.take(address(3));
    assert!(is_evicted(&revoked) && !is_evicted(&idle));
    drop((revoked, idle, newcomer));
    assert_empty(&slots);
}

#[test]
fn a_request_whose_key_is_not_known_yet_protects_no_connection() {
    let slots = Arc::new(Slots::new(1, 1));
    let halted = slots.take(address(1));
    begin_with_key(&halted);
    halted.end_request(false);
    halted.begin_request();
    let newcomer = slots.take(address(2));
    assert!(is_evicted(&halted) && !newcomer.is_health());
    assert!(!halted.accept_key());
    drop((halted, newcomer));
    assert_empty(&slots);
}

#[test]
fn newcomers_have_a_share_of_the_slots_while_idle_connections_have_keys() {
    let slots = Arc::new(Slots::new(100, 100));
    let idle: Vec<Slot> = (0..100).map(|_| slots.take(address(1))).collect();
    for slot in &idle {
        begin_with_key(slot);
        slot.end_request(false);
    }
    let newcomer = slots.take(address(2));
    let flood: Vec<Slot> = (0..9).map(|_| slots.take(address(3))).collect();
    assert!(!is_evicted(&newcomer));
    let evicted: Vec<bool> = idle[..3].iter().map(is_evicted).collect();
    assert_eq!(evicted, [true, true, false], "the flood displaces its own");
    drop((idle, newcomer, flood));
    assert_empty(&slots);
}

/// Opens a connection, and serves one request. Also returns `true` if it had room for an acquire.
fn connect(slots: &Arc<Slots>, licence: u64, is_for_locks: bool) -> (Slot, bool) {
    let slot = slots.take(address(1));
    assert!(slot.begin_request() && slot.accept_key());
    slot.count_for(LicenceId(licence), is_for_locks);
    let has_room = slot.check_room().is_ok();
    slot.end_request(false);
    (slot, has_room)
}

#[test]
fn a_crowd_on_any_route_neither_refuses_nor_evicts_another_licence() {
    for is_for_locks in [true, false] {
        let slots = Arc::new(Slots::new(300, 300));
        let mut others: Vec<_> = (2..20)
            .chain([1; 12])
            .map(|licence| connect(&slots, licence, true))
            .collect();
        let crowd: Vec<_> = (0..900).map(|_| connect(&slots, 0, is_for_locks)).collect();
        assert_eq!(crowd.iter().filter(|(_, has_room)| *has_room).count(), 170);
        assert_eq!(slots.usage(), (300, 300));
        for (slot, _) in &crowd {
            slot.schedule_retry(LicenceId(0));
        }

        others.extend((0..12).map(|_| connect(&slots, 1, true)));
        assert!(
            others
                .iter()
                .all(|(slot, has_room)| *has_room && !is_evicted(slot))
        );
        assert_eq!(others[0].0.schedule_retry(LicenceId(1)).as_secs(), 1);
        drop((others, crowd));
        assert_empty(&slots);
    }
}
