//! The filters by text and by event.

use evermind_lock::search::Search;

use super::*;

fn filtered(search: &str, events: &[EventKind]) -> Query {
    Query {
        filter: Filter {
            search: Search::new(search).unwrap(),
            events: events.to_vec(),
            ..Filter::default()
        },
        ..query("a", "*")
    }
}

fn keys(node: &Node, query: Query) -> Vec<String> {
    let entries = node.read(query).entries.into_iter();
    entries.map(|entry| entry.key.to_string()).collect()
}

#[test]
fn an_old_problem_is_found_behind_more_than_a_page_of_later_runs() {
    let mut node = Node::new();
    node.owner = Owner::new("Ann").ok();
    node.change("nightly", &[Granted(1, None), Expired(1)]);
    node.change("queue", &[Queued(1), WaitEnded(1, WaitEnd::SessionEnded)]);
    node.owner = None;
    node.cycle("a", "nightly");
    for number in 0..1_100 {
        node.cycle("a", &format!("other/{number}"));
    }
    let problems = [EventKind::Expired, EventKind::WaitEnded];
    assert_eq!(keys(&node, filtered("", &problems)), ["queue", "nightly"]);
    assert_eq!(keys(&node, filtered("", &[EventKind::Queued])), ["queue"]);
    assert_eq!(keys(&node, filtered("ann NIGHT", &[])), ["nightly"]);
    assert!(keys(&node, filtered("ann", &[EventKind::Released])).is_empty());
    assert!(keys(&node, filtered("", &[EventKind::Frozen])).is_empty());
}

#[test]
fn a_reading_ignores_the_events_after_its_start() {
    let mut node = Node::new();
    node.change("k", &[Granted(1, None)]);
    let reading = node.history.begin(filtered("", &[EventKind::Expired]));
    node.change("k", &[Expired(1)]);
    assert!(node.finish(reading).entries.is_empty());
}
