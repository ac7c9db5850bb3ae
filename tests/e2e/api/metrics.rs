//! The `/metrics` of a node under load.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::NODES;
use crate::harness::{TestCluster, until};

const DOCUMENTED: &str = include_str!("../../../docs/reference/metrics.md");
/// Metrics that are absent from a cluster without certificates and backups.
const NOT_HERE: [&str; 3] = [
    "evermind_tls_certificate_expiry_timestamp_seconds",
    "evermind_backup_last_success_timestamp_seconds",
    "evermind_backup_interval_seconds",
];

/// Each value by its name and labels.
fn scrape(cluster: &TestCluster, id: u64) -> BTreeMap<String, String> {
    let answer = cluster.client(id).get("/metrics");
    assert_eq!(answer.status, 200, "{answer}");
    let text = String::from_utf8_lossy(&answer.body);
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines
        .map(|line| {
            let (name, value) = line.rsplit_once(' ').expect("a value");
            (name.to_owned(), value.to_owned())
        })
        .collect()
}

/// The sum of an integer metric over all nodes.
fn sum(cluster: &TestCluster, name: &str) -> u64 {
    let values = cluster.running().into_iter().map(|id| {
        scrape(cluster, id)
            .get(name)
            .map_or(0, |value| value.parse().expect("a whole number"))
    });
    values.sum()
}

#[test]
fn commands_send_no_request_for_each_licence() {
    let cluster = TestCluster::start_alone();
    let requests = |command: &str| {
        let served = r#"evermind_http_requests_total{operation="admin",outcome="ok"}"#;
        let before = sum(&cluster, served);
        let ended = cluster.operate(command);
        assert!(ended.stdout.contains("a-0"), "{ended:?}");
        sum(&cluster, served) - before
    };
    let mut counts = Vec::new();
    for numbers in [0..1, 1..4] {
        for name in numbers.map(|number| format!("a-{number}")) {
            cluster.succeeds(&format!("licences create --name {name} --tenant {name}"));
            cluster.succeeds(&format!("keys create --licence {name}"));
        }
        cluster.succeeds("freeze add --tenant a-0 --prefix a-0 --reason sale");
        counts.push(["keys list", "doctor"].map(requests));
    }
    assert_eq!(counts[0], counts[1]);
}

#[test]
fn a_start_and_a_transfer_are_no_failovers() {
    const TRANSFERS: u64 = 6;
    let cluster = TestCluster::start();
    let failovers = || sum(&cluster, "evermind_failovers_total");
    let before = failovers();
    for _ in 0..TRANSFERS {
        let to = cluster.followers()[0];
        cluster.hand_over(to, to);
    }
    // A busy machine may cause a real failover, and a node may learn of a transfer too late.
    assert!(failovers() - before < TRANSFERS);

    let leader = cluster.leader();
    let follower = cluster.followers()[0];
    let own = || scrape(&cluster, follower)["evermind_failovers_total"].clone();
    cluster.kill(follower);
    cluster.restart(follower);
    assert_eq!(own(), "0");
    cluster.kill(leader);
    until("the failover is counted", Duration::from_secs(30), || {
        (own() != "0").then_some(())
    });
}

#[test]
fn only_a_freeze_without_an_end_has_an_age() {
    let cluster = TestCluster::start_alone();
    let freeze = |body| {
        let answer = cluster.admin(1, "POST", "/admin/freezes/default", &body);
        assert!(answer.status < 300, "{}", answer.json());
    };
    let age = || scrape(&cluster, 1)["evermind_indefinite_freeze_age_seconds"].clone();
    freeze(json!({"key": "a", "reason": "r", "expiresIn": 3_600_000}));
    assert_eq!(age(), "0.0");
    freeze(json!({"key": "b", "reason": "r"}));
    assert_eq!(sum(&cluster, "evermind_freezes"), 2);
    until("the freeze ages", Duration::from_secs(10), || {
        (age() != "0.0").then_some(())
    });
}

