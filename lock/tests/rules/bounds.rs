//! Bounds that need too many entries for a script.

use evermind_lock::command::{
    Acquire, Action, Attachment, Command, CreateLicence, Idempotency, KeyHash, KeyId, MemberReport,
    OpId, Operation,
};
use evermind_lock::licence::Period;
use evermind_lock::limits;
use evermind_lock::member::NodeInfo;
use evermind_lock::names::{Holder, IdempotencyKey, IdentityId, Key, LicenceName, Resource};
use evermind_lock::outcome::{Event, Limit, Outcome, Refusal};
use evermind_lock::table::{EntryContext, LockTable};
use evermind_lock::view::PageSize;

use crate::actions::action;
use crate::line::Line;

struct Log {
    table: LockTable,
    index: u64,
}

fn identity() -> IdentityId {
    IdentityId::new("acme").unwrap()
}

impl Log {
    fn new() -> Self {
        let mut log = Self {
            table: LockTable::new(),
            index: 0,
        };
        log.alone(Action::AddApiKey {
            hash: KeyHash([0; 32]),
            identity: identity(),
        });
        log
    }

    fn enter(&mut self, operation: Option<Operation>, action: Action) -> (Outcome, Vec<Event>) {
        self.index += 1;
        let at = EntryContext {
            log_index: self.index,
            term: 1,
            stamp: None,
        };
        let mut events = Vec::new();
        let command = Command { operation, action };
        (self.table.apply(at, command, &mut events).outcome, events)
    }

    fn alone(&mut self, action: Action) -> Outcome {
        self.enter(None, action).0
    }

    /// As an operation of node 1. Its sequence is the index of the entry, and all earlier ones are
    /// answered.
    fn operate(&mut self, action: Action) -> Outcome {
        let sequence = self.index + 1;
        let operation = Operation {
            id: OpId {
                node: 1,
                incarnation: 1,
                sequence,
            },
            answered_below: sequence,
        };
        self.enter(Some(operation), action).0
    }

    /// Runs a command of the scripts, without their check of the whole table.
    fn run(&mut self, text: &str) -> Outcome {
        let words = text.split(' ').filter(|word| !word.contains('=')).collect();
        let options = text
            .split(' ')
            .filter_map(|word| word.split_once('='))
            .collect();
        self.operate(action(&Line { words, options }).unwrap())
    }

    /// Returns how many commands succeed, and the outcome of the first that does not.
    fn fill(&mut self, command: impl Fn(usize) -> String) -> (usize, Outcome) {
        let mut outcomes = (0..300_000).map(|number| (number, self.run(&command(number))));
        outcomes
            .find(|(_, outcome)| matches!(outcome, Outcome::Refused(_) | Outcome::Queued))
            .expect("there is a bound")
    }

    fn acquire(&mut self, key: &str, holder: &str, named: Option<&str>) -> Outcome {
        let acquire = Acquire {
            caller: KeyId(1),
            key: Key::new(key).unwrap(),
            holder: Holder::new(holder).unwrap(),
            lease_ms: 1000,
            retry_attempts: 1,
            window_ms: 1000,
            fifo: false,
            idempotency: named.map(|key| Idempotency {
                name: IdempotencyKey::new(key).unwrap().into(),
                fingerprint: [0; 16],
            }),
        };
        self.operate(Action::Acquire(acquire))
    }
}

fn limit(limit: Limit) -> Outcome {
    Outcome::Refused(Refusal::LimitReached(limit))
}

#[test]
fn waiters_of_one_resource_are_bounded() {
    let mut log = Log::new();
    log.acquire("k", "holder", None);
    for waiter in 0..limits::WAITERS_PER_RESOURCE_MAX {
        let outcome = log.acquire("k", &format!("w{waiter}"), None);
        assert_eq!(outcome, Outcome::Queued);
    }
    let refused = limit(Limit::WaitersPerResource);
    assert_eq!(log.acquire("k", "last", None), refused);
    // A holder that waits already is not counted again.
    assert_eq!(log.acquire("k", "w7", None), Outcome::Queued);
    assert_eq!(log.table.waiting(), limits::WAITERS_PER_RESOURCE_MAX);
    log.table.check_invariants();
}

#[test]
fn waiters_of_one_identity_are_bounded() {
    let mut log = Log::new();
    let per_resource = limits::WAITERS_PER_RESOURCE_MAX;
    for waiter in 0..limits::WAITERS_PER_IDENTITY_MAX {
        let key = format!("k{}", waiter / per_resource);
        if waiter % per_resource == 0 {
            log.acquire(&key, "holder", None);
        }
        assert_eq!(
            log.acquire(&key, &format!("w{waiter}"), None),
            Outcome::Queued
        );
    }
    let refused = limit(Limit::WaitersPerIdentity);
    let last = format!("k{}", limits::WAITERS_PER_IDENTITY_MAX / per_resource);
    assert_eq!(log.acquire(&last, "last", None), refused);
    log.table.check_invariants();
}

