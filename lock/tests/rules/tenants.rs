//! No tenant can hurt another: bounds on the work of one entry, on stored bytes, and on shares.

use evermind_lock::limits::{
    CLEANUP_BUDGET, COMMAND_BUDGET, SESSION_TEXT_BYTES_MAX, SESSIONS_PER_TENANT_MAX,
};
use evermind_lock::outcome::{Event, Limit, Outcome, Refusal};

use crate::support::log::Log;

fn limit(limit: Limit) -> Outcome {
    Outcome::Refused(Refusal::LimitReached(limit))
}

/// Returns the option `keys=…` with 64 keys of 64 bytes.
fn keys(group: usize) -> String {
    let keys: Vec<_> = (0..64).map(|key| format!("{group:032}{key:032}")).collect();
    format!("keys={}", keys.join(","))
}

fn is_granted_to(events: &[Event], holder: &str) -> bool {
    events.iter().any(|event| {
        matches!(event, Event::WaitEnded { outcome: Outcome::Granted(granted), .. }
            if &*granted.holder.text() == holder)
    })
}

impl Log {
    /// Creates a table with the API keys 1 (`acme`), 2 (`beta`) and 3 (`gamma`).
    fn of_three() -> Self {
        let mut log = Self::new();
        for line in ["add-key 2 beta", "add-key 3 gamma"] {
            assert_eq!(log.own(line).0, Outcome::Done);
        }
        log
    }

    /// Opens sessions numbered from `first` until one is refused. Returns their count and the refusal.
    fn open_all(&mut self, first: usize, options: &str) -> (usize, Outcome) {
        let mut outcomes = (first..).map(|id| self.run(&format!("session open {id} {options}")));
        let is_refused = |(_, outcome): &(usize, Outcome)| matches!(outcome, Outcome::Refused(_));
        outcomes.by_ref().enumerate().find(is_refused).unwrap()
    }
}

#[test]
fn a_request_removes_a_bounded_number_of_expired_readers_and_is_never_told_that_they_hold() {
    let mut log = Log::of_three();
    log.run("session open 1");
    for reader in 0..1_000 {
        for key in ["a", "b"] {
            log.run(&format!("acquire {key} r{reader} shared session=1"));
        }
    }
    log.now_ms = 1;
    log.run("session close 1");
    for request in ["a w window=0", "a w keys=a,b", "b w window=0 permits=1"] {
        let before = log.table.live_leases();
        assert_eq!(
            log.run(&format!("acquire {request}")),
            limit(Limit::Cleanup)
        );
        let removed = u32::try_from(before - log.table.live_leases()).unwrap();
        assert!(removed <= CLEANUP_BUDGET + 2 * COMMAND_BUDGET, "{removed}");
    }
    // A waiter puts its lock first.
    assert_eq!(log.run("acquire b w"), Outcome::Queued);
    assert!(is_granted_to(&log.own("expire").1, "w"));
    log.table.check_invariants();
}

#[test]
fn the_backlog_of_one_tenant_does_not_delay_the_hand_offs_of_another() {
    let mut log = Log::of_three();
    log.run("acquire k holder lease=60000");
    log.run("session open 1 ttl=1000");
    for number in 0..3_000 {
        log.run(&format!("acquire k w{number} window=1000"));
        log.run(&format!("acquire k{number} u session=1"));
        log.run(&format!("acquire k{number} v window=60000"));
    }
    log.run("session open 2 ttl=2000 caller=2");
    for request in [
        "lease a lease=2000",
        "session a session=2",
        "lease by-lease",
        "session by-session",
    ] {
        log.run(&format!("acquire {request} caller=2"));
    }
    log.now_ms = 2_001;
    let (_, events) = log.own("expire");
    assert!(is_granted_to(&events, "by-lease") && is_granted_to(&events, "by-session"));
    assert!(log.has_backlog());
    log.table.check_invariants();
}

