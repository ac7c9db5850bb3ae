//! Shared locks, semaphores and multi-key locks survive a failover, a full restart and a new node.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::cluster::NODES;
use crate::harness::command::run;
use crate::harness::process::evermind;
use crate::harness::waiter::Waiter;
use crate::harness::{TestCluster, until};

fn with(key: &str, uuid: &str, terms: &Value) -> Value {
    let mut body = json!({ "key": key, "uuid": uuid, "lease": 600_000, "retryAttempts": 0 });
    let terms = terms.as_object().expect("an object").clone();
    body.as_object_mut().expect("an object").extend(terms);
    body
}

fn waiting(mut body: Value) -> Value {
    body["retryAttempts"] = json!(100);
    body["retryDelay"] = json!(600);
    body
}

/// The number of holders and of waiters of a lock.
fn seen(cluster: &TestCluster, id: u64, key: &str) -> (u64, u64) {
    let lock = cluster.client(id).get(&format!("/v1/locks/{key}"));
    (lock.number("holderCount"), lock.number("waiting"))
}

#[test]
fn slow_shared_holders_survive_node_failures() {
    let cluster = TestCluster::start();
    let (shared, two_of_five) = (
        json!({ "mode": "shared" }),
        json!({ "limit": 5, "permits": 2 }),
    );
    let mut tokens = Vec::new();
    for id in NODES {
        let reader = cluster
            .client(id)
            .acquire(&with("doc", &format!("r{id}"), &shared));
        tokens.push((reader.token(), reader.number("fenceFrom")));
        let user = with("pool", &format!("u{id}"), &two_of_five);
        let user = cluster.client(id).post("/lock/acquire", &user);
        assert_eq!(user.status, if id < 3 { 200 } else { 423 }, "{user}");
    }
    // A store that compares with `fenceFrom` accepts all of them.
    let first = tokens[0].0;
    assert!(
        tokens
            .iter()
            .all(|(token, from)| token >= from && *from == first),
        "{tokens:?}"
    );

    let writer = Waiter::send(&cluster.client(1), &waiting(with("doc", "w", &json!({}))));
    until("the writer waits", Duration::from_secs(10), || {
        (seen(&cluster, 2, "doc") == (3, 1)).then_some(())
    });
    writer.disconnect();
    let both = json!({ "keys": ["right", "left"], "uuid": "b", "lease": 600_000 });
    let both = cluster.client(1).acquire(&both).token();
    // Both keys are held, with the same token.
    let holds_both = |id| {
        let client = cluster.client(id);
        let tokens = ["left", "right"].map(|key| client.get(&format!("/v1/locks/{key}")).token());
        assert_eq!(tokens, [both; 2], "node {id}");
    };

    cluster.kill(cluster.leader());
    for id in cluster.running() {
        assert_eq!(seen(&cluster, id, "doc").0, 3, "node {id}");
        assert_eq!(seen(&cluster, id, "pool").0, 2, "node {id}");
        holds_both(id);
    }
    cluster.kill_all();
    cluster.start_all();
    // It has no log, and installs a snapshot or replays.
    let (leader, other) = (cluster.leader(), cluster.followers()[0]);
    cluster.join(4, leader);
    cluster.await_voters(leader, 4);
    for id in [other, 4] {
        assert_eq!(
            (seen(&cluster, id, "doc").0, seen(&cluster, id, "pool").0),
            (3, 2)
        );
        holds_both(id);
    }

    // The last reader lets the writer in.
    let client = cluster.client(4);
    client.release("right", "b");
    client.take("left", "other", 1_000);
    client.release("doc", "r1");
    client.release("doc", "r2");
    let writer = Waiter::send(
        &cluster.client(other),
        &waiting(with("doc", "w", &json!({}))),
    );
    until("the writer waits", Duration::from_secs(10), || {
        (seen(&cluster, 4, "doc") == (1, 1)).then_some(())
    });
    client.release("doc", "r3");
    assert_eq!(writer.answer().status, 200);
}

#[test]
fn two_requests_for_the_same_locks_in_another_order_never_wait_for_each_other() {
    let cluster = TestCluster::start();
    let key = &cluster.api_key;
    let lock = |words: &[&str]| {
        let mut command = evermind();
        command.args(["lock", "run"]).args(words);
        command.args([
            "--",
            "sh",
            "-c",
            "printf %s \"$EVERMIND_LOCK_KEY\" | tr '\\n' +",
        ]);
        command.env("EVERMIND_BASE_URL", cluster.urls());
        command.env("EVERMIND_API_KEY", key);
        command
    };
    let runs: Vec<_> = (0..8)
        .map(|number| {
            let words = if number % 2 == 0 {
                ["x", "y"]
            } else {
                ["y", "x"]
            };
            let command = lock(&[&words[..], &["--wait", "50s"]].concat());
            std::thread::spawn(move || run(command, Duration::from_mins(1)))
        })
        .collect();
    for run in runs {
        let ended = run.join().expect("it ends");
        assert!(ended.status.success(), "{ended:?}");
        assert!(["x+y", "y+x"].contains(&ended.stdout.trim()), "{ended:?}");
    }
}

#[test]
fn the_command_line_shows_who_shares_a_lock() {
    let cluster = TestCluster::start();
    let lock = |words: &[&str]| {
        let mut command = cluster.command(&["lock"]);
        command.args(words);
        run(command, Duration::from_secs(20))
    };
    for owner in ["ann", "bob"] {
        let taken = lock(&[
            "acquire", "gpu", "--limit", "3", "--lease", "1h", "--owner", owner,
        ]);
        assert!(taken.status.success(), "{taken:?}");
    }
    let refused = lock(&["acquire", "gpu", "--wait", "0"]);
    assert_eq!(refused.status.code(), Some(75), "{refused:?}");
    assert!(refused.stderr.contains("lock show"), "{refused:?}");
    let shown = lock(&["show", "gpu"]).stdout;
    assert!(
        shown.starts_with("gpu: 2 of 3 permits, holders 2, waiting 0\n"),
        "{shown}"
    );
    assert!(shown.contains("ann") && shown.contains("bob"), "{shown}");
    assert!(lock(&["list"]).stdout.contains("2 of 3 permits"));
}
