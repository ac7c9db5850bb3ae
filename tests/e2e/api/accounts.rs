//! Changes to licences and API keys apply on every node immediately, two tenants never share a
//! lock, and no key is written to disk or to a log.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::client::Client;
use crate::harness::cluster::NODES;
use crate::harness::history::History;
use crate::harness::http::{Answer, Connection, Request};
use crate::harness::licence::Licence;
use crate::harness::load::under_load;
use crate::harness::{TestCluster, until};

/// Acquires and releases a new lock. Returns the response to the acquire.
fn try_key(client: &Client) -> Answer {
    let name = uuid::Uuid::now_v7().to_string();
    let body = json!({"key": name, "uuid": "u", "lease": 5_000, "retryAttempts": 0});
    let answer = client.acquire(&body);
    if answer.status == 200 {
        client.release(&name, "u");
    }
    answer
}

#[test]
fn slow_creating_and_deleting_a_key_applies_on_every_node_immediately() {
    let cluster = TestCluster::start();
    let licence = cluster.licence("team", &json!({}));
    let history = History::default();
    let ((), report) = under_load(&cluster, 4, &history, |load| {
        load.await_cycles(50);
        for round in 0..6 {
            let maker = round % 3 + 1;
            let key = cluster.make_key(maker, &licence);
            for node in NODES {
                let answer = try_key(&cluster.client_with(node, &key));
                assert_eq!(
                    answer.status, 200,
                    "made at {maker}, used at {node}: {answer}"
                );
            }
            let deleted = cluster.delete_key(maker % 3 + 1, &licence, &key);
            assert_eq!(deleted.status, 204, "{deleted}");
            for node in NODES {
                let client = cluster.client_with(node, &key);
                let answer = try_key(&client);
                assert_eq!(answer.status, 401, "deleted, used at {node}: {answer}");
                assert_eq!(client.get("/v1/locks/k").status, 401, "read at {node}");
            }
        }
    });
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    a_suspended_follower_catches_up_before_it_answers(&cluster, &licence);
}

/// A follower that was suspended has not applied the changes when it reads the first request.
fn a_suspended_follower_catches_up_before_it_answers(cluster: &TestCluster, licence: &Licence) {
    for _ in 0..3 {
        let sleeper = cluster.followers()[0];
        let awake = cluster.leader();
        let old = cluster.make_key(awake, licence);
        assert_eq!(try_key(&cluster.client_with(sleeper, &old)).status, 200);
        // Connect before the suspension, so that the requests are there when the node resumes.
        let mut calls: Vec<_> = (0..3)
            .map(|_| Connection::open(cluster.node(sleeper).http).unwrap())
            .collect();
        cluster.pause(sleeper);
        let new = cluster.make_key(awake, licence);
        assert_eq!(cluster.delete_key(awake, licence, &old).status, 204);
        let acquire = |key: &str| {
            let name = uuid::Uuid::now_v7().to_string();
            Request::json("/lock/acquire", &json!({"key": name, "retryAttempts": 0})).bearer(key)
        };
        let read = Request::get("/v1/locks/free").bearer(&old);
        let requests = [acquire(&new), acquire(&old), read];
        for (call, request) in calls.iter_mut().zip(&requests) {
            call.send(&request.bytes()).unwrap();
        }
        cluster.resume(sleeper);
        let deadline = std::time::Instant::now() + Duration::from_secs(20);
        let answers: Vec<Answer> = calls
            .iter_mut()
            .map(|call| call.receive(deadline).unwrap())
            .collect();
        assert_eq!(answers[0].status, 200, "new: {}", answers[0]);
        assert_eq!(answers[1].status, 401, "deleted: {}", answers[1]);
        assert_eq!(answers[2].status, 401, "deleted, read: {}", answers[2]);
        cluster.await_ready();
    }
}

#[test]
fn a_wait_ends_when_its_key_or_licence_is_revoked() {
    let cluster = TestCluster::start();
    for (ends, status, code) in [
        ("key", 401, "unauthorized"),
        ("licence", 403, "licence_inactive"),
    ] {
        let licence = cluster.licence("team", &json!({"identity": format!("for-{ends}")}));
        let other = cluster.licence("other", &json!({"identity": format!("for-{ends}")}));
        let holder = cluster.client_with(1, &cluster.make_key(1, &other));
        holder.take("k", "holder", 60_000);
        let key = cluster.make_key(2, &licence);
        let waiting = cluster.client_with(3, &key);
        let wait = json!({"key": "k", "uuid": "w", "retryAttempts": 100, "retryDelay": 500});
        let answer = thread::scope(|scope| {
            let call = scope.spawn(|| waiting.acquire(&wait));
            until("it is waiting", Duration::from_secs(10), || {
                (holder.waiting("k") == Some(1)).then_some(())
            });
            let ended = if ends == "key" {
                cluster.delete_key(1, &licence, &key)
            } else {
                let path = format!("/admin/licences/{}", licence.id);
                cluster.admin(1, "DELETE", &path, &Value::Null)
            };
            assert_eq!(ended.status, 204, "{ended}");
            call.join().unwrap()
        });
        assert_eq!((answer.status, &*answer.code()), (status, code), "{answer}");
        assert_eq!(holder.waiting("k"), Some(0));
        // Without its key, a waiter keeps its position for another 3 s, or six retries.
        let kept = if ends == "key" { 6 } else { 0 };
        let attempts = answer.number("lockAcquisitionAttempts") + kept;
        until("the wait is charged", Duration::from_secs(30), || {
            (cluster.used(2, &licence) == attempts).then_some(())
        });
        assert_eq!(try_key(&waiting).status, status);
    }
}

