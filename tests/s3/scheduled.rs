//! Nodes with a bucket as their backup directory.

use std::time::Duration;

use evermind_harness::cluster::NODES;
use evermind_harness::command::run;
use evermind_harness::http::Request;
use evermind_harness::process::evermind;
use evermind_harness::{TestCluster, until};

use crate::server::S3;
use crate::{STEP_TIMEOUT, at, backup_of, listed, scheduled_url, store, succeeds};

/// Starts a cluster. The nodes have these variables in addition to the S3 server's variables.
fn start(s3: &S3, variables: &[(&str, &str)]) -> TestCluster {
    let flags = [
        "--backup-dir",
        "s3://backups/p",
        "--backup-every",
        "1m",
        "--backup-keep",
        "1",
    ];
    let cluster = TestCluster::prepare_with(&flags);
    for id in NODES {
        let mut command = s3.command("");
        command.envs(variables.iter().copied());
        cluster.node(id).start_as(command);
    }
    cluster.bootstrap();
    cluster
}

#[track_caller]
fn doctor_says(cluster: &TestCluster, text: &str, within: Duration) {
    until(text, within, || {
        let mut doctor = at(cluster, evermind());
        doctor.arg("doctor");
        run(doctor, STEP_TIMEOUT)
            .stdout
            .contains(text)
            .then_some(())
    });
}

fn has_metric(cluster: &TestCluster, id: u64, line: &str) -> bool {
    let metrics = cluster.client(id).send(&Request::get("/metrics"));
    String::from_utf8(metrics.body).unwrap().contains(line)
}

#[test]
fn a_new_leader_knows_the_backup_of_a_dead_one() {
    let s3 = S3::start(true);
    let cluster = start(&s3, &[]);
    doctor_says(
        &cluster,
        "no scheduled backup has been saved yet",
        STEP_TIMEOUT,
    );
    let file = backup_of(&cluster, 0);
    succeeds(store(&s3, &file, &scheduled_url(&file, 1), 1));
    cluster.kill(cluster.leader());
    // Sooner than the first scheduled backup, which would hide a failure.
    doctor_says(&cluster, "the newest backup is", Duration::from_secs(40));
}

#[test]
fn a_server_that_hangs_is_reported_and_stops_no_node() {
    let s3 = S3::start(false);
    let (proxy, _) = s3.stalling_after(1);
    let cluster = start(
        &s3,
        &[("AWS_ENDPOINT_URL", &proxy), ("AWS_TIMEOUT", "500ms")],
    );
    doctor_says(&cluster, "backups fail on node 1", STEP_TIMEOUT);
    assert!(has_metric(&cluster, 1, "\nevermind_backup_failing 1\n"));
    assert!(!has_metric(
        &cluster,
        1,
        "\nevermind_backup_failures_total 0\n"
    ));
    assert!(cluster.log_says(1, "no response within 500ms", STEP_TIMEOUT));
    cluster.client(1).take("k", "holder", 1_000);
}

/// Takes 3 min, because the shortest interval is 1 min.
#[test]
fn nightly_the_leader_uploads_backups_through_an_outage() {
    let mut s3 = S3::start(true);
    let cluster = start(&s3, &[]);
    let saved = |s3: &S3, not: &[String]| {
        until("one new backup", STEP_TIMEOUT, || {
            let urls = listed(s3);
            (urls.len() == 1 && urls != not).then_some(urls)
        })
    };
    let first = saved(&s3, &[]);
    assert!(cluster.log_says(cluster.leader(), "saved a backup", STEP_TIMEOUT));
    s3.kill();
    let leader = cluster.leader();
    assert!(cluster.log_says(leader, "cannot upload", STEP_TIMEOUT));
    assert!(has_metric(
        &cluster,
        leader,
        "\nevermind_backup_failing 1\n"
    ));
    s3.restart();
    assert_eq!(listed(&s3), first);
    let second = saved(&s3, &first);
    succeeds(s3.command(&format!("backup verify {}", second[0])));
    until("the alert ends", STEP_TIMEOUT, || {
        has_metric(&cluster, leader, "\nevermind_backup_failing 0\n").then_some(())
    });
}
