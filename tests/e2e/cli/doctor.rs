//! `evermind doctor` reports each problem, and the command that fixes it.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::command::{Ended, run};
use crate::harness::http::Request;
use crate::harness::process::{evermind, stripped};
use crate::harness::restore::admin;
use crate::harness::scripted_node::Node;
use crate::harness::until;

fn with(mut command: Command, urls: &str, key: &str, arguments: &[&str]) -> Ended {
    command.arg("doctor").args(arguments);
    command.env("EVERMIND_BASE_URL", urls);
    command.env("EVERMIND_API_KEY", key);
    run(command, Duration::from_secs(30))
}

fn doctor(urls: &str, key: &str, arguments: &[&str]) -> Ended {
    with(evermind(), urls, key, arguments)
}

/// Repeats `command` while its output names a slow disk, CPU or link, which other tests can cause.
/// Any other finding is returned at once.
#[track_caller]
pub(super) fn without_slow_parts(command: impl Fn() -> Ended) -> Ended {
    const SLOW: [&str; 3] = [
        "ms for a sync",
        "ms for the CPU",
        "one in twenty heartbeats",
    ];
    until(
        "`doctor` names no slow part",
        Duration::from_mins(2),
        || {
            let ended = command();
            let is_slow = SLOW.iter().any(|text| ended.stdout.contains(text));
            (!is_slow).then_some(ended)
        },
    )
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
    let sound = without_slow_parts(|| doctor(&urls, &key, &[]));
    assert_eq!(sound.status.code(), Some(0), "{sound:?}");
    let findings = without_slow_parts(|| doctor(&urls, &key, &["--json"])).json();
    let findings = findings.as_array().expect("an array");
    for finding in findings {
        // This cluster has no scheduled backups.
        let is_note = finding["check"] == "backups";
        let expected = if is_note { "note" } else { "ok" };
        assert_eq!(finding["severity"], expected, "{findings:?}");
    }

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
        "neither the leader nor all other voters",
        "--url",
    );

    let follower = cluster.followers()[0];
    cluster.kill(follower);
    names(
        &doctor(&urls, &key, &[]),
        1,
        "2 of 3 voting nodes agree",
        &format!("at http://{}", cluster.node(follower).http),
    );
    let mut others = NODES.into_iter().filter(|id| *id != follower);
    cluster.kill(others.next().expect("another"));
    names(
        &doctor(&urls, &key, &[]),
        2,
        "no locks can be granted",
        "evermind cluster recover",
    );
    cluster.kill(others.next().expect("the last"));
    names(
        &doctor(&urls, &key, &[]),
        2,
        "no node is reachable from this machine",
        "start the nodes",
    );
}

#[test]
fn no_command_reports_an_outage_if_only_this_machine_cannot_reach_the_followers() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let leader = cluster.node(cluster.leader()).http;
    let [one, other] = [0, 1].map(|which| cluster.spare_port(which));
    let urls = format!("http://{leader},http://127.0.0.1:{one},http://127.0.0.1:{other}");
    for (words, code) in [
        ("cluster", 0),
        ("cluster wait --timeout 20s", 0),
        ("cluster ok-to-stop --wait 20s", 0),
        ("doctor", 1),
    ] {
        let ended = run(admin(&cluster, words, &urls), Duration::from_secs(30));
        assert_eq!(ended.status.code(), Some(code), "{words}: {ended:?}");
        let text = ended.stdout + &ended.stderr;
        assert!(
            text.contains("this machine cannot reach"),
            "{words}: {text}"
        );
        for misleading in ["no majority", "no locks", "recover", "start the node"] {
            assert!(!text.contains(misleading), "{words}: {text}");
        }
    }
}

/// Runs `doctor` with the context of `evermind init` until its output contains `what`.
#[track_caller]
fn reports(cluster: &TestCluster, what: &str) -> Ended {
    until(what, Duration::from_mins(1), || {
        let ended = run(cluster.operator(&["doctor"]), Duration::from_secs(30));
        ended.stdout.contains(what).then_some(ended)
    })
}

