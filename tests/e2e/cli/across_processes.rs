//! Locks that outlive their process: `lock run --adopt`, `--min-hold` and `lock release --after`.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::freezes::start;
use crate::harness::command::Running;
use crate::harness::process::evermind;
use crate::harness::scripted_node::Node;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const NOT_HELD: i32 = 3;
const NOT_ACQUIRED: i32 = 75;
const LOST: i32 = 76;
const REFUSED: i32 = 77;

fn left_ms(cluster: &TestCluster, key: &str) -> u64 {
    let lock = cluster.succeeds(&format!("lock show {key} --json")).json();
    lock["expiresIn"].as_u64().unwrap()
}

#[test]
fn three_stages_share_one_grant_and_never_get_another() {
    let cluster = TestCluster::start_alone();
    let acquire = "lock acquire k --uuid u --lease 10m --json";
    let token = cluster.succeeds(acquire).json()["fencingToken"].to_string();
    let stage = |rest: &str| format!("lock run k --uuid u --adopt --token {token} {rest}");
    cluster
        .operate("lock run k --uuid u --wait 0 -- true")
        .failed(NOT_ACQUIRED, "--adopt");

    cluster.succeeds(&stage("--keep --lease 1h -- true"));
    for (rest, code) in [("--keep -- false", 1), ("--keep -- ./missing", 127)] {
        assert_eq!(cluster.operate(&stage(rest)).status.code(), Some(code));
        assert!(left_ms(&cluster, "k") > 50 * MINUTE_MS, "{rest}");
    }
    let last = stage("--wait 1h -- printenv EVERMIND_FENCING_TOKEN");
    assert_eq!(cluster.succeeds(&last).stdout.trim(), token);

    let is_refused = |line: &str| {
        let ended = cluster.operate(line);
        ended.failed(NOT_HELD, "did not start");
        assert_eq!(ended.stdout, "");
    };
    is_refused("lock run k --uuid u --adopt --quiet -E 0 -- echo ran");
    cluster.succeeds(acquire);
    is_refused(&last);
    cluster.succeeds("lock release k --uuid u");
}

#[test]
fn a_cancelled_adoption_does_not_release_the_lock() {
    let node = Node::new(|_, _| None);
    let mut command = evermind();
    command.args("lock run k --uuid u --adopt --api-key evk --url".split(' '));
    command.args([&node.url, "--", "true"]);
    let running = Running::start(command);
    until("the adoption is sent", SOON, || node.paths().pop());
    running.signal(Signal::SIGTERM);
    assert_eq!(running.end(SOON).status.code(), None);
    assert!(node.paths().iter().all(|path| path != "release"));
}

#[test]
fn a_lock_stays_closed_beyond_its_lease_or_the_caller_is_told() {
    let cluster = TestCluster::start_alone();
    cluster.succeeds("lock run job --min-hold 1h -- true");
    assert!(left_ms(&cluster, "job") > 50 * MINUTE_MS);
    for (key, flags, closed) in [
        ("a", "--lease 1m", "closed for 10h00m"),
        ("b", "--lease 1m --max-hold 150m", "closed for 2h"),
    ] {
        cluster.succeeds(&format!("lock acquire {key} --uuid u {flags}"));
        let ended = cluster.succeeds(&format!("lock release {key} --uuid u --after 10h"));
        assert!(ended.stdout.contains(closed), "{ended:?}");
    }

    let key = cluster.succeeds("keys create").stdout;
    let key = key.trim();
    cluster.succeeds("lock acquire c --uuid u --lease 1m");
    for line in [
        format!("lock release c --uuid u --after 2d --api-key {key}"),
        format!("lock run d --min-hold 2d --api-key {key} -- true"),
    ] {
        cluster.operate(&line).failed(REFUSED, "long_lease");
    }
    assert!(left_ms(&cluster, "d") > 23 * HOUR_MS);
    until("the history has the outcome", SOON, || {
        let history = cluster.succeeds("lock history d --json").stdout;
        history.contains(r#""success""#).then_some(())
    });
    cluster.succeeds("lock release c --uuid u --after 2d");
}

#[test]
fn a_stale_stage_fails_and_leaves_a_later_grant_alone() {
    let cluster = TestCluster::start_alone();
    let acquire = || {
        let grant = cluster.succeeds("lock acquire k --uuid u --lease 1h --json");
        grant.json()["fencingToken"].to_string()
    };
    for flags in ["--adopt", "--adopt --keep"] {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("stage");
        let text = r#"touch "$0.started"; while [ -e "$0" ]; do sleep 0.05; done"#;
        std::fs::write(&script, text).unwrap();
        let stale = acquire();
        let path = script.display();
        let line = format!("lock run k --uuid u --lease 1h {flags} -- sh {path}");
        let job = start(&cluster, &line);
        until("the job runs", SOON, || {
            script.with_extension("started").exists().then_some(())
        });
        let release = format!("lock release k --uuid u --token {stale}");
        cluster.succeeds(&release);
        let later = acquire();
        std::fs::remove_file(&script).unwrap();

        assert_eq!(job.end(SOON).status.code(), Some(LOST), "{flags}");
        cluster.operate(&release).failed(NOT_HELD, "--token");
        cluster.succeeds(&format!("lock release k --uuid u --token {later}"));
    }
}

#[test]
fn a_kept_lock_has_its_full_lease() {
    let cluster = TestCluster::start_alone();
    cluster.succeeds("lock acquire k --uuid u --lease 30h");
    cluster.succeeds("lock run k --uuid u --adopt --keep --lease 7d -- true");
    assert!(left_ms(&cluster, "k") > 167 * HOUR_MS);
    cluster.succeeds("lock run k --uuid u --adopt --keep --lease forever -- true");
    let lock = cluster.succeeds("lock show k --json").json();
    assert_eq!(lock["noExpiry"], true);
}