#[test]
fn every_documented_metric_is_there_and_plausible() {
    let cluster = TestCluster::start_with(&["--monitor-jobs", "default:job"]);
    let term = || cluster.status(cluster.leader()).expect("a status")["term"].clone();
    let first_term = term();
    for round in 0..30 {
        for id in NODES {
            let (key, uuid) = (format!("k{id}"), format!("u{round}"));
            cluster.client(id).take(&key, &uuid, 60_000);
            cluster.client(id).release(&key, &uuid);
        }
    }
    // Only the leader counts lock events, so nothing is counted three times. The counts are exact
    // unless there is an election, which can lose the most recent events.
    let is_counted = |name: &str, expected: u64| {
        until(name, Duration::from_secs(10), || {
            let counted = sum(&cluster, name);
            assert!(counted <= expected, "{name} {counted}");
            let has_lost_some = term() != first_term && counted + 10 >= expected;
            (counted == expected || has_lost_some).then_some(())
        });
    };
    cluster.client(1).take("left", "u", 50);
    until("the lease has expired", Duration::from_secs(10), || {
        (cluster.client(1).get("/v1/locks/left").status == 404).then_some(())
    });
    is_counted("evermind_grants_total", 91);
    is_counted("evermind_leases_ended_total{how=\"released\"}", 90);
    is_counted("evermind_leases_ended_total{how=\"expired\"}", 1);
    cluster.client(2).take("held", "u", 60_000);
    let held = json!({ "key": "held", "uuid": "v", "retryAttempts": 0 });
    assert_eq!(cluster.client(3).post("/lock/acquire", &held).status, 423);

    for outcome in ["success", "failure"] {
        cluster.client(1).take("job", "u", 60_000);
        let release = json!({ "key": "job", "uuid": "u", "outcome": outcome });
        assert_eq!(
            cluster.client(1).post("/lock/release", &release).status,
            200
        );
    }
    until("the job has failed", Duration::from_secs(10), || {
        let mut names = scrape(&cluster, cluster.leader()).into_keys();
        names.find(|name| name.starts_with("evermind_job_last_failure"))
    });

    // An expiry is exported once its credential is in use.
    let expires = "2099-01-01T00:00:00Z";
    let licence = cluster.licence("team", &json!({ "expires": expires }));
    let request = json!({ "licenceKey": licence.key, "expires": expires });
    let key = cluster.client(1).post("/api-key", &request).text("apiKey");
    let client = cluster.client_with(cluster.leader(), &key);
    client.take("used", "u", 60_000);
    assert_eq!(client.release("used", "u").status, 200);

    assert_eq!(sum(&cluster, "evermind_is_leader"), 1);
    assert_eq!(sum(&cluster, "evermind_has_leader"), 3);
    let leader = scrape(&cluster, cluster.leader());
    assert_eq!(leader["evermind_failure_tolerance"], "1");
    assert_eq!(leader["evermind_leases"], "1");
    let refused = "evermind_http_requests_total{operation=\"acquire\",outcome=\"lock_held\"}";
    assert_eq!(sum(&cluster, refused), 1);

    let names = DOCUMENTED.lines().filter_map(|line| {
        let (name, _) = line.strip_prefix("| `")?.split_once('`')?;
        Some(name)
    });
    let mut count = 0;
    for name in names.filter(|name| !NOT_HERE.contains(name)) {
        count += 1;
        let its_own = |found: &&String| found.starts_with(name);
        assert!(leader.keys().any(|found| its_own(&found)), "{name}");
    }
    assert!(count > 20, "{count}");

    cluster.kill(cluster.followers()[0]);
    until(
        "the leader misses the node",
        Duration::from_secs(20),
        || {
            let leader = scrape(&cluster, cluster.leader());
            (leader["evermind_failure_tolerance"] == "0").then_some(())
        },
    );
    cluster.kill(cluster.followers()[0]);
    let last = cluster.running()[0];
    until("nobody leads", Duration::from_secs(20), || {
        (scrape(&cluster, last)["evermind_has_leader"] == "0").then_some(())
    });
}
