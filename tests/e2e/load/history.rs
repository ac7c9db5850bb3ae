//! Every node keeps the runs of a nightly job, whatever happens to the nodes and the other locks.
//!
//! 1,000,000 cycles need an optimised server:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/release/evermind cargo test --test e2e load::history:: -- --nocapture`.

use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};

use super::masses::sized;
use crate::harness::client::Client;
use crate::harness::cluster::NODES;
use crate::harness::command::run;
use crate::harness::restore::admin;
use crate::harness::{TestCluster, until};

const STEP_TIMEOUT: Duration = Duration::from_mins(1);
const HOUR_MS: u64 = 3_600_000;
const CLIENTS: usize = 4;
const BATCH: usize = 50;

/// Sends an operation until it is decided, so that an election cannot fail the test.
fn decide(client: &Client, operation: &str, body: &Value) -> u16 {
    let once = format!("{operation}-{}", body["uuid"].as_str().unwrap());
    until("the operation is decided", STEP_TIMEOUT, || {
        let status = client
            .post_once(&format!("/lock/{operation}"), &once, body)
            .status;
        (status < 500).then_some(status)
    })
}

fn run_job(client: &Client, night: usize, outcome: &str, after_ms: Option<u64>) {
    let uuid = format!("night-{night}");
    let acquire =
        json!({"key": "nightly", "uuid": uuid, "lease": HOUR_MS, "metadata": {"night": night}});
    assert_eq!(decide(client, "acquire", &acquire), 200);
    let release = json!({"key": "nightly", "uuid": uuid, "after": after_ms, "outcome": outcome, "outcomeMessage": "done"});
    assert_eq!(decide(client, "release", &release), 200);
}

/// Completes at least `cycles` cycles. Half of them have a new key, and the others share 100 keys.
fn cycle_others(client: &Client, number: usize, cycles: usize) {
    let mut done = 0;
    for round in 0..cycles {
        let send = |op: &str| {
            let operation = |at: usize| {
                let key = match at % 2 {
                    0 => format!("order/{number}-{round}-{at}"),
                    _ => format!("shard/{number}-{at}"),
                };
                let mut body = json!({"key": key, "uuid": "u"});
                if op == "acquire" {
                    body["lease"] = json!(HOUR_MS);
                }
                json!({"op": op, "body": body})
            };
            client
                .post("/v1/batch", &(0..BATCH).map(operation).collect())
                .json()
        };
        send("acquire");
        let released = send("release");
        done += (0..BATCH)
            .filter(|at| released[at]["status"] == 200)
            .count();
        if done >= cycles {
            return;
        }
    }
    panic!("only {done} cycles succeeded");
}

/// Returns the parts of some listings that do not depend on the time of the request.
fn listings(cluster: &TestCluster, node: u64) -> [Value; 3] {
    ["key=nightly", "limit=100", "prefix=order/&contains=77-"].map(|query| {
        let page = until("the node lists the history", STEP_TIMEOUT, || {
            let answer = cluster.client(node).get(&format!("/v1/history?{query}"));
            (answer.status != 503).then(|| answer.json())
        });
        json!([
            page["records"],
            page["completeSinceMs"],
            page["completeSince"]
        ])
    })
}

#[test]
fn slow_all_nodes_keep_the_same_history() {
    let log_bytes = sized(20_000, 16 << 20).to_string();
    let cluster =
        TestCluster::start_with(&["--log-bytes-kept", &log_bytes, "--log-entries-kept", "1"]);
    cluster.await_members_recorded();
    for night in 0..30 {
        run_job(&cluster.client(1), night, "success", None);
    }
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            let client = cluster.client(1);
            scope.spawn(move || cycle_others(&client, number, sized(2_000, 1_000_000) / CLIENTS));
        }
    });
    // A snapshot keeps the replacement below from deriving the history from the log.
    for id in NODES {
        until("the node has a snapshot", STEP_TIMEOUT, || {
            let node = cluster.node(id);
            node.snapshot("built")
                .or_else(|| node.snapshot("installed"))
        });
    }
    let expected = until("node 1 has all runs", STEP_TIMEOUT, || {
        Some(listings(&cluster, 1)).filter(|[nightly, ..]| nightly[1] == 1)
    });
    let runs = expected[0][0].as_array().unwrap();
    assert_eq!(runs.len(), 30);
    assert_eq!(
        json!([runs[0]["outcome"], runs[0]["metadata"]]),
        json!(["success", {"night": 29}])
    );
    let file = |id| cluster.node(id).data_dir.join("history");
    let agree = |after: &str| {
        for id in NODES {
            until(
                &format!("node {id} agrees after {after}"),
                STEP_TIMEOUT,
                || (listings(&cluster, id) == expected).then_some(()),
            );
            let bytes = fs::metadata(file(id)).map_or(0, |file| file.len());
            println!("after {after}, node {id} has {bytes} bytes of history");
            assert!(bytes <= 64 << 20);
        }
    };
    agree("the load");

    cluster.kill_all();
    cluster.start_all();
    agree("a crash of all nodes");

    for id in NODES {
        assert!(cluster.terminate(id, STEP_TIMEOUT).is_some());
        cluster.restart(id);
    }
    agree("a rolling restart");

    cluster.kill(2);
    fs::write(file(2), "damaged").unwrap();
    cluster.restart(2);
    agree("damage");
    assert!(cluster.log_says(2, "cannot read all of the history file", STEP_TIMEOUT));

    cluster.node(3).wipe();
    cluster.node(3).start();
    cluster.await_removed(1, 3);
    cluster.await_ready();
    agree("a replacement");
}

