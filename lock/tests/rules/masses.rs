//! Many leases or waits that end together: no entry removes more than its budget, and no command
//! sees them.

use evermind_lock::command::{Action, KeyHash};
use evermind_lock::limits::{ANSWER_COST, COMMAND_BUDGET, EXPIRE_BUDGET};
use evermind_lock::outcome::{Event, Limit, Outcome, Refusal, RevokeReason};
use evermind_lock::view::PageSize;

use crate::support::log::{Log, parse, resource, tenant};

const MANY: usize = 5_000;
/// The expiry of a lease from [`Log::acquire`] that was granted at time 0.
const END_MS: u64 = 10_000;

impl Log {
    /// Creates a table with the API keys 1 and 2.
    fn begins() -> Self {
        let mut log = Self::new();
        log.own("add-key 2 acme");
        log
    }

    /// Waits up to a minute for `pool`. A semaphore has two permits.
    fn acquire_pool(&mut self, holder: &str, mode: &str) {
        let options = "limit=2 lease=60000 retries=9 window=60000";
        self.run(&format!("acquire pool {holder} {mode} {options}"));
    }
}

#[test]
fn leases_that_expire_together_are_gone_at_once_and_removed_in_pieces() {
    let mut log = Log::begins();
    for lease in 0..MANY {
        log.acquire(&format!("k{lease}"), "ann", 1, 0);
    }
    log.acquire("waited-for", "ann", 1, 0);
    log.acquire("waited-for", "ben", 1, 60_000);
    let left = |log: &Log| log.table.live_leases();

    // Not a millisecond early.
    log.now_ms = END_MS;
    log.own("expire");
    assert_eq!(left(&log), MANY + 1);

    // Every entry removes the waits of clients first.
    log.now_ms += 1;
    let (outcome, events) = log.run_on(1, "extend k4999 ann 1000");
    assert_eq!(outcome, Outcome::Refused(Refusal::LockNotFound));
    assert_eq!(events.len(), 1, "the waiter is granted in the first entry");
    let ended = MANY - left(&log);
    assert!(ended <= 2 * COMMAND_BUDGET as usize + 1, "{ended}");

    // The rest is gone for every read and every command.
    assert_eq!(log.table.lock(&resource("k4000")), None);
    let view = log.table.view();
    let page = view.locks(&tenant(), "", None, PageSize::listing(10));
    assert_eq!(page.locks.len(), 1, "{page:?}");
    assert!(matches!(
        log.acquire("k4000", "cat", 1, 0),
        Outcome::Granted(granted) if granted.expires_in_ms == END_MS
    ));

    // Each expire removes a piece, until nothing is left to remove.
    let mut entries = 0;
    while log.has_backlog() {
        let before = left(&log);
        log.own("expire");
        assert!(before - left(&log) <= EXPIRE_BUDGET as usize);
        entries += 1;
    }
    assert_eq!(entries, MANY.div_ceil(EXPIRE_BUDGET as usize));
    assert_eq!(left(&log), 2);
    log.table.check_invariants();
}

#[test]
fn the_waits_of_a_deleted_key_end_at_once_and_are_answered_in_pieces() {
    let mut log = Log::begins();
    log.acquire("k", "ann", 1, 0);
    for waiter in 0..MANY {
        let outcome = log.acquire("k", &format!("w{waiter}"), 2, 60_000);
        assert_eq!(outcome, Outcome::Queued);
    }
    log.acquire("k", "ben", 1, 60_000);
    let mut answered = log.own("delete-key-by-id 1 2").1.len();
    assert!(answered <= COMMAND_BUDGET as usize);
    // None of them is granted the lock. The one that still waits is.
    log.now_ms = END_MS + 1;
    let mut granted = Vec::new();
    while log.has_backlog() || answered == 0 {
        let events = log.own("expire").1;
        assert!(events.len() <= EXPIRE_BUDGET as usize);
        answered += events.len();
        granted.extend(events.into_iter().filter_map(|event| match event {
            Event::WaitEnded {
                outcome: Outcome::Granted(granted),
                ..
            } => Some(granted.holder.text().to_string()),
            _ => None,
        }));
    }
    assert_eq!(granted, ["ben"]);
    assert_eq!(answered, MANY + 1);
    assert_eq!(log.table.waiting(), 0);
    log.table.check_invariants();
}

