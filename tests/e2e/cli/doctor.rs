//! `evermind doctor` reports each problem, and the command that fixes it.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::scripted_node::Node;
use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::command::{Ended, run};
use crate::harness::process::evermind;

fn with(mut command: Command, urls: &str, key: &str, arguments: &[&str]) -> Ended {
    command.arg("doctor").args(arguments);
    command.env("EVERMIND_BASE_URL", urls);
    command.env("EVERMIND_API_KEY", key);
    run(command, Duration::from_secs(30))
}

fn doctor(urls: &str, key: &str, arguments: &[&str]) -> Ended {
    with(evermind(), urls, key, arguments)
}

/// Asserts that `doctor` exited with `code`, and that one finding contains both texts.
#[track_caller]
fn names(ended: &Ended, code: i32, wrong: &str, fix: &str) {
    assert_eq!(ended.status.code(), Some(code), "{ended:?}");
    let (_, finding) = ended
        .stdout
        .split_once(wrong)
        .unwrap_or_else(|| panic!("{wrong}: {ended:?}"));
    let mut lines = finding.lines().skip(1);
    assert!(
        lines.next().is_some_and(|line| line.contains(fix)),
        "{fix}: {ended:?}"
    );
}

#[test]
fn it_finds_what_is_wrong_with_a_cluster() {
    let cluster = TestCluster::start();
    let (urls, key) = (cluster.urls(), cluster.api_key.clone());
    let sound = doctor(&urls, &key, &[]);
    assert_eq!(sound.status.code(), Some(0), "{sound:?}");
    let findings = doctor(&urls, &key, &["--json"]).json();
    let findings = findings.as_array().expect("an array");
    assert!(
        findings.iter().all(|finding| finding["severity"] == "ok"),
        "{findings:?}"
    );

    names(
        &doctor(&urls, "nobody-has-this-key", &[]),
        2,
        "API key",
        "evermind keys create",
    );
    let one = format!("http://{}", cluster.node(cluster.followers()[0]).http);
    names(
        &doctor(&one, &key, &[]),
        1,
        "not all voters were queried",
        "--url",
    );

    let follower = cluster.followers()[0];
    cluster.kill(follower);
    names(
        &doctor(&urls, &key, &[]),
        1,
        "2 of 3 voting nodes agree",
        &format!("start node {follower}"),
    );
    let mut others = NODES.into_iter().filter(|id| *id != follower);
    cluster.kill(others.next().expect("another"));
    names(
        &doctor(&urls, &key, &[]),
        2,
        "no locks can be granted",
        "start node",
    );
    cluster.kill(others.next().expect("the last"));
    names(
        &doctor(&urls, &key, &[]),
        2,
        "no node is reachable from this machine",
        "start the nodes",
    );
}

/// Two versions, an address that cannot be resolved, and a clock that is wrong.
fn odd(path: &str, _: &Value) -> Option<(u16, Value)> {
    let member = |id: u64, http: &str, version: &str| {
        json!({ "id": id, "http": http, "peer": "127.0.0.1:1", "voter": true, "wanted": "voter",
            "region": "", "version": version, "lag": null, "silenceMs": null })
    };
    let members = [
        member(1, "http://127.0.0.1:1", "0.1.0"),
        member(2, "http://no-such-host.invalid:7600", "0.2.0"),
    ];
    let body = match path {
        "/v1/cluster" => {
            json!({ "id": 1, "role": "leader", "leader": 1, "term": 2, "members": members,
            "appliedIndex": 9, "globalPrefix": "Evermind", "level": 1, "joint": false,
            "timing": "lan", "holdOffMs": 0 })
        }
        "/livez" | "/readyz" => json!({ "alive": true }),
        _ => return None,
    };
    Some((200, body))
}

#[test]
fn it_finds_nodes_that_do_not_fit_together() {
    let node = Node::new(odd);
    let ended = doctor(&node.url, "k", &[]);
    names(
        &ended,
        2,
        "0.1.0 (node 1); 0.2.0 (node 2)",
        "evermind cluster upgrade",
    );
    names(
        &ended,
        2,
        "cannot resolve no-such-host.invalid:7600",
        "/etc/hosts",
    );
    names(
        &ended,
        2,
        "and this machine differ by",
        "timedatectl set-ntp true",
    );
}

#[test]
fn it_finds_what_is_wrong_with_a_machine() {
    let node = Node::new(odd);
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().to_str().expect("UTF-8");
    let mut limited = Command::new("sh");
    let program = evermind();
    let program = program.get_program().to_str().expect("UTF-8");
    limited.args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\"", program]);
    let ended = with(limited, &node.url, "k", &["--data-dir", dir]);
    names(&ended, 2, "is not initialised", "findmnt");
    let mistyped = doctor(&node.url, "k", &["--data-dir", "/no/such/place"]);
    names(
        &mistyped,
        2,
        "/no/such/place is not a directory",
        "--data-dir",
    );
    names(&ended, 2, "the open file limit is 256", "ulimit -n");
}
