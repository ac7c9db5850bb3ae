//! The alerts in `deploy/observe`, in a real Prometheus that scrapes a real cluster.
//!
//! Run by `cargo xtask check prometheus`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use evermind_harness::cluster::NODES;
use evermind_harness::http::{Connection, Request};
use evermind_harness::{TestCluster, until};

const RULES: &str = include_str!("../deploy/observe/alerts.yaml");

/// A running Prometheus, which is killed on drop.
struct Prometheus {
    child: Child,
    address: SocketAddr,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Prometheus {
    fn start(cluster: &TestCluster, dir: &Path) -> Self {
        // `promtool` tests the alerts' `for` durations: see `alerts.test.yaml`. Here they are 2 s.
        let rules = RULES
            .replace("for: 30s", "for: 2s")
            .replace("for: 3m", "for: 2s");
        assert_ne!(rules, RULES);
        fs::write(dir.join("alerts.yaml"), rules).unwrap();
        let nodes: Vec<_> = cluster
            .addresses()
            .iter()
            .map(|a| format!("\"{a}\""))
            .collect();
        let config = format!(
            "global: {{ scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s }}\n\
             rule_files: [alerts.yaml]\n\
             scrape_configs: [{{ job_name: evermind, static_configs: [{{ targets: [{}] }}] }}]\n",
            nodes.join(", ")
        );
        fs::write(dir.join("prometheus.yaml"), config).unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], cluster.spare_port(0)));
        let log = fs::File::create(dir.join("prometheus.log")).unwrap();
        let child = Command::new("prometheus")
            .arg(format!(
                "--config.file={}",
                dir.join("prometheus.yaml").display()
            ))
            .arg(format!(
                "--storage.tsdb.path={}",
                dir.join("data").display()
            ))
            .arg(format!("--web.listen-address={address}"))
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        let child = child.expect("prometheus starts; to install it: apt-get install prometheus");
        Self { child, address }
    }

    fn ask(&self, path: &str) -> Option<Value> {
        let mut connection = Connection::open(self.address).ok()?;
        let answer = connection.call(&Request::get(path), Duration::from_secs(5));
        Some(answer.ok()?.json())
    }

    fn scraped(&self) -> Option<usize> {
        let answer = self.ask("/api/v1/query?query=evermind_leader_changes_total")?;
        Some(answer["data"]["result"].as_array()?.len())
    }

    fn firing(&self) -> Option<Vec<String>> {
        let answer = self.ask("/api/v1/alerts")?;
        let alerts = answer["data"]["alerts"].as_array()?.iter();
        let firing = alerts.filter(|alert| alert["state"] == "firing");
        let name = |alert: &Value| Some(alert["labels"]["alertname"].as_str()?.to_owned());
        firing.map(name).collect()
    }

    #[track_caller]
    fn await_alert(&self, name: &str, fires: bool) {
        until(&format!("{name}: {fires}"), Duration::from_secs(30), || {
            let firing = self.firing()?;
            (firing.iter().any(|other| other == name) == fires).then_some(())
        });
    }
}

#[test]
fn an_outage_and_many_elections_raise_an_alert() {
    let cluster = TestCluster::start();
    let dir = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::start(&cluster, dir.path());
    // Only changes after the first scrape count as an increase.
    until("every node is scraped", Duration::from_secs(30), || {
        (prometheus.scraped()? == NODES.len()).then_some(())
    });

    // 1. The leader changes again and again.
    assert_eq!(prometheus.firing(), Some(Vec::new()));
    for _ in 0..5 {
        let to = cluster.followers()[0];
        cluster.hand_over(to, to);
    }
    prometheus.await_alert("EvermindLeaderChanges", true);

    // 2. Two of three nodes are gone: the third cannot serve.
    for id in &NODES[..2] {
        cluster.kill(*id);
    }
    prometheus.await_alert("EvermindNoLeader", true);
    for id in &NODES[..2] {
        cluster.node(*id).start();
    }
    cluster.await_ready();
    prometheus.await_alert("EvermindNoLeader", false);

    // 3. All nodes are down, so none exports a metric.
    for id in NODES {
        cluster.kill(id);
    }
    prometheus.await_alert("EvermindNoLeader", true);
    for id in NODES {
        cluster.node(id).start();
    }
    cluster.await_ready();
    prometheus.await_alert("EvermindNoLeader", false);
}
