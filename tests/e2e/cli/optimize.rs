//! `evermind optimize`: a pool of workers takes its advice.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::command::{Ended, run};

struct Pool {
    locks: u64,
    /// Jobs per lock.
    jobs: u64,
    /// The mean job duration, which is exponentially distributed.
    job_ms: f64,
    /// The retry delay before the advice.
    retry_delay_ms: u64,
}

/// The default settings, for two minutes. `EVERMIND_REAL_TIME=1` selects it.
const REAL: Pool = Pool {
    locks: 24,
    jobs: 36,
    job_ms: 2_000.0,
    retry_delay_ms: 500,
};
/// The default settings at 25 times the speed.
const FAST: Pool = Pool {
    locks: 8,
    jobs: 100,
    job_ms: 80.0,
    retry_delay_ms: 20,
};
/// The fraction of the time for which a lock is held.
const LOAD: f64 = 0.6;

/// A seeded exponential distribution, based on `SplitMix64` (Steele et al., 2014).
struct Exponential(u64);

impl Exponential {
    #[allow(clippy::cast_precision_loss, reason = "53 random bits are exact")]
    fn next(&mut self, mean_ms: f64) -> Duration {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let part = ((bits ^ (bits >> 31)) >> 11) as f64 / (1_u64 << 53) as f64;
        Duration::from_secs_f64(-(1.0 - part).ln() * mean_ms / 1e3)
    }
}

/// Runs the same jobs each time. Returns the attempts that they were charged.
fn work(cluster: &TestCluster, pool: &Pool, retry_attempts: u64, retry_delay: u64) -> u64 {
    let charged = AtomicU64::new(0);
    thread::scope(|scope| {
        for lock in 0..pool.locks {
            let charged = &charged;
            scope.spawn(move || {
                let mut random = Exponential(lock);
                let mut next = Instant::now();
                for job in 0..pool.jobs {
                    next += random.next(pool.job_ms / LOAD);
                    let takes = random.next(pool.job_ms);
                    thread::sleep(next.saturating_duration_since(Instant::now()));
                    scope.spawn(move || {
                        let client = cluster.client(NODES[usize::try_from(job % 3).unwrap()]);
                        let key = format!("jobs/{lock}");
                        let answer = client.acquire(&json!({
                            "key": key, "retryAttempts": retry_attempts, "retryDelay": retry_delay, "lease": 60_000,
                        }));
                        let attempts = answer.number("lockAcquisitionAttempts");
                        charged.fetch_add(attempts, Ordering::Relaxed);
                        if answer.status == 200 {
                            thread::sleep(takes);
                            let uuid = answer.json()["config"]["uuid"].as_str().unwrap().to_owned();
                            client.release(&key, &uuid);
                        }
                    });
                }
            });
        }
    });
    charged.into_inner()
}

fn optimize(cluster: &TestCluster, arguments: &[&str]) -> Ended {
    let mut command = cluster.command(&["optimize"]);
    command.args(arguments);
    let ended = run(command, Duration::from_secs(20));
    assert!(ended.status.success(), "{ended:?}");
    ended
}

#[test]
fn slow_a_pool_that_takes_the_advice_is_charged_half() {
    let cluster = Arc::new(TestCluster::start());
    let optimize = |arguments: &[&str]| optimize(&cluster, arguments);
    assert!(
        optimize(&[])
            .stdout
            .starts_with("No advice on retries: 0 requests")
    );

    let pool = std::env::var_os("EVERMIND_REAL_TIME").map_or(FAST, |_| REAL);
    let before = work(&cluster, &pool, 10, pool.retry_delay_ms);
    let advice = optimize(&["--json"]).json();
    let [advice] = &advice["retries"].as_array().expect("an array")[..] else {
        panic!("{advice:?}");
    };
    assert_eq!(advice["isAdvised"], true, "{advice}");
    let waits =
        |prefix| optimize(&["--json", "--prefix", prefix]).json()["retries"][0]["waits"].as_u64();
    assert_eq!(waits("jobs/"), advice["waits"].as_u64());
    assert!((Some(1)..waits("jobs/")).contains(&waits("jobs/3")));
    assert_eq!(waits("mail"), None);
    let better = &advice["advised"];
    let number = |of: &Value, name: &str| of[name].as_u64().expect("a number");
    let after = work(
        &cluster,
        &pool,
        number(better, "retryAttempts"),
        number(better, "retryDelay"),
    );

    let expected = before - (number(advice, "attempts") - number(better, "attempts"));
    println!("{before} attempts; with the advice {after}, of {expected} expected");
    assert!(
        after * 2 <= before,
        "{before} attempts before, {after} after; {advice}"
    );
    assert!(
        after.abs_diff(expected) * 100 <= expected * 15,
        "{expected} attempts expected, {after} charged; {advice}"
    );
}

