//! The outcome that the history has for a job, and the exit code of a release that claims one.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::across_processes::{first_stage, left_ms};
use super::freezes::start;
use crate::harness::command::run;
use crate::harness::process::EVERMIND;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);
const MINUTE_MS: u64 = 60_000;
const NOT_HELD: i32 = 3;
const NOT_ACQUIRED: i32 = 75;
const LOST: i32 = 76;
const REFUSED: i32 = 77;

/// Returns the outcome and the message of the lock's latest record.
fn outcome(cluster: &TestCluster, key: &str) -> Value {
    let history = cluster.succeeds(&format!("lock history {key} --json"));
    let record = &history.json()["records"][0];
    json!([record["outcome"], record["outcomeMessage"]])
}

#[test]
fn the_grant_of_another_tenant_or_cluster_has_not_ended() {
    let cluster = TestCluster::start_alone();
    cluster.succeeds("licences create --name other --tenant other");
    let other = cluster.succeeds("keys create --licence other").stdout;
    let file = first_stage(&cluster, "k --lease 1h");
    let grant = format!("--grant {}", file.display());
    for line in [
        "lock release GRANT",
        "lock extend GRANT --by 1s",
        "lock run GRANT -- true",
    ] {
        let line = line.replace("GRANT", &format!("{grant} --api-key {other}"));
        (cluster.operate(&line)).failed(REFUSED, r#"belongs to the tenant "default""#);
    }
    let release = format!("lock release {grant}");
    assert_eq!(cluster.succeeds(&release).stdout, "released k\n");

    let mut saved: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    saved["clusterId"] = json!("0000abcd");
    std::fs::write(&file, saved.to_string()).unwrap();
    (cluster.operate(&release)).failed(REFUSED, "belongs to the cluster 0000abcd");

    // Release 0.4.0 saved neither field.
    (saved.as_object_mut().unwrap()).retain(|name, _| name != "identity" && name != "clusterId");
    std::fs::write(&file, saved.to_string()).unwrap();
    cluster.succeeds(&release);
}

#[test]
fn a_success_needs_a_grant_that_was_held_until_its_release() {
    let cluster = TestCluster::start_alone();
    let expired = first_stage(&cluster, "expired --lease 1ms");
    cluster.succeeds("lock acquire expired --lease 1h");
    let broken = first_stage(&cluster, "broken --lease 1h");
    cluster.succeeds("lock break broken --yes --reason drill");
    let failed = first_stage(&cluster, "failed --lease 1h");
    cluster.operate(&format!("lock run --grant {} -- false", failed.display()));
    for (file, why) in [
        (&*expired, "its lease has expired"),
        (&*broken, "force-released by "),
        (&*failed, "released with the outcome failure"),
        (&*failed.with_extension("typo"), "does not exist"),
    ] {
        let release = format!("lock release --grant {} --outcome", file.display());
        (cluster.operate(&format!("{release} success"))).failed(NOT_HELD, why);
        cluster.succeeds(&format!("{release} failure"));
    }
    let stage = cluster.operate(&format!("lock run --grant {} -- true", broken.display()));
    stage.failed(NOT_HELD, ": drill");

    let waiter = start(&cluster, "lock acquire expired --uuid w --wait 1h");
    until("the request waits", SOON, || {
        let lock = cluster.succeeds("lock show expired --json").json();
        (lock["waiting"] == 1).then_some(())
    });
    let release = cluster.operate("lock release expired --uuid w --outcome success");
    release.failed(NOT_HELD, "only waiting");
    waiter.end(SOON).failed(NOT_ACQUIRED, "ended the wait");
}

#[test]
fn a_success_can_be_repeated() {
    let cluster = TestCluster::start_alone();
    for (key, first) in [
        ("stage", "lock run GRANT -- true"),
        ("retry", "lock release GRANT --outcome success"),
        ("closed", "lock release GRANT --outcome success --after 1h"),
    ] {
        let file = first_stage(&cluster, &format!("{key} --lease 1h"));
        let grant = format!("--grant {}", file.display());
        cluster.succeeds(&first.replace("GRANT", &grant));
        cluster.succeeds(&format!("lock release {grant} --outcome success"));
        cluster.succeeds(&format!("lock release {grant} --outcome failure"));
        assert_eq!(outcome(&cluster, key), json!(["success", null]), "{key}");
    }
}

#[test]
fn a_failed_stage_fails_its_grant_until_a_retry_succeeds() {
    let cluster = TestCluster::start_alone();
    let file = first_stage(&cluster, "k --lease 1h");
    let stage = format!("lock run --grant {} --keep --", file.display());
    cluster.operate(&format!("{stage} false"));
    assert_eq!(outcome(&cluster, "k"), json!(["failure", "exit code 1"]));
    cluster.succeeds(&format!("{stage} true"));
    assert_eq!(outcome(&cluster, "k"), json!([null, null]));
}

#[test]
fn the_locks_of_a_session_get_the_outcome_of_its_script() {
    let cluster = TestCluster::start_alone();
    for (code, expected) in [
        (7, json!(["failure", "exit code 7"])),
        (0, json!(["success", null])),
    ] {
        let script = format!(r#""$0" lock acquire a; "$0" lock acquire b; exit {code}"#);
        let mut command = cluster.operator(&["session", "run", "--", "sh", "-ec", &script]);
        command.arg(&*EVERMIND);
        assert_eq!(run(command, SOON).status.code(), Some(code));
        for key in ["a", "b"] {
            assert_eq!(outcome(&cluster, key), expected, "{key}");
        }
    }
}

#[test]
fn a_stopped_job_has_failed_and_a_stopped_leader_has_not() {
    let cluster = TestCluster::start_alone();
    for (command, expected) in [
        ("lock run", json!(["failure", "signal SIGTERM"])),
        ("elect", json!([null, null])),
    ] {
        let line = format!("{command} k -- sh -c echo;exec${{IFS}}sleep${{IFS}}600");
        let job = start(&cluster, &line);
        job.line(SOON);
        job.signal(Signal::SIGTERM);
        job.end(SOON);
        assert_eq!(outcome(&cluster, "k"), expected, "{command}");
    }
    cluster.operate("elect k -- false");
    assert_eq!(outcome(&cluster, "k"), json!(["failure", "exit code 1"]));
}

#[test]
fn slow_the_history_names_the_maximum_hold_time() {
    let cluster = TestCluster::start_alone();
    let job = cluster.operate("lock run k --max-hold 6s --grace 2s -- sleep 600");
    job.failed(LOST, "raise --max-hold");
    let expected = json!(["failure", "it has reached its maximum hold time"]);
    assert_eq!(outcome(&cluster, "k"), expected);
}

#[test]
fn a_crash_is_recorded_before_the_minimum_hold_time_has_passed() {
    let cluster = TestCluster::start_alone();
    let job = start(
        &cluster,
        "lock run k --min-hold 1h -- sh -c echo;sleep${IFS}600",
    );
    job.line(SOON);
    job.signal(Signal::SIGKILL);
    job.end(SOON);
    let expected = json!(["failure", "the process that held the lock has died"]);
    until("the history has the failure", SOON, || {
        (outcome(&cluster, "k") == expected).then_some(())
    });
    assert!(left_ms(&cluster, "k") > 50 * MINUTE_MS);
}
