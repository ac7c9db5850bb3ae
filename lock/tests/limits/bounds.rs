//! Bounds that need too many entries for a script.

use evermind_lock::command::{Action, KeyHash, OpId, Operation};
use evermind_lock::limits;
use evermind_lock::outcome::{Event, Limit, Outcome, Refusal};
use evermind_lock::view::PageSize;

use crate::support::log::{Log, operation, parse, tenant};

impl Log {
    /// Returns the number of commands that succeed, and the outcome of the first that does not.
    fn fill(&mut self, command: impl Fn(usize) -> String) -> (usize, Outcome) {
        let mut outcomes = (0..300_000).map(|number| (number, self.run(&command(number))));
        outcomes
            .find(|(_, outcome)| matches!(outcome, Outcome::Refused(_) | Outcome::Queued))
            .expect("there is a bound")
    }

    fn wait(&mut self, key: &str, holder: &str) -> Outcome {
        self.acquire(key, holder, 1, 1_000)
    }
}

fn limit(limit: Limit) -> Outcome {
    Outcome::Refused(Refusal::LimitReached(limit))
}

#[test]
fn waiters_of_one_resource_are_bounded() {
    let mut log = Log::new();
    log.wait("k", "holder");
    for waiter in 0..limits::WAITERS_PER_RESOURCE_MAX {
        let outcome = log.wait("k", &format!("w{waiter}"));
        assert_eq!(outcome, Outcome::Queued);
    }
    let refused = limit(Limit::WaitersPerResource);
    assert_eq!(log.wait("k", "last"), refused);
    // A holder that waits already is not counted again.
    assert_eq!(log.wait("k", "w7"), Outcome::Queued);
    assert_eq!(log.table.waiting(), limits::WAITERS_PER_RESOURCE_MAX);
    log.table.check_invariants();
}

#[test]
fn waiters_of_one_tenant_are_bounded() {
    let mut log = Log::new();
    let per_resource = limits::WAITERS_PER_RESOURCE_MAX;
    for waiter in 0..limits::WAITERS_PER_TENANT_MAX {
        let key = format!("k{}", waiter / per_resource);
        if waiter % per_resource == 0 {
            log.wait(&key, "holder");
        }
        assert_eq!(log.wait(&key, &format!("w{waiter}")), Outcome::Queued);
    }
    let refused = limit(Limit::WaitersPerTenant);
    let last = format!("k{}", limits::WAITERS_PER_TENANT_MAX / per_resource);
    assert_eq!(log.wait(&last, "last"), refused);
    log.table.check_invariants();
}

#[test]
fn requests_and_idempotency_keys_of_one_wait_are_bounded() {
    let mut log = Log::new();
    log.wait("k", "holder");
    for _ in 0..limits::ATTACHMENTS_PER_WAITER_MAX {
        assert_eq!(log.wait("k", "w"), Outcome::Queued);
    }
    let refused = limit(Limit::AttachmentsPerWaiter);
    assert_eq!(log.wait("k", "w"), refused);

    for name in 0..limits::IDEMPOTENCY_KEYS_PER_WAITER_MAX {
        let outcome = log.run(&format!("acquire k v idem=n{name}"));
        assert_eq!(outcome, Outcome::Queued);
    }
    let refused = limit(Limit::IdempotencyKeysPerWaiter);
    assert_eq!(log.run("acquire k v idem=last"), refused);
    // A refusal at a bound leaves no record, and a known key is not counted again.
    assert_eq!(log.run("acquire k v idem=n0"), Outcome::Queued);
    assert_eq!(
        log.table.idempotency_keys(),
        limits::IDEMPOTENCY_KEYS_PER_WAITER_MAX
    );
    log.table.check_invariants();
}

#[test]
fn api_keys_and_nodes_of_the_cluster_are_bounded() {
    let mut log = Log::new();
    let hash = |number: usize| {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&(number as u64 + 1).to_le_bytes());
        KeyHash(hash)
    };
    let add_licence = |log: &mut Log| {
        let Action::CreateLicence(mut create) = parse("create-licence l acme 255 month") else {
            unreachable!("the command creates a licence");
        };
        create.key.0[..8].copy_from_slice(&log.index.to_le_bytes());
        let key = create.key;
        let (created, _) = log.enter(None, Action::CreateLicence(create));
        assert!(matches!(created, Outcome::LicenceCreated(_)));
        key
    };
    let create = |log: &mut Log, licence: KeyHash, number: usize| {
        let action = Action::CreateApiKey {
            licence,
            hash: hash(number),
            terms: None,
        };
        log.enter(None, action).0
    };
    let mut licence = add_licence(&mut log);
    let mut refusals = Vec::new();
    // One exists from the start. Only licences with few keys can fill the reserve of the pool.
    for number in 1..limits::API_KEYS_MAX {
        if let refused @ Outcome::Refused(_) = create(&mut log, licence, number) {
            refusals.push((number, refused));
            licence = add_licence(&mut log);
            let created = create(&mut log, licence, number);
            assert!(matches!(created, Outcome::ApiKeyCreated(_)));
        }
    }
    let first = limits::API_KEYS_PER_LICENCE_MAX + 1;
    assert_eq!(refusals[0], (first, limit(Limit::ApiKeysPerLicence)));
    let beyond = limits::API_KEYS_MAX;
    let newcomer = add_licence(&mut log);
    assert_eq!(create(&mut log, newcomer, beyond), limit(Limit::ApiKeys));
    assert_eq!(log.table.api_keys(), limits::API_KEYS_MAX);
    let delete = Action::DeleteApiKey {
        licence,
        hash: hash(beyond - 1),
    };
    assert_eq!(log.enter(None, delete).0, Outcome::Done);
    let created = create(&mut log, newcomer, beyond);
    assert!(matches!(created, Outcome::ApiKeyCreated(_)));
    log.table.check_invariants();

    let member = |node| format!("member {node} 1 http peer");
    for node in 1..=limits::MEMBERS_MAX as u64 {
        assert_eq!(log.own(&member(node)).0, Outcome::Done);
    }
    assert_eq!(log.own(&member(9999)).0, limit(Limit::Members));
    let operation = |node| Some(operation(node, 1));
    for node in 1..=limits::MEMBERS_MAX as u64 {
        assert_eq!(log.enter(operation(node), Action::Expire).0, Outcome::Done);
    }
    let (refused, _) = log.enter(operation(9999), Action::Expire);
    assert_eq!(refused, limit(Limit::Members));
}

