//! Pools that a simulated run is too short to fill.

use evermind_lock::command::Action;
use evermind_lock::limits;
use evermind_lock::outcome::{Limit, Outcome, Refusal};

use crate::support::log::{Log, parse};

fn limit(limit: Limit) -> Outcome {
    Outcome::Refused(Refusal::LimitReached(limit))
}

#[test]
fn licences_are_bounded() {
    let mut log = Log::new();
    let Action::CreateLicence(mut create) = parse("create-licence l acme 255") else {
        unreachable!("the command creates a licence");
    };
    // The built-in licence counts too.
    for number in 1..=limits::LICENCES_MAX {
        create.key.0[..8].copy_from_slice(&(number as u64).to_le_bytes());
        let (outcome, _) = log.enter(None, Action::CreateLicence(create.clone()));
        let is_refused = outcome == limit(Limit::Licences);
        assert_eq!(is_refused, number == limits::LICENCES_MAX, "{outcome:?}");
    }
}

#[test]
fn the_unsettled_operations_of_a_client_are_bounded() {
    let mut log = Log::new();
    let mut acquire = |sequence: usize, mark: usize| {
        let numbered = format!("client=1 opened=0 sequence={sequence} mark={mark}");
        log.run(&format!("acquire k{sequence} a {numbered}"))
    };
    for sequence in 1..=limits::CLIENT_OPERATIONS_MAX {
        assert!(matches!(acquire(sequence, 1), Outcome::Granted(_)));
    }
    let beyond = limits::CLIENT_OPERATIONS_MAX + 1;
    assert_eq!(acquire(beyond, 1), limit(Limit::ClientOperations));
    assert!(matches!(acquire(beyond, 2), Outcome::Granted(_)));
}

#[test]
fn the_waiters_of_two_tenants_leave_room_for_a_third() {
    let mut log = Log::new();
    for line in ["add-key 2 beta", "add-key 3 gamma"] {
        assert_eq!(log.own(line).0, Outcome::Done);
    }
    let mut wait = |caller: u64, number: usize| {
        let key = format!("k{}", number / limits::WAITERS_PER_RESOURCE_MAX);
        log.acquire(&key, &format!("w{number}"), caller, 1_000)
    };
    let is_refused = |outcome: &Outcome| matches!(outcome, Outcome::Refused(_));
    let mut fill = |caller| {
        let mut outcomes = (0..limits::WAITERS_MAX).map(|number| wait(caller, number));
        outcomes.find(is_refused)
    };
    assert_eq!(fill(1), Some(limit(Limit::WaitersPerTenant)));
    assert_eq!(fill(2), Some(limit(Limit::Waiters)));
    assert!(matches!(wait(3, 0), Outcome::Granted(_)));
    assert_eq!(wait(3, 1), Outcome::Queued);
}
