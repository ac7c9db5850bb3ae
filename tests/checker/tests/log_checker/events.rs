//! E: the events of clients that watch locks, against the log.

use evermind_checker::Check;
use evermind_checker::history::Moment;
use evermind_checker::history::watched::{WatchFilter, Watched};
use serde_json::{Value, json};

use crate::scenario::{Scenario, queue_of_three};

/// The complete event stream of [`queue_of_three`].
fn all() -> Vec<Value> {
    let event = |kind: &str, at: &str, ms: u64| json!({ "type": kind, "cursor": format!("c-{at}"), "key": "k", "clusterMs": ms });
    let with = |mut event: Value, fields: &[(&str, u64)]| {
        for (field, value) in fields {
            event[field] = json!(value);
        }
        event
    };
    let (token, ticket) = ("fencingToken", "ticket");
    vec![
        json!({ "type": "progress", "cursor": "c-1" }),
        with(event("granted", "2-1", 101), &[(token, 1)]),
        with(event("queued", "4-1", 105), &[(ticket, 1)]),
        with(event("queued", "5-1", 107), &[(ticket, 2)]),
        with(
            event("released", "6-1", 209),
            &[(token, 1), ("heldMs", 108)],
        ),
        with(
            event("granted", "6-2", 209),
            &[(token, 2), (ticket, 1), ("waitedMs", 104)],
        ),
        with(event("expired", "7-1", 610), &[(token, 2), ("heldMs", 401)]),
        with(
            event("granted", "7-2", 610),
            &[(token, 3), (ticket, 2), ("waitedMs", 503)],
        ),
        with(event("released", "8-1", 611), &[(token, 3), ("heldMs", 1)]),
        json!({ "type": "progress", "cursor": "c-9" }),
    ]
}

fn watched(lines: Vec<Value>) -> Watched {
    let filter = WatchFilter {
        tenant: Some("team".to_owned()),
        ..WatchFilter::default()
    };
    Watched {
        filter,
        lines,
        status: Some(200),
        ..Watched::default()
    }
}

fn scenario(watched: Watched) -> Scenario {
    let mut scenario = queue_of_three();
    scenario.history.watched.push(watched);
    scenario
}

#[test]
fn a_client_that_gets_every_event_once_is_content_wherever_it_begins() {
    scenario(watched(all())).check().assert_clean();
    for behind in 0..all().len() - 1 {
        let rest = all().split_off(behind + 1);
        let after = all()[behind]["cursor"].as_str().map(str::to_owned);
        let resumed = Watched {
            after,
            ..watched(rest.clone())
        };
        scenario(resumed).check().assert_clean();
        scenario(watched(rest)).check().assert_clean();
    }
}

#[test]
fn an_event_is_missing_or_comes_twice_or_is_another() {
    for at in 1..all().len() - 1 {
        let mut without = all();
        without.remove(at);
        scenario(watched(without)).breaks(&[Check::Events]);

        let mut twice = all();
        twice.insert(at, twice[at].clone());
        scenario(watched(twice)).breaks(&[Check::Events]);

        let mut other = all();
        other[at]["clusterMs"] = json!(5);
        scenario(watched(other)).breaks(&[Check::Events]);
    }
    let mut early_mark = all();
    early_mark.swap(8, 9);
    scenario(watched(early_mark)).breaks(&[Check::Events]);
}

#[test]
fn a_client_gets_only_what_it_has_asked_for() {
    let mut grants = watched(all());
    grants.filter.types = vec!["granted".to_owned()];
    scenario(grants.clone()).breaks(&[Check::Events]);
    (grants.lines).retain(|line| line["type"] == "granted" || line["type"] == "progress");
    scenario(grants).check().assert_clean();

    let mut of_another = watched(all());
    of_another.filter.prefix = "l".to_owned();
    scenario(of_another).breaks(&[Check::Events]);
}

#[test]
fn a_stream_may_end_because_its_client_was_too_slow() {
    let mut lines = all();
    lines.truncate(4);
    lines.push(json!({ "type": "lagged" }));
    scenario(watched(lines.clone())).check().assert_clean();
    lines.extend(all().split_off(5));
    scenario(watched(lines)).breaks(&[Check::Events]);
}

#[test]
fn a_snapshot_has_the_locks_as_they_were_when_the_events_begin() {
    // The lock of b, which was granted in entry 6 with 300 ms.
    let begins = |token: u64, left_ms: u64, behind: usize| {
        let mut lines = all().split_off(behind);
        let held =
            json!({ "type": "held", "key": "k", "fencingToken": token, "expiresIn": left_ms });
        lines.insert(0, held);
        Watched {
            snapshot: true,
            ..watched(lines)
        }
    };
    scenario(begins(2, 300, 6)).check().assert_clean();
    for wrong in [
        begins(1, 300, 6),
        begins(2, 299, 6),
        begins(2, 300, 7),
        begins(2, 300, 5),
    ] {
        scenario(wrong).breaks(&[Check::Events]);
    }
    // The stream was requested after the response to the last release.
    let mut stale = begins(2, 300, 6);
    stale.asked = Moment(u64::MAX);
    scenario(stale).breaks(&[Check::Events]);
}
