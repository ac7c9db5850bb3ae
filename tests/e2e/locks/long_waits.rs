//! Waits that outlast the server's window, and the node at which they began.

use std::time::Duration;

use serde_json::json;

use crate::harness::command::{Running, run};
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);

#[test]
fn a_wait_that_is_renewed_many_times_keeps_its_position() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    client.take("k", "holder", 60_000);
    // Each operation settles all earlier ones.
    let send = |number: u64| {
        let client = cluster.client(number % 3 + 1);
        let request = client.request("/lock/acquire", &minute_long("k", "patient"));
        let request = request.with("Evermind-Client", "ab".repeat(16));
        let request = request.with("Evermind-Operation", format!("{number}/{number};open"));
        Waiter::send_request(&client, &request)
    };
    let mut patient = send(1);
    until("it waits", SOON, || {
        (client.waiting("k") == Some(1)).then_some(())
    });
    let rival = Waiter::join(&client, "k", "rival", 2);
    for number in 2..=8 {
        let replaced = std::mem::replace(&mut patient, send(number)).answer();
        assert_eq!(replaced.text("code"), "operation_stale", "{replaced}");
    }
    assert_eq!(client.release("k", "holder").status, 200);
    let granted = patient.answer();
    assert_eq!(granted.status, 200, "{granted}");
    assert_eq!(client.release("k", "patient").status, 200);
    assert!(rival.answer().token() > granted.token());
}

#[test]
fn a_command_can_wait_for_several_locks_without_a_time_limit() {
    let cluster = TestCluster::start();
    let lock = |words: &[&str]| cluster.command(&[&["lock"], words].concat());
    cluster.client(1).take("b", "holder", 60_000);
    let waits = ["acquire", "a", "b", "--wait", "forever", "--owner", "bob"];
    let waiting = Running::start(lock(&waits));
    until("bob waits", SOON, || {
        let waiters = run(lock(&["waiters", "a"]), SOON);
        waiters.stdout.contains("a, b").then_some(())
    });
    for (words, code) in [
        (&["show", "a"][..], 3),
        (&["acquire", "a", "--wait", "0"], 75),
    ] {
        let refused = run(lock(words), SOON);
        refused.failed(code, "reserved for");
        assert!(refused.stderr.contains("bob"), "{refused:?}");
    }
    assert_eq!(cluster.client(1).release("b", "holder").status, 200);
    let granted = waiting.end(SOON);
    assert!(granted.status.success(), "{granted:?}");
}

#[test]
fn a_dead_node_is_removed_while_its_client_waits_at_another_node() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let (leader, dead) = (cluster.leader(), cluster.followers()[0]);
    let client = cluster.client(leader);
    client.take("k", "holder", 600_000);
    let mut long = minute_long("k", "patient");
    long["retryDelay"] = json!(5_000);
    let _lost = Waiter::join(&cluster.client(dead), "k", "patient", 1);
    let patient = Waiter::send(&client, &long);
    client.settle();
    cluster.kill(dead);
    cluster.change_member(leader, dead, "leaving");
    cluster.await_removed(leader, dead);
    assert_eq!(client.release("k", "holder").status, 200);
    let granted = patient.answer();
    assert_eq!(granted.status, 200, "{granted}");
    assert!(granted.number("waited") > 0, "{granted}");
}