#[test]
fn one_operation_cannot_make_all_later_ones_of_its_node_stale() {
    let mut log = Log::new();
    let mut apply = |incarnation, sequence, answered_below| {
        let id = OpId {
            node: 1,
            incarnation,
            sequence,
        };
        let operation = Operation { id, answered_below };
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
    let mut other = operation(2, 1);
    other.id.incarnation += step;
    assert_eq!(log.enter(Some(other), Action::Expire).0, Outcome::Stale);
}

#[test]
fn a_long_detached_queue_is_skipped() {
    let mut log = Log::new();
    log.wait("k", "holder");
    for waiter in 0..2000 {
        log.wait("k", &format!("w{waiter}"));
    }
    // Detaching them all changes one number. The waits are updated little by little.
    let (_, events) = log.own("detach-node 1 1");
    let mut detached = vec![events.len()];
    while log.has_backlog() {
        detached.push(log.enter(None, Action::Expire).1.len());
    }
    assert_eq!(detached.iter().sum::<usize>(), 2000);
    assert!(
        detached.iter().all(|events| *events <= 1_000),
        "{detached:?}"
    );
    log.wait("k", "w1999");
    let (_, events) = log.own("abandon 1/1/2 k holder");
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
        (limits::SESSIONS_PER_TENANT_MAX, limit(Limit::Sessions))
    );
    let pins = log.fill(|n| format!("set-limit pool{n} 2"));
    assert_eq!(
        pins,
        (
            limits::PINNED_LIMITS_PER_TENANT_MAX,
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
        log.wait(&format!("other{number}"), "u");
    }
    let holders = log.fill(|n| format!("acquire all u{n} shared"));
    assert_eq!(holders, (limits::HOLDERS_PER_RESOURCE_MAX, Outcome::Queued));
    let described =
        log.fill(|n| format!("acquire k{:03} u{n} shared metadata={metadata}", n / 100));
    let each = "k000".len() + metadata.len() + limits::DESCRIPTION_OVERHEAD_BYTES;
    assert_eq!(
        described,
        (
            limits::DESCRIPTION_BYTES_PER_TENANT_MAX / each,
            limit(Limit::Descriptions)
        )
    );

    let list = |prefix, size| log.table.view().locks(&tenant(), prefix, None, size);
    let page = list("k", PageSize::listing(1_000));
    assert_eq!((page.locks.len(), page.next_after.is_some()), (10, true));
    assert_eq!(
        list("all", PageSize::snapshot(1)).locks[0].grants.len(),
        holders.0
    );
}

#[test]
fn owners_of_values_count_for_each_key() {
    let mut log = Log::new();
    // Debug builds check a small table after each entry.
    for number in 0..1_000 {
        log.wait(&format!("other{number}"), "u");
    }
    let owner = "o".repeat(limits::OWNER_BYTES_MAX);
    let put = |effect: &str, number: usize| {
        let steps = [1, 2, 3, 4, 5, 6, 7, 8].map(|nth| format!("{nth}{number:x<511}:any:{effect}"));
        format!("if {} owner={owner}", steps.join(" "))
    };
    let (count, refused) = log.fill(|number| put("create,v,10000", number));
    let each_bytes = limits::DESCRIPTION_OVERHEAD_BYTES + limits::KEY_BYTES_MAX + owner.len();
    let fitting = limits::DESCRIPTION_BYTES_PER_TENANT_MAX / (8 * each_bytes);
    assert_eq!((count, refused), (fitting, limit(Limit::Descriptions)));
    // The refusal has granted no key, and a renewal needs no room.
    assert_eq!(log.table.live_leases(), 1_000 + 8 * count);
    let renewed = log.run(&put("update,v,10000", 0));
    assert!(matches!(renewed, Outcome::Compared(found) if found.is_applied));
}
