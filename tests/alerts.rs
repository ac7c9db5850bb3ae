//! The alerts in `deploy/observe`, in a real Prometheus that scrapes a real cluster.
//!
//! Run by `just prometheus`. Many cycles on other keys need an optimised server:
//! `EVERMIND_CYCLES=1000000 EVERMIND_BIN=target/release/evermind cargo test --test alerts a_job`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use serde_json::{Value, json};

use evermind_harness::client::Client;
use evermind_harness::cluster::NODES;
use evermind_harness::http::{Connection, Request};
use evermind_harness::{TestCluster, until};

const RULES: &str = include_str!("../deploy/observe/alerts.yaml");
const THRESHOLDS: &str = "
groups:
  - name: thresholds
    rules:
      - record: evermind:job_max_age_seconds
        expr: vector(3600)
        labels: {job: evermind, tenant: default, key: cron/hourly}
      - record: evermind:job_max_age_seconds
        expr: vector(2)
        labels: {job: evermind, tenant: default, key: cron/stopped}
      - record: evermind:job_max_held_seconds
        expr: vector(1)
        labels: {job: evermind, tenant: default, key: cron/stuck}
";
const SOON: Duration = Duration::from_secs(30);
const HOUR_MS: u64 = 3_600_000;
const CLIENTS: usize = 4;
const BATCH: usize = 100;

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
    fn start(cluster: &TestCluster, dir: &Path, thresholds: &str) -> Self {
        // `promtool` tests the alerts' `for` durations: see `alerts.test.yaml`. Here they are 2 s.
        // The rules for jobs look back for only 10 s, so that they notice a lost series in time.
        let rules = RULES
            .replace("for: 30s", "for: 2s")
            .replace("for: 3m", "for: 2s")
            .replace("_seconds[5m]", "_seconds[10s]");
        assert_ne!(rules, RULES);
        fs::write(dir.join("alerts.yaml"), rules).unwrap();
        fs::write(dir.join("thresholds.yaml"), thresholds).unwrap();
        let nodes: Vec<_> = cluster
            .addresses()
            .iter()
            .map(|a| format!("\"{a}\""))
            .collect();
        let config = format!(
            "global: {{ scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s }}\n\
             rule_files: [alerts.yaml, thresholds.yaml]\n\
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

    /// Returns the series that `expression` selects now.
    fn query(&self, expression: &str) -> Option<Vec<Value>> {
        let mut path = "/api/v1/query?query=".to_owned();
        for byte in expression.bytes() {
            write!(path, "%{byte:02X}").unwrap();
        }
        self.ask(&path)?["data"]["result"].as_array().cloned()
    }

    #[track_caller]
    fn await_series(&self, expression: &str, count: usize) {
        until(&format!("{count} of {expression}"), SOON, || {
            (self.query(expression)?.len() == count).then_some(())
        });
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
        until(&format!("{name}: {fires}"), SOON, || {
            let firing = self.firing()?;
            (firing.iter().any(|other| other == name) == fires).then_some(())
        });
    }
}

#[test]
fn an_outage_and_many_elections_raise_an_alert() {
    let cluster = TestCluster::start();
    let dir = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::start(&cluster, dir.path(), "groups: []");
    // Only changes after the first scrape count as an increase.
    prometheus.await_series("evermind_failovers_total", NODES.len());

    // 1. The leader fails again and again.
    assert_eq!(prometheus.firing(), Some(Vec::new()));
    for _ in 0..5 {
        let leader = cluster.leader();
        let followers = cluster.followers();
        cluster.pause(leader);
        cluster.leader_among(&followers);
        cluster.resume(leader);
        cluster.await_ready();
    }
    prometheus.await_alert("EvermindFrequentFailovers", true);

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

fn succeed(client: &Client, key: &str) {
    assert_eq!(client.take(key, "u", HOUR_MS).status, 200);
    let release = json!({"key": key, "uuid": "u", "outcome": "success"});
    assert_eq!(client.post("/lock/release", &release).status, 200);
}

#[test]
fn the_page_of_each_node_is_well_formed() {
    let cluster = TestCluster::start_with(&["--monitor-jobs", "default:cron/"]);
    succeed(&cluster.client(1), "cron/hourly");
    let file = cluster.dir().join("metrics.txt");
    for address in cluster.addresses() {
        let mut connection = Connection::open(address).unwrap();
        let answer = connection.call(&Request::get("/metrics"), SOON).unwrap();
        fs::write(&file, &answer.body).unwrap();
        let page = fs::read_to_string(&file).unwrap();
        let mut families = BTreeSet::new();
        for line in page.lines().filter(|line| line.starts_with("# TYPE ")) {
            assert!(families.insert(line), "twice: {line}");
        }
        assert!(families.len() > 10, "{page}");
        let mut promtool = Command::new("promtool");
        promtool.args(["check", "metrics"]);
        promtool.stdin(fs::File::open(&file).unwrap());
        let checked = promtool.output().unwrap();
        // `promtool` reads the older text format, in which the help of a counter has `_total` too.
        let faults = String::from_utf8_lossy(&checked.stderr);
        let is_harmless = |line: &str| line.ends_with("_total no help text");
        assert!(faults.lines().all(is_harmless), "{faults}");
    }
}

/// Completes at least `cycles` cycles. The keys have no digits, like those of jobs. Each is used
/// twice, and half of them report a success.
fn cycle_others(client: &Client, number: usize, cycles: usize) {
    let mut done = 0;
    for round in 0..cycles {
        let send = |op: &str| {
            let operation = |at: usize| {
                let id = ((round / 2 * BATCH + at) * CLIENTS + number).to_string();
                let name: String = id.bytes().map(|it| char::from(it - b'0' + b'a')).collect();
                let mut body = json!({"key": format!("user/{name}"), "uuid": "u"});
                if op == "acquire" {
                    body["lease"] = json!(HOUR_MS);
                } else if at.is_multiple_of(2) {
                    body["outcome"] = json!("success");
                }
                json!({"op": op, "body": body})
            };
            let batch = (0..BATCH).map(operation).collect();
            client.post("/v1/batch", &batch).json()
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

#[test]
fn a_job_raises_an_alert_only_if_it_stops_or_hangs() {
    let cycles: usize = env::var("EVERMIND_CYCLES").map_or(2_000, |text| text.parse().unwrap());
    let cluster = TestCluster::start_with(&["--monitor-jobs", "default:cron/"]);
    let client = cluster.client(1);
    succeed(&client, "cron/hourly");
    succeed(&client, "cron/stopped");
    assert_eq!(client.take("cron/stuck", "u", HOUR_MS).status, 200);
    let dir = tempfile::tempdir().unwrap();
    let prometheus = Prometheus::start(&cluster, dir.path(), THRESHOLDS);

    // 1. One job stops running, and another keeps its lock.
    prometheus.await_alert("EvermindJobOverdue", true);
    prometheus.await_alert("EvermindJobHeldTooLong", true);
    prometheus.await_series(r#"ALERTS{alertname=~"EvermindJob.*"}"#, 2);
    prometheus.await_series(r#"ALERTS{key!="", alertstate="firing"}"#, 2);
    let calm_since = Instant::now();

    // 2. Other keys are busy, and then each node restarts.
    thread::scope(|scope| {
        for number in 0..CLIENTS {
            let client = cluster.client(1);
            scope.spawn(move || cycle_others(&client, number, cycles.div_ceil(CLIENTS)));
        }
    });
    println!("{cycles} cycles took {:?}", calm_since.elapsed());
    for id in NODES {
        assert!(cluster.terminate(id, SOON).is_some());
        cluster.restart(id);
    }

    // 3. Only a restarted node can export this job. Each node still has the earlier successes.
    succeed(&client, "cron/later");
    let successes = "evermind_job_last_success_timestamp_seconds > 0";
    prometheus.await_series(successes, 3 * NODES.len());
    prometheus.await_series(&format!("count_values by (key) ('time', {successes})"), 3);

    // 4. The two alerts have fired all the time, and no other has been pending.
    let range_ms = calm_since.elapsed().as_millis();
    let states = format!(r#"ALERTS{{alertname=~"EvermindJob.*"}}[{range_ms}ms]"#);
    let mut states = prometheus.query(&states).unwrap();
    states.sort_by_key(|series| series["metric"]["key"].to_string());
    let labels = |series: &Value| json!([series["metric"]["key"], series["metric"]["alertstate"]]);
    assert_eq!(
        states.iter().map(labels).collect::<Value>(),
        json!([["cron/stopped", "firing"], ["cron/stuck", "firing"]])
    );
    assert_eq!(client.release("cron/stuck", "u").status, 200);
    prometheus.await_alert("EvermindJobHeldTooLong", false);
}