#[test]
fn a_check_passes_only_after_a_recent_success() {
    let cluster = TestCluster::start_alone();
    let client = cluster.client(1);
    let url = format!("http://{}", cluster.node(1).http);
    let history = |more: &[&str]| {
        let arguments = [&["lock", "history", "nightly", "--url", &url], more].concat();
        run(cluster.command(&arguments), STEP_TIMEOUT)
    };
    client.take("nightly", "silent", HOUR_MS);
    client.release("nightly", "silent");
    history(&["--check", "25h"]).failed(1, "a Redis client cannot report one");
    run_job(&client, 0, "failure", None);
    history(&["--check", "25h"]).failed(1, "no success is recorded");
    history(&["--check", "25h"]).failed(1, "lists the runs");
    assert!(history(&["--failed"]).stdout.contains("failure"));
    run_job(&client, 1, "success", None);
    assert!(!history(&["--failed"]).stdout.contains("failure"));
    for night in 2..110 {
        run_job(&client, night, "failure", None);
    }
    assert!(history(&["--check", "25h"]).status.success());
    history(&["--check", "1ms"]).failed(1, "the last success was");

    run_job(&client, 110, "success", Some(HOUR_MS));
    let late = json!({"key": "nightly", "uuid": "late", "retryAttempts": 0});
    assert_eq!(decide(&client, "acquire", &late), 423);
    let listed = history(&["--page-size", "1"]).stdout;
    let words = listed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        words.contains(" 1 cooling down - success: done"),
        "{listed}"
    );
}

#[test]
fn a_freeze_and_its_admission_stay_visible_after_a_crash() {
    let cluster = TestCluster::start_alone();
    let client = cluster.client(1);
    let url = format!("http://{}", cluster.node(1).http);
    let output = |command: &[&str]| {
        run(
            cluster.command(&[command, &["--url", &url]].concat()),
            STEP_TIMEOUT,
        )
        .stdout
    };
    let operate = |words: &str| {
        let command = admin(&cluster, &format!("{words} --tenant default"), &url);
        let finished = run(command, STEP_TIMEOUT);
        assert!(finished.status.success(), "{}", finished.stderr);
    };
    operate("freeze add --prefix deploy/ --id sale --reason busy");
    operate("freeze add other --id unrelated --reason broken");
    let acquire = json!({"key": "deploy/web", "uuid": "u", "wait": 60_000});
    thread::scope(|scope| {
        scope.spawn(|| cluster.client(1).post("/lock/acquire", &acquire));
        let ticket = until("the request waits", STEP_TIMEOUT, || {
            client.get("/v1/history").json()["records"][0]["ticket"].as_u64()
        });
        operate(&format!(
            "lock admit deploy/web --ticket {ticket} --freeze sale"
        ));
    });
    operate("freeze remove --id sale");
    cluster.kill(1);
    cluster.restart(1);

    let listed = output(&["lock", "history", "deploy/web"]);
    assert!(
        listed.contains("ADMITTED BY") && listed.contains("ago  sale"),
        "{listed}"
    );
    assert!(!listed.contains("unrelated"), "{listed}");
    assert!(output(&["lock", "history", "other"]).contains("unrelated"));
    assert!(output(&["doctor"]).contains(r#"1 freeze in force; the key "other""#));
}
