//! Many leases or waits that end together: no entry removes more than its budget, and no command
//! sees them.

use evermind_lock::command::{
    Acquire, Action, ClaimTerms, Command, CreateLicence, Detailed, Details, Extend, KeyHash, KeyId,
    LicenceId, OpId, Operation, Release, SetLimit, Share, Stamp, UpdateLicence,
};
use evermind_lock::licence::Period;
use evermind_lock::limits::{ANSWER_COST, COMMAND_BUDGET, EXPIRE_BUDGET};
use evermind_lock::names::{Holder, IdentityId, Key, LicenceName, Resource};
use evermind_lock::outcome::{Event, Outcome, Refusal};
use evermind_lock::table::{EntryContext, LockTable};
use evermind_lock::view::PageSize;

const MANY: usize = 5_000;
const END_MS: u64 = 10_000;

struct Log {
    table: LockTable,
    index: u64,
    now_ms: u64,
    wall_ms: u64,
}

impl Log {
    fn begins() -> Self {
        let mut log = Self {
            table: LockTable::new(),
            index: 0,
            now_ms: 0,
            wall_ms: 0,
        };
        let identity = IdentityId::new("acme").unwrap();
        for key in 1..=2 {
            log.own(Action::AddApiKey {
                hash: KeyHash([key; 32]),
                identity: identity.clone(),
            });
        }
        log
    }

    fn enter(&mut self, operation: Option<Operation>, action: Action) -> (Outcome, Vec<Event>) {
        self.index += 1;
        let stamp = Stamp {
            cluster_ms: self.now_ms,
            term: 1,
            wall_ms: self.wall_ms,
        };
        let at = EntryContext {
            log_index: self.index,
            term: 1,
            stamp: Some(stamp),
        };
        let mut events = Vec::new();
        let command = Command { operation, action };
        (self.table.apply(at, command, &mut events).outcome, events)
    }

    fn own(&mut self, action: Action) -> Vec<Event> {
        self.enter(None, action).1
    }

    fn operate(&mut self, action: Action) -> (Outcome, Vec<Event>) {
        let sequence = self.index + 1;
        let id = OpId {
            node: 1,
            incarnation: 1,
            sequence,
        };
        let operation = Operation {
            id,
            answered_below: sequence,
        };
        self.enter(Some(operation), action)
    }

    fn acquire(&mut self, key: &str, holder: &str, caller: u64, window_ms: u64) -> Outcome {
        let acquire = Acquire {
            caller: KeyId(caller),
            key: Key::new(key).unwrap(),
            holder: Holder::new(holder).unwrap(),
            lease_ms: END_MS,
            retry_attempts: 9,
            window_ms,
            fifo: false,
            idempotency: None,
        };
        self.operate(Action::Acquire(acquire)).0
    }

    /// Waits for up to a minute for some permits of a semaphore that has two.
    fn acquire_permits(&mut self, holder: &str, permits: u32) {
        self.acquire_share(holder, Share::Permits { permits, limit: 2 });
    }

    fn acquire_share(&mut self, holder: &str, share: Share) {
        let terms = ClaimTerms {
            share,
            ..ClaimTerms::default()
        };
        let details = Details {
            terms,
            ..Details::default()
        };
        let request = Acquire {
            caller: KeyId(1),
            key: Key::new("pool").unwrap(),
            holder: Holder::new(holder).unwrap(),
            lease_ms: 60_000,
            retry_attempts: 9,
            window_ms: 60_000,
            fifo: false,
            idempotency: None,
        };
        self.operate(Action::AcquireAs(Box::new(Detailed { details, request })));
    }

