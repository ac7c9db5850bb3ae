//! An idle cluster uses little CPU and memory.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::harness::TestCluster;

/// The duration of one measurement. The lowest of [`TRIES`] counts, because a node may still have
/// background work.
const WINDOW: Duration = Duration::from_secs(2);
const TRIES: usize = 3;

/// A leader needs 30 wake-ups: 6 heartbeats with their responses, 4 clock readings, and 7 threads
/// of the storage engine. It was 72 when openraft's tick always ran.
const WAKE_UPS_A_SECOND_MAX: u64 = 50;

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
    let cluster = TestCluster::start();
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
        fewest
            .iter()
            .all(|wake_ups| *wake_ups <= WAKE_UPS_A_SECOND_MAX),
        "wake-ups per second of nodes 1, 2, 3: {fewest:?}, at most {WAKE_UPS_A_SECOND_MAX} are allowed; \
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
