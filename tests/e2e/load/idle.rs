//! An idle cluster uses little CPU and memory.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;

/// The duration of one measurement. The lowest of [`TRIES`] counts, because a node may still have
/// background work.
const WINDOW: Duration = Duration::from_secs(2);
const TRIES: usize = 3;

/// A leader needs 30 wake-ups: 6 heartbeats with their responses, 4 clock readings, and 7 threads
/// of the storage engine. It was 72 when openraft's tick always ran.
const WAKE_UPS_A_SECOND_MAX: u64 = 50;

/// With several workers, tokio also wakes a second worker for each event, to steal work. A leader
/// needs about 70 wake-ups, with 4 workers and with 32.
const WAKE_UPS_WITH_WORK_STEALING_MAX: u64 = 3 * WAKE_UPS_A_SECOND_MAX;

/// The number of times that a process's threads have gone to sleep.
fn sleeps(pid: u32) -> u64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    threads
        .filter_map(|thread| fs::read_to_string(thread.unwrap().path().join("status")).ok())
        .filter_map(|status| {
            let line = status
                .lines()
                .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
            line.trim().parse::<u64>().ok()
        })
        .sum()
}

#[test]
fn an_idle_cluster_sleeps() {
    assert_sleeps("1", WAKE_UPS_A_SECOND_MAX);
}

#[test]
fn an_idle_cluster_with_four_workers_sleeps() {
    assert_sleeps("4", WAKE_UPS_WITH_WORK_STEALING_MAX);
}

fn assert_sleeps(workers: &str, wake_ups_max: u64) {
    let cluster = TestCluster::prepare();
    for id in NODES {
        cluster.node(id).start_with("--worker-threads", workers);
    }
    cluster.bootstrap();
    cluster.await_members_recorded();
    let mut fewest = [u64::MAX; 3];
    for _ in 0..TRIES {
        let pids = [1, 2, 3].map(|id| cluster.node(id).pid());
        let before = pids.map(sleeps);
        // The measurement itself: the cluster is idle during this time.
        thread::sleep(WINDOW);
        for (fewest, (pid, before)) in fewest.iter_mut().zip(pids.into_iter().zip(before)) {
            *fewest = (*fewest).min((sleeps(pid) - before) / WINDOW.as_secs());
        }
    }
    assert!(
        fewest.iter().all(|wake_ups| *wake_ups <= wake_ups_max),
        "wake-ups per second of nodes 1, 2, 3: {fewest:?}, at most {wake_ups_max} are allowed; \
         `strace -f -p PID` shows their causes"
    );
}

/// It needs 30 MB. A feature flag of the storage engine once added 22 MB of histograms.
#[test]
fn an_empty_node_takes_little_memory() {
    let cluster = TestCluster::start();
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.node(1).pid())).unwrap();
    let mut words = status
        .split_whitespace()
        .skip_while(|word| *word != "RssAnon:");
    let kib: u64 = words.nth(1).unwrap().parse().unwrap();
    assert!(kib < 45_000, "{kib} KiB");
}