#[test]
fn a_used_up_quota_is_402_on_every_node() {
    let cluster = TestCluster::start();
    let licence = cluster.licence("small", &json!({"limit": 3, "period": "none"}));
    let key = cluster.make_key(1, &licence);
    for node in NODES {
        cluster
            .client_with(node, &key)
            .take(&format!("k-{node}"), "u", 60_000);
    }
    for node in NODES {
        let client = cluster.client_with(node, &key);
        let answer = client.acquire(&json!({"key": "more"}));
        assert_eq!(
            (answer.status, &*answer.code()),
            (402, "quota_exceeded"),
            "{answer}"
        );
        let soft = client.acquire(&json!({"key": "more", "softFail": true}));
        assert_eq!(
            (soft.status, &*soft.code()),
            (200, "quota_exceeded"),
            "{soft}"
        );
        // A held lock can still be extended and released.
        assert_eq!(client.extend(&format!("k-{node}"), "u", 1_000).status, 200);
        assert_eq!(client.release(&format!("k-{node}"), "u").status, 200);
    }
    assert_eq!(cluster.used(3, &licence), 3);
}

#[test]
fn no_key_makes_two_tenants_share_a_lock() {
    let cluster = TestCluster::start();
    let keys: Vec<(&str, Client)> = ["a", "a-b", "b", "Evermind"]
        .map(|tenant| {
            let licence = cluster.licence("team", &json!({ "identity": tenant }));
            (
                tenant,
                cluster.client_with(1, &cluster.make_key(1, &licence)),
            )
        })
        .into();
    let crafted = [
        "c",
        "b:c",
        "a:b:c",
        ":c",
        "::c",
        "c:",
        ":",
        "a",
        "b",
        "Evermind:a:c",
        "Evermind:a:b:c",
        "a-b:c",
        "-b:c",
        "/c",
        "%3Ac",
        "a%3Ac",
        "\u{e9}",
        "e\u{301}",
        "\u{fb01}",
        "fi",
        " c",
        "c ",
        "\u{200b}c",
        "C",
    ];
    for key in crafted {
        for (tenant, client) in &keys {
            let answer = client.take(key, tenant, 60_000);
            assert_eq!(answer.json()["config"]["key"], key, "unchanged");
        }
    }
    // Every tenant holds every lock, so no two of them are the same.
    for (tenant, client) in &keys {
        let held = client.get("/v1/locks?limit=1000").json();
        let held: Vec<&str> = held["locks"]
            .as_array()
            .unwrap()
            .iter()
            .map(|lock| lock["key"].as_str().unwrap())
            .collect();
        let mut expected = crafted.to_vec();
        expected.sort_unstable();
        assert_eq!(held, expected, "{tenant}");
        for (other, _) in keys.iter().filter(|(other, _)| other != tenant) {
            let answer = client.release("c", other);
            assert_eq!((answer.status, &*answer.code()), (409, "not_owner"));
        }
    }
}

#[test]
fn slow_no_key_is_written_to_disk_or_to_a_log() {
    let cluster = TestCluster::start_with(&["--log-level", "debug", "--log-bytes-kept", "4000"]);
    let mut secrets = vec![cluster.api_key.clone(), cluster.admin_token.clone()];
    let licence = cluster.licence("team", &json!({}));
    secrets.push(licence.key.clone());
    let wrong = "evk_wrong-but-secret-all-the-same";
    secrets.push(wrong.to_owned());
    // Each node creates a key that stays and a key that is deleted. Debug logs make a round slow.
    for round in 0..6 {
        let key = cluster.make_key(round % 3 + 1, &licence);
        for node in NODES {
            let client = cluster.client_with(node, &key);
            assert_eq!(try_key(&client).status, 200);
            // The error message must not contain the key.
            client.post("/lock/acquire", &json!({"key": "k", "lease": 0}));
        }
        if round % 2 == 0 {
            cluster.delete_key(1, &licence, &key);
            cluster.delete_key(2, &licence, &format!("{key}x"));
        }
        secrets.push(key);
    }
    cluster.client_with(1, wrong).get("/v1/cluster");
    until("every node has a snapshot", Duration::from_secs(30), || {
        // The log may still be below the threshold.
        try_key(&cluster.client(1));
        NODES
            .iter()
            .all(|id| cluster.node(*id).snapshot("built").is_some())
            .then_some(())
    });
    // Their prefixes may be stored separately.
    let parts = secrets
        .iter()
        .map(|key| key.trim_start_matches("evk_").trim_start_matches("evl_"));
    let secrets = cluster.dir().join("secrets");
    fs::write(&secrets, parts.collect::<Vec<_>>().join("\n")).unwrap();
    for id in NODES {
        // SIGTERM writes a last checkpoint.
        cluster.terminate(id, Duration::from_secs(20)).unwrap();
        let node = cluster.node(id);
        let mut files = files_under(&node.data_dir);
        assert!(files.len() >= 4, "{files:?}");
        files.push(node.log.clone());
        for file in files {
            let found = has_any(&file, &secrets);
            assert!(!found, "{} holds a key in clear", file.display());
        }
    }
    // Check the search itself: this file does contain the key.
    assert!(has_any(&cluster.dir().join("api-key"), &secrets));
}

/// Searches a file for many strings with `grep`. An unoptimised test binary would take minutes.
fn has_any(file: &Path, texts: &Path) -> bool {
    let mut grep = Command::new("grep");
    grep.args(["--quiet", "--text", "--fixed-strings", "--file"]);
    let status = grep.args([texts, file]).status().unwrap();
    assert!(matches!(status.code(), Some(0 | 1)), "grep: {status}");
    status.success()
}

fn files_under(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            files.extend(files_under(&path));
        } else {
            files.push(path);
        }
    }
    files
}