#[test]
fn requests_and_idempotency_keys_of_one_wait_are_bounded() {
    let mut log = Log::new();
    log.acquire("k", "holder", None);
    for _ in 0..limits::ATTACHMENTS_PER_WAITER_MAX {
        assert_eq!(log.acquire("k", "w", None), Outcome::Queued);
    }
    let refused = limit(Limit::AttachmentsPerWaiter);
    assert_eq!(log.acquire("k", "w", None), refused);

    for name in 0..limits::IDEMPOTENCY_KEYS_PER_WAITER_MAX {
        let outcome = log.acquire("k", "v", Some(&format!("n{name}")));
        assert_eq!(outcome, Outcome::Queued);
    }
    let refused = limit(Limit::IdempotencyKeysPerWaiter);
    assert_eq!(log.acquire("k", "v", Some("last")), refused);
    // A refusal at a bound leaves no record, and a known key is not counted again.
    assert_eq!(log.acquire("k", "v", Some("n0")), Outcome::Queued);
    assert_eq!(
        log.table.idempotency_keys(),
        limits::IDEMPOTENCY_KEYS_PER_WAITER_MAX
    );
    log.table.check_invariants();
}

#[test]
fn api_keys_and_nodes_of_the_cluster_are_bounded() {
    let mut log = Log::new();
    let licences = limits::API_KEYS_MAX.div_ceil(limits::API_KEYS_PER_LICENCE_MAX);
    let licence_key = |number: usize| KeyHash([u8::try_from(number).unwrap(); 32]);
    for licence in 0..licences {
        let create = Action::CreateLicence(CreateLicence {
            name: LicenceName::new("l").unwrap(),
            identity: identity(),
            key: licence_key(licence),
            limit: None,
            period: Period::Month,
            expires_ms: None,
        });
        assert!(matches!(log.alone(create), Outcome::LicenceCreated(_)));
    }
    let create = |licence: usize, number: usize| {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&(number as u64 + 1).to_le_bytes());
        Action::CreateApiKey {
            licence: licence_key(licence),
            hash: KeyHash(hash),
        }
    };
    // One exists from the start.
    for number in 1..limits::API_KEYS_MAX {
        let create = create(number / limits::API_KEYS_PER_LICENCE_MAX, number);
        assert!(matches!(log.alone(create), Outcome::ApiKeyCreated(_)));
    }
    let beyond = limits::API_KEYS_MAX;
    assert_eq!(log.alone(create(0, beyond)), limit(Limit::ApiKeys));
    assert_eq!(log.table.api_keys(), limits::API_KEYS_MAX);
    let delete = Action::DeleteApiKey {
        licence: licence_key(licences - 1),
        hash: match create(0, beyond - 1) {
            Action::CreateApiKey { hash, .. } => hash,
            _ => unreachable!(),
        },
    };
    assert_eq!(log.alone(delete), Outcome::Done);
    assert_eq!(
        log.alone(create(1, beyond)),
        limit(Limit::ApiKeysPerLicence)
    );
    log.table.check_invariants();

    let member = |node| {
        Action::RecordMember(MemberReport {
            node,
            disk: 1,
            info: NodeInfo::default(),
        })
    };
    for node in 1..=limits::MEMBERS_MAX as u64 {
        assert_eq!(log.alone(member(node)), Outcome::Done);
    }
    assert_eq!(log.alone(member(9999)), limit(Limit::Members));
    let operation = |node| {
        Some(Operation {
            id: OpId {
                node,
                incarnation: 1,
                sequence: 1,
            },
            answered_below: 1,
        })
    };
    for node in 1..=limits::MEMBERS_MAX as u64 {
        assert_eq!(log.enter(operation(node), Action::Expire).0, Outcome::Done);
    }
    let (refused, _) = log.enter(operation(9999), Action::Expire);
    assert_eq!(refused, limit(Limit::Members));
}

fn as_operation(incarnation: u64, sequence: u64, answered_below: u64) -> Operation {
    Operation {
        id: OpId {
            node: 1,
            incarnation,
            sequence,
        },
        answered_below,
    }
}

