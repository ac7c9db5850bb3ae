//! LH: listings of the lock history, against the log.

use evermind_checker::Check;
use evermind_checker::history::inspection::Inspection;
use serde_json::{Value, json};

use crate::scenario::{Scenario, queue_of_three};

/// The history of [`queue_of_three`] after entry 7, in which C is granted the lock.
fn records() -> Vec<Value> {
    vec![
        json!({"key": "k", "fencingToken": 3, "ticket": 2, "queuedMs": 107, "grantedMs": 610}),
        json!({
            "key": "k", "fencingToken": 2, "ticket": 1, "queuedMs": 105, "grantedMs": 209,
            "endedMs": 610, "end": "expired",
        }),
        json!({"key": "k", "fencingToken": 1, "grantedMs": 101, "endedMs": 209, "end": "released"}),
    ]
}

fn listed(records: &[Value], complete_ms: u64, change: impl FnOnce(&mut Inspection)) -> Scenario {
    let page = json!({
        "records": records, "eventCursor": "c-7", "clusterMs": 610, "completeSinceMs": complete_ms,
    });
    let mut listing = Inspection {
        tenant: "team".to_owned(),
        from: 6,
        until: 8,
        pages: vec![page],
        ..Inspection::default()
    };
    change(&mut listing);
    let mut scenario = queue_of_three();
    scenario.history.inspections.push(listing);
    scenario
}

#[test]
fn a_record_may_be_missing_only_before_the_stated_time_or_after_the_last_page() {
    listed(&records(), 0, |_| ()).breaks(&[]);
    let newer = &records()[..2];
    listed(newer, 210, |_| ()).breaks(&[]);
    listed(newer, 209, |_| ()).breaks(&[Check::LockHistory]);
    listed(newer, 0, |listing| listing.since_ms = 210).breaks(&[]);
    let cut = |listing: &mut Inspection| listing.pages[0]["cursor"] = json!("more");
    listed(newer, 0, cut).breaks(&[]);
    listed(&records()[1..], 0, cut).breaks(&[Check::LockHistory]);
}

#[test]
fn every_field_and_the_order_must_match_the_log() {
    for (name, wrong) in [
        ("owner", json!("another")),
        ("mode", json!("shared")),
        ("fencingToken", json!(9)),
        ("ticket", json!(2)),
        ("admittedBy", json!("ann")),
        ("queuedMs", json!(106)),
        ("grantedMs", json!(210)),
        ("endedMs", json!(609)),
        ("outcome", json!("success")),
        ("metadata", json!({})),
        ("refused", json!(1)),
        ("releasedMs", json!(300)),
        ("end", json!("released")),
    ] {
        let mut records = records();
        records[1][name] = wrong;
        listed(&records, 0, |_| ()).breaks(&[Check::LockHistory]);
    }
    for order in [[0, 2, 1, 1], [0, 1, 1, 2]] {
        listed(&order.map(|at| records()[at].clone()), 0, |_| ()).breaks(&[Check::LockHistory]);
    }
    let mut swapped = records();
    swapped.swap(1, 2);
    listed(&swapped, 0, |_| ()).breaks(&[Check::LockHistory]);
}

#[test]
fn a_listing_is_current_and_within_the_tenant_and_the_scope() {
    let changes: [fn(&mut Inspection); 4] = [
        |listing| listing.from = 8,
        |listing| listing.tenant = "other".to_owned(),
        |listing| listing.scope = "l".to_owned(),
        |listing| listing.prefix = "l".to_owned(),
    ];
    for change in changes {
        listed(&records(), 0, change).breaks(&[Check::LockHistory]);
    }
}

#[test]
fn a_listed_freeze_concerns_the_request_and_ends_in_the_log() {
    let with = |freeze: Value| {
        listed(&records(), 0, |listing| {
            listing.prefix = "k".to_owned();
            listing.pages[0]["freezes"] = json!([freeze]);
        })
    };
    with(json!({"id": "f", "prefix": "", "startedMs": 1})).breaks(&[]);
    with(json!({"id": "f", "key": "l", "startedMs": 1})).breaks(&[Check::LockHistory]);
    with(json!({"id": "f", "key": "k", "startedMs": 1, "endedMs": 2}))
        .breaks(&[Check::LockHistory]);
}
