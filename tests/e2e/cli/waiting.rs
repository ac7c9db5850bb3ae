//! Commands that wait, against a scripted node.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::sync::mpsc::channel;
use std::time::Duration;

use serde_json::json;

use crate::harness::command::run;
use crate::harness::process::evermind;
use crate::harness::scripted_node::Node;

const SOON: Duration = Duration::from_secs(30);

/// Starts all commands, and asserts that each prints a line with `expected` on stderr.
fn all_say(url: &str, commands: &[&str], expected: &'static str) {
    let start = |line: &&str| {
        let mut command = evermind();
        command.args(line.split(' ')).stderr(Stdio::piped());
        command.env("EVERMIND_BASE_URL", url);
        command.env("EVERMIND_API_KEY", "evk");
        command.env("EVERMIND_ADMIN_TOKEN", "0123456789abcdef".repeat(2));
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
        let (sender, found) = channel();
        std::thread::spawn(move || sender.send(lines.any(|line| line.unwrap().contains(expected))));
        (child, found)
    };
    let started: Vec<_> = commands.iter().map(start).collect();
    let mut silent = Vec::new();
    for (line, (mut child, found)) in commands.iter().zip(started) {
        if found.recv_timeout(SOON) != Ok(true) {
            silent.push(line);
        }
        child.kill().unwrap();
        child.wait().unwrap();
    }
    assert!(silent.is_empty(), "{silent:?} did not print {expected:?}");
}

#[test]
fn a_waiting_command_names_the_holder_and_its_position() {
    let node = Node::new(|path, _| {
        let waiter = |owner| json!({ "ticket": 1, "waited": 1, "fifo": false, "connected": true, "owner": owner });
        let body = match path {
            "/v1/locks?key=one" => json!({ "key": "one", "fencingToken": 4, "expiresIn": 9_000,
                "waiting": 1, "fifo": false }),
            "/v1/waiters?key=one" => json!({ "waiters": [waiter("cy")], "cursor": null }),
            "/v1/locks?key=k" => json!({ "key": "k", "fencingToken": 4, "expiresIn": 9_000,
                "waiting": 2, "fifo": false, "owner": "ann" }),
            "/v1/waiters?key=k" => {
                json!({ "waiters": [waiter("bob"), waiter("cy")], "cursor": null })
            }
            "/readyz" => json!({}),
            _ => return None,
        };
        Some((200, body))
    });
    let commands = [
        "lock acquire k --owner cy --wait forever",
        "lock run k --owner cy --wait forever -- true",
        "elect k --value cy -- true",
    ];
    let expected =
        "waiting for k: it is held by ann, with fencing token 4; position 2 in the queue";
    all_say(&node.url, &commands, expected);
    let alone = ["elect one --value cy -- true"];
    all_say(&node.url, &alone, "position 1 in the queue");
}

#[test]
fn a_waiting_command_names_the_freeze() {
    let node = Node::new(|path, _| {
        let freeze =
            json!({ "id": "f", "prefix": "", "owner": "ann", "reason": "sale", "frozenFor": 1 });
        let free = json!({ "code": "lock_not_found", "message": "free", "freeze": freeze });
        match path {
            "/v1/locks?key=k" => Some((404, free)),
            "/readyz" => Some((200, json!({}))),
            _ => None,
        }
    });
    let commands = ["lock run k --wait 1h -- true", "elect k --value cy -- true"];
    let expected = "waiting for k: every key is frozen by ann (sale)";
    all_say(&node.url, &commands, expected);
}

#[test]
fn a_rate_limited_command_names_the_limit() {
    let node = Node::with_headers("retry-after: 600\r\n", |path, _| match path {
        "/lock/acquire" => Some((
            429,
            json!({ "code": "rate_limited", "message": "too fast" }),
        )),
        _ => Some((404, json!({ "code": "lock_not_found" }))),
    });
    all_say(&node.url, &["lock run k --wait 1h -- true"], "too fast");
}

#[test]
fn a_lasting_command_outlives_a_failed_call() {
    // A node's internal error fails a call at once, as an outage does after 30 s.
    let node = Node::new(|path, _| match path {
        "/readyz" => Some((200, json!({}))),
        _ => Some((500, json!({ "code": "internal", "message": "fault" }))),
    });
    let commands = [
        "lock acquire k --wait forever",
        "lock run k --wait forever -- true",
        "audit --follow",
    ];
    all_say(&node.url, &commands, "retrying: fault");
}

#[test]
fn a_watcher_reports_an_outage() {
    let node = Node::new(|_, _| Some((503, json!({ "code": "no_leader", "message": "none" }))));
    let commands = ["lock watch k", "elect k --observe"];
    all_say(&node.url, &commands, "retrying: none");
}

#[test]
fn a_key_is_sent_in_the_query_where_no_proxy_decodes_it() {
    let node = Node::new(|path, _| {
        let key = path.split_once("?key=").map_or("none", |(_, key)| key);
        Some((403, json!({ "code": "forbidden", "message": key })))
    });
    for line in [
        "waiters a/b",
        "break a/b --token 1 --reason hung",
        "evict a/b --ticket 1",
        "limit a/b 8",
    ] {
        let mut command = evermind();
        command.arg("lock").args(line.split(' '));
        command.args(["--api-key", "evk", "--url", &node.url]);
        run(command, SOON).failed(77, "a%2Fb");
    }
}