#[test]
fn one_operation_cannot_make_all_later_ones_of_its_node_stale() {
    let mut log = Log::new();
    let mut apply = |incarnation, sequence, below| {
        let operation = as_operation(incarnation, sequence, below);
        log.enter(Some(operation), Action::Expire).0
    };
    assert_eq!(apply(1, 1, 1), Outcome::Done);
    let step = limits::NODE_STEP_MAX;
    for (incarnation, sequence, below) in [
        (u64::MAX, 1, 1),
        (2 + step, 1, 1),
        (1, u64::MAX, u64::MAX),
        (1, 2 + step, 2 + step),
        (1, 5, 6),
    ] {
        let stale = apply(incarnation, sequence, below);
        assert_eq!(stale, Outcome::Stale, "{incarnation} {sequence} {below}");
    }
    // None of them had an effect, so the node's own operations still have.
    assert_eq!(apply(1, 2, 2), Outcome::Done);
    assert_eq!(apply(2, 1, 1), Outcome::Done);
    // A new node cannot begin with such an incarnation either.
    let other = Operation {
        id: OpId {
            node: 2,
            incarnation: 1 + step,
            sequence: 1,
        },
        answered_below: 1,
    };
    assert_eq!(log.enter(Some(other), Action::Expire).0, Outcome::Stale);
}

#[test]
fn a_long_detached_queue_is_skipped() {
    let mut log = Log::new();
    log.acquire("k", "holder", None);
    for waiter in 0..2000 {
        log.acquire("k", &format!("w{waiter}"), None);
    }
    // Detaching them all changes one number. The waits are updated little by little.
    let (_, events) = log.enter(
        None,
        Action::DetachNode {
            node: 1,
            incarnation: 1,
        },
    );
    let mut detached = vec![events.len()];
    while log.table.next_deadline_ms() == Some(log.table.now_ms()) {
        detached.push(log.enter(None, Action::Expire).1.len());
    }
    assert_eq!(detached.iter().sum::<usize>(), 2000);
    assert!(
        detached.iter().all(|events| *events <= 1_000),
        "{detached:?}"
    );
    log.acquire("k", "w1999", None);
    let abandon = Action::Abandon(Attachment {
        operation: OpId {
            node: 1,
            incarnation: 1,
            sequence: 2,
        },
        resource: Resource {
            identity: identity(),
            key: Key::new("k").unwrap(),
        },
        holder: Holder::new("holder").unwrap(),
    });
    let (_, events) = log.enter(None, abandon);
    // Both of its requests are answered: the new one, and the detached one that may still return.
    assert_eq!(events.len(), 2);
    for event in events {
        assert!(
            matches!(&event, Event::WaitEnded { outcome: Outcome::Granted(granted), .. }
                if *granted.holder.text() == *"w1999"),
            "{event:?}"
        );
    }
}

#[test]
fn sessions_their_locks_and_pinned_limits_are_bounded() {
    let mut log = Log::new();
    log.run("session open 0");
    let locks = log.fill(|n| format!("acquire k{n} u session=0"));
    assert_eq!(
        locks,
        (
            limits::CLAIMS_PER_SESSION_MAX,
            limit(Limit::ClaimsPerSession)
        )
    );
    let sessions = log.fill(|n| format!("session open {n}"));
    assert_eq!(
        sessions,
        (limits::SESSIONS_PER_IDENTITY_MAX, limit(Limit::Sessions))
    );
    let pins = log.fill(|n| format!("set-limit pool{n} 2"));
    assert_eq!(
        pins,
        (
            limits::PINNED_LIMITS_PER_IDENTITY_MAX,
            limit(Limit::PinnedLimits)
        )
    );
}

#[test]
fn holders_descriptions_and_the_pages_that_show_them_are_bounded() {
    let mut log = Log::new();
    let metadata = format!(r#"{{"a":"{}"}}"#, "x".repeat(1_016));
    // Debug builds check a small table after each entry.
    for number in 0..1_000 {
        log.acquire(&format!("other{number}"), "u", None);
    }
    let holders = log.fill(|n| format!("acquire all u{n} shared"));
    assert_eq!(holders, (limits::HOLDERS_PER_RESOURCE_MAX, Outcome::Queued));
    let described = log.fill(|n| format!("acquire k{} u{n} shared metadata={metadata}", n / 100));
    let each = metadata.len() + limits::DESCRIPTION_OVERHEAD_BYTES;
    assert_eq!(
        described,
        (
            limits::DESCRIPTION_BYTES_PER_IDENTITY_MAX / each,
            limit(Limit::Descriptions)
        )
    );

    let list = |prefix, size| log.table.freeze().locks(&identity(), prefix, None, size);
    let page = list("k", PageSize::listing(1_000));
    assert_eq!((page.locks.len(), page.next_after.is_some()), (10, true));
    assert_eq!(
        list("all", PageSize::snapshot(1)).locks[0].grants.len(),
        holders.0
    );
}