#[test]
fn a_licence_is_renewed_once_the_waits_that_its_expiry_ended_are_answered() {
    let mut log = Log::begins();
    log.own("create-licence dated acme 50 expires=1000");
    log.own("create-key 50 3");
    log.acquire("k", "ann", 1, 0);
    for waiter in 0..MANY {
        let outcome = log.acquire("k", &format!("w{waiter}"), 3, 60_000);
        assert_eq!(outcome, Outcome::Queued);
    }
    // The entry after the date answers few of them.
    log.wall_ms = 1_000;
    let before = log.own("expire").1.len();
    assert!(before < MANY, "{before}");

    // The rest must not be taken for waits that begin after the renewal, so it is refused until they
    // are answered.
    let mut answered = before;
    loop {
        let (outcome, events) = log.own("update 2 expires=none");
        assert!(events.len() < 100, "{}", events.len());
        answered += events.len();
        if outcome == Outcome::Done {
            break;
        }
        assert_eq!(
            outcome,
            Outcome::Refused(Refusal::LimitReached(Limit::Cleanup))
        );
    }
    assert_eq!(answered, MANY);
    assert_eq!(log.acquire("k", "new", 3, 60_000), Outcome::Queued);
    let (_, events) = log.run_on(1, "release k ann");
    let outcomes: Vec<_> = events.into_iter().map(outcome_of).collect();
    assert!(
        matches!(&outcomes[..], [Outcome::Granted(_)]),
        "{outcomes:?}"
    );
    log.table.check_invariants();
}

/// Few expired keys are looked up one by one, and many are merged with the keys that have waits.
#[test]
fn few_and_many_api_keys_that_expire_together_end_the_same_waits() {
    use RevokeReason::{KeyExpired, LicenceInactive};
    for keys_per_licence in [6, 900] {
        let mut log = Log::new();
        log.own("create-licence dated acme 50 expires=1000");
        log.own("create-licence lasting acme 51 expires=1001");
        log.acquire("k", "ann", 1, 0);
        let mut expected = Vec::new();
        for number in 0..2 * keys_per_licence {
            let (licence, expires_ms) = (50 + number % 2, [1_000, 999, 1_001][number % 3]);
            let mut create = parse(&format!(
                "create-limited-key {licence} 9 expires={expires_ms}"
            ));
            if let Action::CreateApiKey {
                hash: KeyHash(hash),
                ..
            } = &mut create
            {
                hash[..size_of::<usize>()].copy_from_slice(&number.to_le_bytes());
            }
            let Outcome::ApiKeyCreated(key) = log.enter(None, create).0 else {
                panic!("key {number} was refused");
            };
            if number % 5 == 0 {
                continue;
            }
            assert_eq!(
                log.acquire("k", &format!("w{number}"), key.0, 60_000),
                Outcome::Queued
            );
            if licence == 50 {
                expected.push((log.index, LicenceInactive));
            } else if expires_ms <= 1_000 {
                expected.push((log.index, KeyExpired));
            }
        }
        log.wall_ms = 1_000;
        let mut ended = Vec::new();
        for _ in 0..=keys_per_licence / 10 {
            let events = log.own("expire").1;
            ended.extend(events.into_iter().map(|event| match event {
                Event::WaitEnded {
                    operation,
                    outcome: Outcome::Refused(Refusal::KeyRevoked { reason, .. }),
                    ..
                } => (operation.sequence, reason),
                _ => panic!("{event:?}"),
            }));
        }
        assert!(!log.has_backlog());
        ended.sort_by_key(|(sequence, _)| *sequence);
        assert_eq!(ended, expected);
        log.table.check_invariants();
    }
}