    fn is_behind(&self) -> bool {
        self.table.next_deadline_ms() == Some(self.table.now_ms())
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
    log.own(Action::Expire);
    assert_eq!(left(&log), MANY + 1);

    // Every entry removes the waits of clients first.
    log.now_ms += 1;
    let (outcome, events) = log.operate(Action::Extend(Extend {
        caller: KeyId(1),
        key: Key::new("k4999").unwrap(),
        holder: Holder::new("ann").unwrap(),
        extend_by_ms: 1_000,
        idempotency: None,
    }));
    assert_eq!(outcome, Outcome::Refused(Refusal::LockNotFound));
    assert_eq!(events.len(), 1, "the waiter is granted in the first entry");
    let ended = MANY - left(&log);
    assert!(ended <= 2 * COMMAND_BUDGET as usize + 1, "{ended}");

    // The rest is gone for every read and every command.
    let identity = IdentityId::new("acme").unwrap();
    let free = Resource {
        identity: identity.clone(),
        key: Key::new("k4000").unwrap(),
    };
    assert_eq!(log.table.lock(&free), None);
    let page = log
        .table
        .freeze()
        .locks(&identity, "", None, PageSize::listing(10));
    assert_eq!(page.locks.len(), 1, "{page:?}");
    assert!(matches!(
        log.acquire("k4000", "cat", 1, 0),
        Outcome::Granted(granted) if granted.expires_in_ms == END_MS
    ));

    // Each expire removes a piece, until nothing is left to remove.
    let mut entries = 0;
    while log.is_behind() {
        let before = left(&log);
        log.own(Action::Expire);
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
    let answered = log.own(Action::DeleteApiKeyById {
        licence: LicenceId(1),
        key: KeyId(2),
    });
    let mut answered = answered.len();
    assert!(answered <= COMMAND_BUDGET as usize);
    // None of them is granted the lock. The one that still waits is.
    log.now_ms = END_MS + 1;
    let mut granted = Vec::new();
    while log.is_behind() || answered == 0 {
        let events = log.own(Action::Expire);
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
fn a_renewed_licence_can_wait_at_once_however_many_waits_its_expiry_ended() {
    let mut log = Log::begins();
    let (licence, hash) = (KeyHash([50; 32]), KeyHash([3; 32]));
    log.own(Action::CreateLicence(CreateLicence {
        name: LicenceName::new("dated").unwrap(),
        identity: IdentityId::new("acme").unwrap(),
        key: licence,
        limit: None,
        period: Period::None,
        expires_ms: Some(1_000),
    }));
    log.own(Action::CreateApiKey { licence, hash });
    log.acquire("k", "ann", 1, 0);
    for waiter in 0..MANY {
        let outcome = log.acquire("k", &format!("w{waiter}"), 3, 60_000);
        assert_eq!(outcome, Outcome::Queued);
    }
    // The entry after the date answers few of them.
    log.wall_ms = 1_000;
    let before = log.own(Action::Expire).len();
    assert!(before < MANY, "{before}");

    // The renewal answers the rest: they must not be taken for the waits that begin after it.
    let events = log.own(Action::UpdateLicence(UpdateLicence {
        licence: LicenceId(2),
        name: None,
        limit: None,
        expires_ms: Some(None),
    }));
    assert_eq!(before + events.len(), MANY);
    assert_eq!(log.acquire("k", "new", 3, 60_000), Outcome::Queued);
    let (_, events) = log.operate(Action::Release(Release {
        caller: KeyId(1),
        key: Key::new("k").unwrap(),
        holder: Holder::new("ann").unwrap(),
        idempotency: None,
    }));
    let outcomes: Vec<_> = events.into_iter().map(outcome_of).collect();
    assert!(
        matches!(&outcomes[..], [Outcome::Granted(_)]),
        "{outcomes:?}"
    );
    log.table.check_invariants();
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
    log.now_ms = END_MS;
    let (outcome, events) = log.operate(Action::Release(Release {
        caller: KeyId(1),
        key: Key::new("k").unwrap(),
        holder: Holder::new("ann").unwrap(),
        idempotency: None,
    }));
    assert_eq!(outcome, Outcome::Released);
    assert!(events.len() <= 2 * COMMAND_BUDGET as usize);
    let mut outcomes: Vec<_> = events.into_iter().map(outcome_of).collect();
    let mut entries = 0;
    while log.is_behind() {
        let events = log.own(Action::Expire);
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
    let set = |limit| {
        Action::SetLimit(SetLimit {
            caller: None,
            resource: Resource {
                identity: IdentityId::new("acme").unwrap(),
                key: Key::new("pool").unwrap(),
            },
            limit,
        })
    };
    let (large, small) = (0..MANY / 2, MANY / 2..MANY / 2 + 1_000);
    log.acquire_permits("holder", 2);
    for waiter in large.clone() {
        log.acquire_permits(&waiter.to_string(), 2);
    }
    for waiter in small.clone() {
        log.acquire_permits(&waiter.to_string(), 1);
    }

    // 1. No entry answers more than its budget allows. Who waits for one permit goes on.
    log.now_ms = 1_000;
    let mut ended = log.own(set(1));
    assert!(!ended.is_empty() && ended.len() <= (COMMAND_BUDGET / ANSWER_COST + 1) as usize);
    while log.is_behind() {
        let events = log.own(Action::Expire);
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

    // 2. The same for those who get a permit.
    let mut granted = log.own(set(10_000));
    while log.is_behind() {
        let events = log.own(Action::Expire);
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
            log.acquire_share(&reader.to_string(), Share::Shared);
        }
        let (_, events) = log.operate(Action::Release(Release {
            caller: KeyId(1),
            key: Key::new("pool").unwrap(),
            holder: Holder::new("writer").unwrap(),
            idempotency: None,
        }));
        assert_eq!(events.len(), granted);
        assert_eq!(log.is_behind(), readers > granted);
    }
}
