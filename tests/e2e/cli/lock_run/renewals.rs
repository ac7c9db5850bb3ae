//! A healthy job keeps its lock, and a lost lock says why.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::supervision::{healthy, never_extends};
use super::{EXIT_TIMEOUT, LOST};
use crate::harness::command::Running;
use crate::harness::process::evermind;
use crate::harness::scripted_node::{Answers, Node, extended, obliging};
use crate::harness::until;

fn start(nodes: &[Node], line: &str) -> Running {
    let urls: Vec<_> = nodes.iter().map(|node| node.url.as_str()).collect();
    let mut command = evermind();
    command.args(line.split(' '));
    command.env("EVERMIND_BASE_URL", urls.join(","));
    command.env("EVERMIND_API_KEY", "evk");
    Running::start(command)
}

fn renewals(node: &Node) -> Vec<Value> {
    let seen = node.seen.lock().unwrap();
    let extends = seen.iter().filter(|(path, _)| path == "/lock/extend");
    extends.map(|(_, body)| body.clone()).collect()
}

#[test]
fn a_job_starts_with_30_seconds_and_a_plain_acquire_with_10() {
    for (line, field, expected_ms) in [
        ("lock run k -- true", "lease", 30_000),
        ("elect k -- true", "lease", 30_000),
        ("session run -- true", "ttl", 30_000),
        ("lock acquire k", "lease", 10_000),
    ] {
        let nodes = [Node::new(|_, _| {
            Some((403, json!({ "code": "forbidden" })))
        })];
        start(&nodes, line).end(EXIT_TIMEOUT);
        let seen = nodes[0].seen.lock().unwrap();
        let requested_ms = seen.iter().find_map(|(_, body)| body[field].as_u64());
        assert_eq!(requested_ms, Some(expected_ms), "{line}");
    }
}

#[test]
fn a_renewal_passes_two_silent_endpoints_of_five_before_sigterm() {
    static EXTENDS: AtomicU32 = AtomicU32::new(0);
    let answers: Answers = |path, body| match path {
        "/lock/extend" => (EXTENDS.fetch_add(1, Ordering::Relaxed) >= 2).then(|| extended(60_000)),
        _ => obliging(path, body),
    };
    let nodes = [answers; 5].map(Node::new);
    let mut running = start(&nodes, "lock run k --lease 12s --grace 4s -- sleep 600");
    // The second renewal comes after the time at which SIGTERM was first due.
    until("the second renewal", EXIT_TIMEOUT, || {
        assert_eq!(running.exit(Duration::ZERO), None);
        (EXTENDS.load(Ordering::Relaxed) >= 4).then_some(())
    });
    running.signal(Signal::SIGTERM);
    let ended = running.end(EXIT_TIMEOUT);
    assert!(!ended.stderr.contains("lost"), "{ended:?}");
    let sent = nodes.each_ref().map(renewals);
    assert!(
        sent.iter().filter(|it| !it.is_empty()).count() >= 3,
        "{sent:?}"
    );
    for body in sent.iter().flatten() {
        assert_eq!(body["atLeast"], 12_000);
        assert_eq!(body["fencingToken"], 42);
    }
}

#[test]
fn a_lost_lock_names_the_last_response_of_each_endpoint() {
    let throttling = Node::with_headers("retry-after: 600\r\n", |path, body| match path {
        "/lock/extend" => Some((429, json!({}))),
        _ => obliging(path, body),
    });
    let nodes = [throttling, Node::new(never_extends)];
    let ended = start(&nodes, "lock run k --lease 9s -- sleep 600").end(EXIT_TIMEOUT);
    ended.failed(LOST, &format!("{}: HTTP 429", nodes[0].url));
    ended.failed(LOST, &format!("{}: no response", nodes[1].url));
}

#[test]
fn a_lost_lock_names_the_maximum_hold() {
    let node = Node::new(|path, body| match path {
        "/lock/extend" => Some(extended(3_000)),
        _ => obliging(path, body),
    });
    node.run(&["--max-hold", "8s", "--", "sleep", "600"])
        .failed(
            LOST,
            "the lock was lost: it has reached its maximum hold time",
        );
}

#[test]
fn a_lock_that_is_lost_during_a_stop_names_the_stop() {
    let nodes = [Node::new(healthy)];
    let running = start(&nodes, "lock run k --lease 3s -- sh -c echo;sleep${IFS}600");
    running.line(EXIT_TIMEOUT);
    running.signal(Signal::SIGSTOP);
    // The stop outlasts the lease, and also the time after which the watchdog counts as stuck.
    std::thread::sleep(Duration::from_millis(6_500));
    running.signal(Signal::SIGCONT);
    running
        .end(EXIT_TIMEOUT)
        .failed(LOST, "this process was stopped, or the machine slept");
}