#[test]
fn windows_that_pass_together_end_at_once_and_are_answered_in_pieces() {
    let mut log = Log::begins();
    log.acquire("k", "ann", 1, 0);
    for waiter in 0..MANY {
        let outcome = log.acquire("k", &format!("w{waiter}"), 1, END_MS - 1);
        assert_eq!(outcome, Outcome::Queued);
    }
    log.acquire("k", "ben", 1, 60_000);
    // The lease expires after the windows. The script `queue/late-release` releases it instead.
    log.now_ms = END_MS + 1;
    let (outcome, events) = log.run_on(1, "acquire other cat");
    assert!(matches!(outcome, Outcome::Granted(_)));
    assert!(events.len() <= 2 * COMMAND_BUDGET as usize);
    let mut outcomes: Vec<_> = events.into_iter().map(outcome_of).collect();
    let mut entries = 0;
    while log.has_backlog() {
        let events = log.own("expire").1;
        assert!(events.len() <= EXPIRE_BUDGET.div_ceil(1 + ANSWER_COST) as usize);
        outcomes.extend(events.into_iter().map(outcome_of));
        entries += 1;
    }
    assert!(entries <= MANY.div_ceil(80), "{entries}");
    // Only the one that still waits is granted the lock.
    let granted = |outcome: &Outcome| match outcome {
        Outcome::Granted(granted) => Some(granted.holder.text().to_string()),
        _ => None,
    };
    let granted: Vec<_> = outcomes.iter().filter_map(granted).collect();
    assert_eq!(granted, ["ben"]);
    assert_eq!(outcomes.len(), MANY + 1);
    log.table.check_invariants();
}

fn outcome_of(event: Event) -> Outcome {
    match event {
        Event::WaitEnded { outcome, .. } => outcome,
        Event::Detached { .. } => panic!("{event:?}"),
    }
}

#[test]
fn a_changed_limit_ends_or_grants_many_waits_in_pieces() {
    let mut log = Log::begins();
    let (large, small) = (0..MANY / 2, MANY / 2..MANY / 2 + 1_000);
    log.acquire_pool("holder", "permits=2");
    for waiter in large.clone() {
        log.acquire_pool(&waiter.to_string(), "permits=2");
    }
    for waiter in small.clone() {
        log.acquire_pool(&waiter.to_string(), "permits=1");
    }

    // 1. No entry answers more than its budget allows. Waits for one permit continue.
    log.now_ms = 1_000;
    let mut ended = log.own("set-limit pool 1").1;
    assert!(!ended.is_empty() && ended.len() <= (COMMAND_BUDGET / ANSWER_COST + 1) as usize);
    while log.has_backlog() {
        let events = log.own("expire").1;
        assert!(events.len() <= (EXPIRE_BUDGET / ANSWER_COST + 1) as usize);
        ended.extend(events);
    }
    assert_eq!(ended.len(), large.len());
    let is_too_large = |event: &Event| {
        let Event::WaitEnded { outcome, .. } = event else {
            return false;
        };
        // One second of a minute with nine retries.
        *outcome
            == Outcome::Refused(Refusal::LimitMismatch {
                limit: 1,
                attempts: 2,
            })
    };
    assert!(ended.iter().all(is_too_large));

    // 2. The budget also bounds the grants.
    let mut granted = log.own("set-limit pool 10000").1;
    while log.has_backlog() {
        let events = log.own("expire").1;
        assert!(events.len() <= (EXPIRE_BUDGET / ANSWER_COST + 1) as usize);
        granted.extend(events);
    }
    assert_eq!(granted.len(), small.len());
    log.table.check_invariants();
}

#[test]
fn one_release_hands_a_lock_to_32_readers_and_not_to_hundreds() {
    for (readers, granted) in [(32, 32), (300, 34)] {
        let mut log = Log::begins();
        log.acquire("pool", "writer", 1, 0);
        for reader in 0..readers {
            log.acquire_pool(&reader.to_string(), "shared");
        }
        let (_, events) = log.run_on(1, "release pool writer");
        assert_eq!(events.len(), granted);
        assert_eq!(log.has_backlog(), readers > granted);
    }
}