#[test]
fn slow_a_lock_is_measured_and_replayed_with_other_settings() {
    const HOLDS: u64 = 240;
    const TRIES: u64 = 800;
    /// Too long, however slow the machine is.
    const DAY_MS: u64 = 86_400_000;
    let cluster = TestCluster::start();
    let acquire = |worker: u64, retry_attempts: u64| {
        let client = cluster.client(NODES[usize::try_from(worker % 3).unwrap()]);
        let body = json!({"key": "hot", "lease": DAY_MS, "retryAttempts": retry_attempts});
        let answer = client.acquire(&body).json();
        let uuid = answer["config"]["uuid"].as_str().map(str::to_owned);
        (client, uuid.filter(|_| answer["acquired"] == true))
    };
    let hold = |worker| {
        let (client, uuid) = acquire(worker, 100);
        client.release("hot", &uuid.expect("it waits for up to 50 s"));
    };
    let at_once = |workers: u64, times: u64, act: &(dyn Fn(u64) + Sync)| {
        thread::scope(|scope| {
            for worker in 0..workers {
                scope.spawn(move || (0..times).for_each(|_| act(worker)));
            }
        });
    };
    at_once(4, HOLDS / 4, &hold);
    let (client, uuid) = acquire(0, 10);
    at_once(16, TRIES / 16, &|worker| {
        assert_eq!(acquire(worker, 0).1, None);
    });
    client.release("hot", &uuid.expect("nobody else has it"));

    // Any node answers for all of them.
    for id in NODES {
        cluster.client(id).settle();
    }
    let lock = optimize(&cluster, &["hot", "--json"]).json();
    let values = ["granted", "refusedAtOnce", "lease", "window"].map(|name| lock[name].as_u64());
    assert_eq!(
        values,
        [HOLDS + 1, TRIES, DAY_MS, 5_000].map(Some),
        "{lock}"
    );
    assert_eq!(lock["advice"][0]["setting"], "lease", "{lock}");
    assert!(optimize(&cluster, &[]).stdout.contains("86400000 ms"));
    for (goal, is_shown) in [("latency", true), ("safety", false), ("cost", false)] {
        let shown = optimize(&cluster, &["--goal", goal]).stdout;
        assert_eq!(shown.contains("86400000 ms"), is_shown, "{goal}: {shown}");
        let asked = format!("/v1/optimize?prefix=h&goal={goal}");
        let advice = cluster.client(1).get(&asked).json();
        assert_eq!(
            advice["locks"]["keys"][0]["key"] == "hot",
            is_shown,
            "{goal}: {advice}"
        );
        assert!(
            goal == "cost" || advice["settings"] == json!([]),
            "{advice}"
        );
    }

    let replay = optimize(
        &cluster,
        &["hot", "--what-if", "lease=3000,window=0", "--json"],
    )
    .json();
    let (before, after) = (&replay["before"], &replay["after"]);
    assert_eq!(
        (&before["granted"], &before["refused"]),
        (&json!(HOLDS + 1), &json!(TRIES))
    );
    assert_eq!(after["lease"], 3_000);
    assert!(
        after["refused"].as_u64() > Some(TRIES),
        "nobody waits: {replay}"
    );
}

#[test]
fn slow_advice_survives_a_failover_and_a_restarted_node_is_silent_until_it_has_enough_data() {
    let cluster = TestCluster::start();
    let hold = |node, times| {
        for _ in 0..times {
            cluster.client(node).take("k", "u", 86_400_000);
            cluster.client(node).release("k", "u");
        }
    };
    let known = |node| {
        cluster.client(node).settle();
        let reply = cluster.client(node).get("/v1/stats/keys");
        (
            reply.number("sinceMs"),
            reply.json()["keys"][0]["advice"][0].is_object(),
        )
    };
    let old = cluster.leader();
    hold(old, 200);
    assert!(cluster.terminate(old, Duration::from_secs(15)).is_some());
    let new = cluster.leader();
    cluster.restart(old);
    hold(new, 10);
    let ((short_ms, old_advises), (long_ms, new_advises)) = (known(old), known(new));
    assert!(new_advises && !old_advises);
    assert!(short_ms < long_ms, "{short_ms} ms, {long_ms} ms");
    hold(new, 190);
    assert!(known(old).1);
}

#[test]
fn slow_advised_leases_outlast_the_slowest_failover() {
    const GAP_MS: u64 = 3_000;
    let cluster = TestCluster::start();
    let (leader, followers) = (cluster.leader(), cluster.followers());
    for _ in 0..200 {
        cluster.client(leader).take("k", "u", 86_400_000);
        cluster.client(leader).release("k", "u");
    }
    cluster.pause(followers[0]);
    cluster.kill(leader);
    // The length of the fault.
    thread::sleep(Duration::from_millis(GAP_MS + 500));
    cluster.resume(followers[0]);
    cluster.leader();

    let client = cluster.client(followers[1]);
    client.settle();
    let lock = &client.get("/v1/stats/keys").json()["keys"][0];
    assert!(lock["failover"].as_u64() >= Some(GAP_MS), "{lock}");
    assert!(
        lock["advice"][0]["value"].as_u64() >= Some(2 * GAP_MS),
        "{lock}"
    );
}