#[test]
fn it_names_the_empty_nodes_and_the_dead_nodes() {
    let cluster = TestCluster::prepare_named(&[]);
    let url = |machine| format!("https://{}", cluster.node(machine).http);
    let start = |machine| format!("start {} (node", cluster.name(machine));
    for machine in NODES {
        cluster.node(machine).start();
    }
    let new = reports(&cluster, "there is no cluster");
    names(&new, 2, "there is no cluster", "evermind cluster bootstrap");
    cluster.bootstrap();
    cluster.await_members_recorded();

    cluster.kill(2);
    cluster.kill(3);
    until("node 1 has no leader", Duration::from_mins(1), || {
        cluster
            .status(1)
            .filter(|status| status["leader"].is_null())
    });
    let lost = "1 of 3 voting nodes can be reached";
    let two_dead = reports(&cluster, lost);
    let recover = format!("cluster recover` on the machine of {}", cluster.name(1));
    for fix in [start(2), url(2), start(3), recover] {
        names(&two_dead, 2, lost, &fix);
    }
    assert!(!two_dead.stdout.contains(&start(1)), "{two_dead:?}");
    let status = run(cluster.operator(&["cluster"]), Duration::from_secs(30));
    status.failed(69, "no majority");
    let running = format!("{} (node", cluster.name(1));
    assert!(!status.stderr.contains(&running), "{status:?}");

    // Without a majority, the node cannot join again.
    std::fs::remove_dir_all(&cluster.node(3).data_dir).unwrap();
    cluster.node(3).start();
    let two_lost = reports(&cluster, "has an empty data directory: mount");
    names(&two_lost, 2, lost, "evermind cluster recover");
    assert!(!two_lost.stdout.contains(&start(3)), "{two_lost:?}");
    let reason = format!("{}: the data directory of {} is", url(3), cluster.name(3));
    assert!(two_lost.stdout.contains(&reason), "{two_lost:?}");
}

#[test]
fn a_replacement_is_reported_only_while_it_runs() {
    let cluster = TestCluster::start_named();
    cluster.kill(3);
    std::fs::remove_dir_all(&cluster.node(3).data_dir).unwrap();
    cluster.node(3).start();
    reports(&cluster, &format!("is replacing {} (node", cluster.name(3)));
    cluster.kill(3);
    reports(&cluster, &format!("start {} (node", cluster.name(3)));
}

#[test]
fn one_empty_disk_is_a_warning_with_the_address_and_the_reason() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let wiped = cluster.followers()[0];
    let node = cluster.node(wiped);
    node.wipe();
    // With the right seeds, the node would join again at once.
    node.start_with("--seeds", &cluster.peer_address(wiped).to_string());
    let ended = until("the node waits", Duration::from_mins(1), || {
        let detail = cluster.client(wiped).try_send(&Request::get("/v1/cluster"));
        let detail = detail.ok()?.json()["detail"].as_str()?.to_owned();
        let ended = doctor(&cluster.urls(), &cluster.api_key, &[]);
        let reason = format!("http://{}: {detail}", node.http);
        let is_reported = ended.stdout.contains(&reason) && ended.stdout.contains("has no data");
        is_reported.then_some(ended)
    });
    names(
        &ended,
        1,
        "2 of 3 voting nodes agree",
        "empty data directory",
    );
    for misleading in ["neither the leader", "majority of the nodes is unreachable"] {
        assert!(!ended.stdout.contains(misleading), "{ended:?}");
    }
}

/// Two versions, an address that cannot be resolved, and a clock that is wrong.
fn odd(path: &str, _: &Value) -> Option<(u16, Value)> {
    let member = |id: u64, http: &str, version: &str| {
        json!({ "id": id, "http": http, "peer": "127.0.0.1:1", "voter": true, "wanted": "voter",
            "state": "unknown",
            "region": "", "version": version, "lag": null, "silenceMs": null })
    };
    let members = [
        member(1, "http://127.0.0.1:1", "0.1.0"),
        member(2, "http://no-such-host.invalid:7600", "0.2.0"),
    ];
    let body = match path {
        "/v1/cluster" => {
            json!({ "id": 1, "role": "leader", "leader": 1, "term": 2, "members": members,
            "appliedIndex": 9, "globalPrefix": "Evermind", "clusterVersion": 1, "joint": false,
            "electionTimeoutMs": 1000, "holdOffMs": 0 })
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
        "0.1.0 on node 1; 0.2.0 on node 2",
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
    let mut limited = stripped(Command::new("sh"));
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

    let without_credential = |arguments: &[&str]| {
        let mut command = evermind();
        command
            .args(["doctor", "--json", "--url", &node.url])
            .args(arguments);
        let findings = run(command, Duration::from_secs(30)).json();
        findings.as_array().unwrap().last().unwrap()["severity"].clone()
    };
    assert_eq!(without_credential(&["--data-dir", dir]), "note");
    assert_eq!(without_credential(&[]), "error");
}
