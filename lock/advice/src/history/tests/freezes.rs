//! The periods of freezes, and admissions.

use evermind_lock::freeze::FreezeTarget;
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::lock_event::LockChange::{Admitted, Frozen, Unfrozen};
use evermind_lock::lock_event::{EventDetails, FreezeEnd};
use evermind_lock::names::{FreezeId, Reason};
use evermind_lock::search::Search;

use super::super::freezes::{PERIODS_MAX, PERIODS_PER_TENANT_MAX};
use super::*;

const REMOVED: LockChange = Unfrozen(FreezeEnd::Removed);

fn view(id: &str, age_ms: u64) -> FreezeView {
    FreezeView {
        id: FreezeId::new(id).unwrap(),
        target: FreezeTarget::Prefix(Key::new("deploy/").unwrap()),
        owner: None,
        reason: Reason::new("the sale").unwrap(),
        age_ms,
        expires_in_ms: NO_EXPIRY,
    }
}

fn note(node: &mut Node, tenant: &str, change: LockChange, details: EventDetails) {
    node.apply([LockEvent {
        details: Some(Box::new(details)),
        ..event(tenant, "k", change)
    }]);
}

fn freeze(node: &mut Node, tenant: &str, change: LockChange, view: FreezeView) {
    note(node, tenant, change, EventDetails::Freeze(view));
}

fn periods(node: &Node, query: &Query, active: &[FreezeView]) -> Vec<String> {
    let line = |period: &FreezePeriod| {
        let end = period.ended.map(|at| at.cluster_ms.to_string());
        format!(
            "{} {}..{}",
            period.id,
            period.started.cluster_ms,
            end.unwrap_or_default()
        )
    };
    node.history
        .freezes(query, active, node.last.at)
        .iter()
        .map(line)
        .collect()
}

#[test]
fn freezes_are_filtered_by_text_and_by_event() {
    let mut node = Node::new();
    freeze(&mut node, "a", REMOVED, view("old", 0));
    let found = |search, events: &[EventKind]| {
        let mut query = query("a", "*");
        query.filter.search = Search::new(search).unwrap();
        query.filter.events = events.to_vec();
        periods(&node, &query, &[view("new", 0)])
    };
    assert_eq!(found("SALE deploy", &[EventKind::Frozen]).len(), 2);
    assert_eq!(found("new", &[]), ["new 1.."]);
    assert_eq!(found("", &[EventKind::Unfrozen]), ["old 1..1"]);
    assert!(found("", &[EventKind::Failure]).is_empty());
}

#[test]
fn a_freeze_is_listed_once_even_if_the_history_missed_its_start() {
    let mut node = Node::new();
    node.last.at.cluster_ms = 99;
    freeze(&mut node, "a", REMOVED, view("old", 90));
    freeze(&mut node, "a", Frozen, view("missed-end", 0));
    freeze(&mut node, "a", Frozen, view("new", 0));
    freeze(&mut node, "a", Frozen, view("new", 1));
    freeze(&mut node, "a", REMOVED, view("new", 2));
    // The lock table was read before `new` ended.
    let active = [view("restored", 100), view("new", 2)];
    let expected = ["restored 4..", "new 102..104", "old 10..100"];
    for name in ["*", "dep*", "deploy/eu/*", "deploy/web"] {
        assert_eq!(periods(&node, &query("a", name), &active), expected);
    }
    for name in ["dep", "other/*"] {
        assert!(periods(&node, &query("a", name), &active).is_empty());
    }
    assert!(periods(&node, &query("b", "*"), &[]).is_empty());
    let mut recent = query("a", "*");
    recent.filter.since_ms = 101;
    assert_eq!(periods(&node, &recent, &active), expected[..2]);

    node.last.at.cluster_ms += (AGE_DAYS_MAX + 1) * DAY_MS;
    node.cycle("a", "k");
    assert!(periods(&node, &query("a", "*"), &[]).is_empty());
}

#[test]
fn the_date_of_a_start_survives_a_failover_and_a_copy() {
    let mut node = Node::new();
    node.last.at.wall_ms = 1_000;
    freeze(&mut node, "a", Frozen, view("f", 0));
    let original = std::mem::take(&mut node.history);
    node.history.install(original.store.read().image());
    node.last.at.wall_ms = DAY_MS;
    for (change, age_ms) in [(Frozen, 1), (REMOVED, 2)] {
        freeze(&mut node, "a", change, view("f", age_ms));
        let found = node
            .history
            .freezes(&query("a", "*"), &[view("f", age_ms)], node.last.at);
        assert_eq!(found[0].started.wall_ms, 1_000);
    }
}

#[test]
fn the_tenant_with_the_most_freezes_loses_its_oldest() {
    let mut node = Node::new();
    freeze(&mut node, "quiet", REMOVED, view("f", 0));
    let busy = ["a", "b", "c", "d", "e"];
    for tenant in busy {
        for _ in 0..=PERIODS_PER_TENANT_MAX {
            freeze(&mut node, tenant, REMOVED, view("f", 0));
        }
    }
    let count = |tenant| periods(&node, &query(tenant, "*"), &[]).len();
    assert_eq!(count("quiet"), 1);
    assert_eq!(busy.map(count), [PERIODS_MAX / 5; 5]);
}

#[test]
fn a_grant_names_the_caller_that_admitted_it() {
    let mut node = Node::new();
    let ann = Owner::new("ann").unwrap();
    node.change("k", &[Queued(1)]);
    let earlier = node.history.begin(query("a", "k"));
    node.change("k", &[Granted(1, Some(1))]);
    note(
        &mut node,
        "a",
        Admitted(1),
        EventDetails::Admission(ann.clone()),
    );
    node.change("k", &[Released(1)]);
    assert_eq!(node.finish(earlier).entries[0].admitted_by, None);
    let page = node.read(query("a", "k"));
    assert_eq!(page.entries[0].admitted_by, Some(ann));
    assert_eq!(page.entries[0].description.owner, None);
}
