//! DL: named deadlocks, against the log.

use evermind_checker::Check;
use evermind_checker::history::inspection::{Inspection, Route};
use evermind_lock::claim::LockMode;
use evermind_lock::command::{Action, Description, KeyId, OpId, SessionId};
use evermind_lock::session::{SessionCommand, SessionStep};
use serde_json::{Value, json};

use crate::actions::action;
use crate::scenario::{MINUTE_LONG, Scenario};

/// Session 1 holds `a` and waits for `b`. Session 2 holds `b` and waits for `a`. With
/// `is_bypassed`, `b` is a semaphore, and a lease holds the permit that session 1 needs.
fn cycle(is_bypassed: bool) -> Scenario {
    let mut scenario = Scenario::new();
    scenario.enter(None, Action::Expire);
    for number in [1, 2] {
        let step = SessionStep::Open {
            ttl_ms: 10_000,
            description: Description::default(),
            idempotency: None,
        };
        let (caller, id) = (KeyId(1), SessionId([number; 16]));
        let command = Box::new(SessionCommand { caller, id, step });
        scenario.enter(None, Action::Session(command));
    }
    let mut claims = vec![("a", Some(1)), ("b", Some(2))];
    claims.extend(is_bypassed.then_some(("b", None)));
    claims.extend([("b", Some(1)), ("a", Some(2))]);
    for (sequence, (key, session)) in (1..).zip(claims) {
        let uuid = format!("uuid-{sequence}");
        let Action::Acquire(mut acquire) = action(key, &uuid, &MINUTE_LONG, None) else {
            unreachable!("it is an acquire");
        };
        acquire.claim.lease_ms = 5_000;
        acquire.claim.options.session = session.map(|n| SessionId([n; 16]));
        if is_bypassed && key == "b" {
            let (permits, limit) = (1, 2);
            acquire.claim.options.mode = LockMode::Permits { permits, limit };
        }
        let operation = OpId {
            node: 1,
            incarnation: 1,
            sequence,
        };
        scenario.enter(Some(operation), Action::Acquire(acquire));
        scenario.history.unrecorded.insert(key.to_owned());
    }
    scenario
}

fn edges() -> Value {
    let edge = |key: &str, ticket: u64, waiter: &str, token: u64, holder: &str| {
        json!({
            "key": key,
            "waiter": {"ticket": ticket, "waited": 0, "session": waiter},
            "blocker": {"fencingToken": token, "heldFor": 0, "session": holder},
        })
    };
    json!([
        edge("a", 4, "ses_2", 1, "ses_1"),
        edge("b", 3, "ses_1", 2, "ses_2")
    ])
}

/// Adds a read at the end of the log, which names this cycle or none.
fn named(mut scenario: Scenario, cycle: Option<Value>) -> Scenario {
    let deadlocks: Vec<Value> = cycle
        .into_iter()
        .map(|one| json!({ "cycle": one }))
        .collect();
    let last = scenario.next() - 1;
    scenario.history.inspections.push(Inspection {
        route: Route::Deadlocks,
        tenant: "team".to_owned(),
        from: last,
        until: last,
        pages: vec![json!({"deadlocks": deadlocks, "count": deadlocks.len(), "complete": true})],
        ..Inspection::default()
    });
    scenario
}

#[test]
fn a_cycle_that_lasted_throughout_the_read_must_be_named() {
    named(cycle(false), Some(edges())).breaks(&[]);
    let mut silent = named(cycle(false), None);
    silent.breaks(&[Check::Deadlocks]);
    silent.history.inspections[0].from -= 1;
    silent.breaks(&[]);
}

#[test]
fn a_cycle_that_a_lease_will_resolve_is_no_deadlock() {
    named(cycle(true), None).breaks(&[]);
    let mut edges = edges();
    for role in ["waiter", "blocker"] {
        (edges[1][role]["permits"], edges[1][role]["limit"]) = (json!(1), json!(2));
    }
    let verdict = named(cycle(true), Some(edges)).check();
    assert!(verdict.to_string().contains("not deadlocked"), "{verdict}");
}

#[test]
fn a_named_cycle_must_exist_during_the_read_and_within_the_scope() {
    let changes: [fn(&mut Inspection); 4] = [
        |read| (read.from, read.until) = (0, read.until - 1),
        |read| read.scope = "a".to_owned(),
        |read| read.tenant = "other".to_owned(),
        |read| read.pages[0]["deadlocks"][0]["cycle"][0]["blocker"]["fencingToken"] = json!(2),
    ];
    for change in changes {
        let mut scenario = named(cycle(false), Some(edges()));
        change(&mut scenario.history.inspections[0]);
        scenario.breaks(&[Check::Deadlocks]);
    }
}