#[test]
fn locks_with_waiters_come_first_across_the_sessions_of_one_tenant() {
    let mut log = Log::of_three();
    log.run("session open 1 ttl=1000");
    for group in 0..100 {
        log.run(&format!("acquire - u session=1 {}", keys(group)));
    }
    log.run("session open 2 ttl=2000");
    log.run("session open 3 ttl=60000");
    for request in [
        "b u keys=a,b session=2",
        "b by-key",
        // The holder whose session ends is not the oldest.
        "pool u permits=1 limit=2 session=3",
        "pool v permits=1 limit=2 session=2",
        "pool by-permit permits=1 limit=2",
    ] {
        log.run(&format!("acquire {request}"));
    }
    log.now_ms = 2_001;
    let (_, events) = log.own("expire");
    assert!(is_granted_to(&events, "by-key") && is_granted_to(&events, "by-permit"));
    assert!(log.has_backlog());
}

#[test]
fn a_multi_key_claim_is_stored_once() {
    let mut log = Log::of_three();
    for holder in 0..100 {
        log.run(&format!("acquire - u{holder} owner=ann {}", keys(0)));
    }
    let records = log.table.view().into_records();
    let encode = |record| bincode::serde::encode_to_vec(record, bincode::config::standard());
    let bytes: usize = records.map(|record| encode(record).unwrap().len()).sum();
    // Each request has 4,096 bytes of keys.
    assert!(bytes < 100 * 4_500 + 64 * 100, "{bytes}");
}

#[test]
fn session_texts_leave_room_for_another_tenant() {
    let mut log = Log::of_three();
    let options = format!(
        r#"owner={} metadata={{"m":"{}"}}"#,
        "o".repeat(128),
        "x".repeat(1_016)
    );
    let half = (SESSION_TEXT_BYTES_MAX / 2).div_ceil(1_152);
    assert_eq!(log.open_all(0, &options), (half, limit(Limit::Sessions)));
    log.open_all(100_000, &format!("{options} caller=2"));
    assert!(log.open_all(200_000, &format!("{options} caller=3")).0 > 1_000);
}

#[test]
fn an_api_key_with_a_prefix_leaves_sessions_for_its_tenant() {
    let mut log = Log::of_three();
    log.own("create-licence team acme 50");
    log.own("create-limited-key 50 4 prefix=ci/");
    let half = SESSIONS_PER_TENANT_MAX / 2;
    assert_eq!(
        log.open_all(0, "caller=4"),
        (half, limit(Limit::SessionsPerApiKey))
    );
    assert_eq!(
        log.open_all(100_000, "caller=1"),
        (half, limit(Limit::Sessions))
    );
}

#[test]
fn a_wait_that_is_renewed_for_a_week_keeps_its_position_and_has_a_bounded_cost() {
    let mut log = Log::of_three();
    log.run("acquire a holder keys=a,b lease=100000");
    for sequence in 1..=10_080 {
        let numbered = format!("client=1 opened=0 sequence={sequence} mark={sequence}");
        let request = format!("acquire a first keys=a,b window=70000 retries=1000 {numbered}");
        assert_eq!(log.run(&request), Outcome::Queued);
        log.run("extend a holder 60000");
        log.now_ms += 60_000;
    }
    log.run("acquire a second");
    let (_, events) = log.run_on(1, "release a holder");
    let [
        Event::WaitEnded {
            outcome: Outcome::Granted(granted),
            ..
        },
    ] = &events[..]
    else {
        panic!("{events:?}");
    };
    assert_eq!(
        (&*granted.holder.text(), granted.attempts),
        ("first", 2 * 1_001)
    );
}

#[test]
fn the_waits_of_a_deleted_key_are_answered_during_the_backlog_of_another_tenant() {
    let mut log = Log::of_three();
    log.run("acquire k holder lease=60000");
    log.run("acquire k holder lease=60000 caller=2");
    log.run("acquire k holder lease=60000 caller=3");
    for number in 0..1_000 {
        log.run(&format!("acquire k w{number} window=1000"));
        log.run(&format!("acquire k w{number} window=60000 caller=2"));
    }
    log.run("acquire k victim window=60000 caller=3");
    log.now_ms = 1_001;
    let entries = [
        "delete-key-by-id 2 2",
        "delete-key-by-id 3 3",
        "expire",
        "expire",
    ];
    let mut events = entries.into_iter().flat_map(|entry| log.own(entry).1);
    assert!(events.any(|event| {
        matches!(event, Event::WaitEnded { resource, .. } if resource.tenant.as_str() == "gamma")
    }));
}
