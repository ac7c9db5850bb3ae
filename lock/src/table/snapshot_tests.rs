//! The cost of a view and of a release, counted and not timed.

use crate::collections::WIDTH;
use crate::command::{Acquire, Action, Claim, Command, KeyHash, KeyId, OpId, Operation, Release};
use crate::names::{COMPARISONS, Holder, Key, Resource, TenantId};
use crate::outcome::Outcome;
use crate::record::RecordKey;
use crate::table::{EntryContext, LockTable, TableView};
use crate::view::PageSize;

const LEASES: u64 = 200_000;

fn tenant() -> TenantId {
    TenantId::new("acme").unwrap()
}

fn take(table: &mut LockTable, number: u64, holder: &str) -> Outcome {
    let key = Key::new(&format!("key/{}", number % LEASES)).unwrap();
    let acquire = Acquire {
        caller: KeyId(1),
        claim: Claim::exclusive(key, 60_000),
        holder: Holder::new(holder).unwrap(),
        retry_attempts: 10,
        window_ms: 5_000,
        fifo: false,
        idempotency: None,
    };
    apply(table, number + 1, Action::Acquire(acquire))
}

fn apply(table: &mut LockTable, sequence: u64, action: Action) -> Outcome {
    let operation = Operation {
        id: OpId {
            node: 1,
            incarnation: 1,
            sequence,
        },
        answered_below: sequence,
    };
    let at = EntryContext {
        log_index: sequence,
        term: 1,
        stamp: None,
    };
    let command = Command {
        operation: Some(operation),
        action,
    };
    table.apply(at, command, &mut Vec::new()).outcome
}

fn full_table(leases: u64) -> LockTable {
    let mut table = LockTable::new();
    let add = Command {
        operation: None,
        action: Action::AddApiKey {
            hash: KeyHash([1; 32]),
            tenant: tenant(),
        },
    };
    let at = EntryContext {
        log_index: 0,
        term: 1,
        stamp: None,
    };
    table.apply(at, add, &mut Vec::new());
    for number in 0..leases {
        take(&mut table, number, "a");
    }
    table
}

#[test]
fn a_view_is_whole_and_shares_what_does_not_change() {
    fn is_for_other_threads<T: Send + Sync + 'static>(_: &T) {}
    let mut table = full_table(LEASES);
    table.take_changes();
    assert_eq!(table.live_leases() as u64, LEASES);

    let view = table.view();
    is_for_other_threads(&view);
    assert_eq!(unshared(&table, &view), 0, "taking a view copied something");

    for number in 0..50 {
        assert_eq!(take(&mut table, LEASES + number, "b"), Outcome::Queued);
    }
    // Each entry copies only the leaf that it writes to.
    let copied = unshared(&table, &view);
    assert!((50..=50 * WIDTH).contains(&copied), "{copied} locks");
    // Meta, one record, the licence that is charged, and the locks.
    assert_eq!(table.take_changes().len(), 53);

    // The view has not changed.
    let resource = Resource {
        tenant: tenant(),
        key: Key::new("key/7").unwrap(),
    };
    assert_eq!(table.lock(&resource).unwrap().waiting, 1);
    assert_eq!(view.count() as u64, LEASES + 4);
    assert!(view.record(&RecordKey::Lock(resource.clone())).is_some());
    let restored = LockTable::restore(view.records()).unwrap();
    assert_eq!(restored.lock(&resource).unwrap().waiting, 0);
    assert_eq!(restored.view(), view);
}

#[test]
fn locks_that_a_view_has_dropped_are_not_copied() {
    let leases = 50_000;
    let mut table = full_table(leases);
    let mut records = table.view().into_records();
    let half = usize::try_from(leases / 2).unwrap();
    let given: Vec<_> = records.by_ref().take(half).collect();
    let holder = Holder::new("a").unwrap();
    let address = |table: &LockTable, resource: &Resource| {
        std::ptr::from_ref(table.state.locks.get(resource).unwrap()).addr()
    };
    // The first locks were read from the view: the table changes them in place.
    let locks = given.iter().filter_map(|(key, _)| match key {
        RecordKey::Lock(resource) => Some(resource.clone()),
        _ => None,
    });
    for resource in locks.take(100) {
        let before = address(&table, &resource);
        table.state.locks.keep_on_disconnect(&resource, &holder);
        assert_eq!(
            address(&table, &resource),
            before,
            "{resource:?} was copied"
        );
    }
    // The last were not read yet.
    let (last, _) = records.last().unwrap();
    drop(given);
    let RecordKey::Lock(resource) = last else {
        panic!("{last:?} is no lock");
    };

    let view = table.view();
    let before = address(&table, &resource);
    table.state.locks.keep_on_disconnect(&resource, &holder);
    assert_ne!(address(&table, &resource), before);
    drop(view);
}

fn unshared(table: &LockTable, view: &TableView) -> usize {
    table.state.locks.records().unshared_with(&view.locks)
}

#[test]
fn a_listing_is_in_order_and_complete() {
    let leases = 3_000;
    let table = full_table(leases);
    let mut keys = Vec::new();
    let mut after = None;
    loop {
        let page = table
            .view()
            .locks(&tenant(), "key/12", after.as_ref(), PageSize::listing(50));
        keys.extend(page.locks.into_iter().map(|lock| lock.key));
        let Some(next) = page.next_after else {
            break;
        };
        after = Some(next);
    }
    let mut expected: Vec<_> = (0..leases)
        .map(|number| format!("key/{number}"))
        .filter(|key| key.starts_with("key/12"))
        .map(|key| Key::new(&key).unwrap())
        .collect();
    expected.sort();
    assert_eq!(keys, expected);
}

#[test]
fn a_page_compares_about_as_many_keys_in_a_large_table() {
    let [small, large] = [200, 20_000].map(|leases| {
        let view = full_table(leases).view();
        COMPARISONS.set(0);
        let page = view.locks(&tenant(), "key/15", None, PageSize::listing(10));
        assert_eq!(page.locks.len(), 10);
        COMPARISONS.get()
    });
    assert!(large < 4 * small, "{small} and {large} comparisons");
}

#[test]
fn a_release_searches_the_table_once_to_read_and_once_to_write() {
    let mut table = full_table(20_000);
    let fencing_token = take(&mut table, 20_000, "a")
        .granted()
        .map(|granted| granted.fencing_token);
    table.take_changes();
    let (tenant, key) = (tenant(), Key::new("key/20000").unwrap());
    let release = Release {
        caller: KeyId(1),
        keys: key.clone().into(),
        holder: Holder::new("a").unwrap(),
        fencing_token,
        after_ms: 0,
        stage: None,
        idempotency: None,
        outcome: None,
    };
    COMPARISONS.set(0);
    assert!(table.state.locks.get(&Resource { tenant, key }).is_some());
    let search = COMPARISONS.replace(0);
    let outcome = apply(&mut table, 20_002, Action::Release(release));
    assert!(matches!(outcome, Outcome::Released { .. }), "{outcome:?}");
    let release = COMPARISONS.get();
    assert!(release < 3 * search, "{release} and {search} comparisons");
}
