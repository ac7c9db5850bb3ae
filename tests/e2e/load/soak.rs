//! Memory and disk usage stay bounded under sustained load.
//!
//! `EVERMIND_SOAK_SECONDS` sets the duration (default: 20 s). The full limits apply from 1200 s on.
//! `EVERMIND_FULL_SIZE`, which the nightly run sets, makes that the default:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/release/evermind cargo nextest run --test e2e --no-capture soak`

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::client::Client;
use crate::harness::http::{Answer, Connection};
use crate::harness::load::StopAtEnd;

const CLIENTS: u64 = 16;
const SECONDS_DEFAULT: u64 = 20;
/// The duration for which the full limits apply.
const SECONDS_FULL: u64 = 1200;
/// The allowed growth of RSS over the second half of a full run, in percent.
const GROWTH_PERCENT_MAX: u64 = 5;
/// The allowed growth in a short run, in which caches still fill. It detects only per-request
/// leaks.
const GROWTH_PERCENT_MAX_SHORT: u64 = 60;
/// The data of one node: 64 MiB of log before a snapshot, more log while the snapshot is written,
/// preallocated segments, and the checkpoint.
const DISK_MIB_MAX: u64 = 256;

#[derive(Debug, Clone, Copy)]
struct Sample {
    rss_kib: u64,
    disk_kib: u64,
}

#[derive(Debug, Default)]
struct Counters {
    stop: AtomicBool,
    cycles: AtomicU64,
    failures: AtomicU64,
    /// The highest token so far.
    highest: AtomicU64,
}

#[test]
fn slow_full_load_costs_bounded_memory_and_disk() {
    let default = std::env::var_os("EVERMIND_FULL_SIZE").map_or(SECONDS_DEFAULT, |_| SECONDS_FULL);
    let seconds = std::env::var("EVERMIND_SOAK_SECONDS")
        .map_or(default, |text| text.parse().expect("a number of seconds"));
    let cluster = TestCluster::start();
    let counters = Counters::default();
    let mut samples: Vec<[Sample; 3]> = Vec::new();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let (cluster, counters) = (&cluster, &counters);
            scope.spawn(move || work(&cluster.client(client % 3 + 1), client, counters));
        }
        let _stop = StopAtEnd(&counters.stop);
        let end = Instant::now() + Duration::from_secs(seconds);
        while Instant::now() < end {
            // This sleep paces the samples. It does not wait for a condition.
            thread::sleep(Duration::from_secs(1));
            samples.push([1, 2, 3].map(|id| sample(&cluster, id)));
        }
    });

    let cycles = counters.cycles.load(Ordering::Relaxed);
    println!(
        "{seconds} s, {CLIENTS} clients: {cycles} cycles, {}/s",
        cycles / seconds
    );
    assert_eq!(
        counters.failures.load(Ordering::Relaxed),
        0,
        "operations failed"
    );
    let bound = if seconds >= SECONDS_FULL {
        GROWTH_PERCENT_MAX
    } else {
        GROWTH_PERCENT_MAX_SHORT
    };
    for node in 0..3 {
        // The mean of a tenth of the run, because a single sample may fall into a snapshot.
        let tenth = (samples.len() / 10).max(1);
        let half = samples.len() / 2;
        let middle = mean_rss(&samples[half..half + tenth], node);
        let last = mean_rss(&samples[samples.len() - tenth..], node);
        let disk = samples
            .iter()
            .map(|s| s[node].disk_kib)
            .max()
            .expect("samples")
            / 1024;
        let growth = last.saturating_sub(middle) * 100 / middle;
        println!(
            "node {}: RSS {} MiB at half, {} MiB at the end (+{growth}%), disk at most {disk} MiB",
            node + 1,
            middle / 1024,
            last / 1024,
        );
        assert!(growth < bound, "RSS of node {} grew by {growth}%", node + 1);
        assert!(
            disk < DISK_MIB_MAX,
            "node {} took {disk} MiB of disk",
            node + 1
        );
    }
}

/// Acquires and releases in a closed loop on one connection. Each token has to be higher than all
/// that any client has received before the request.
fn work(client: &Client, number: u64, counters: &Counters) {
    let mut connection = Connection::open(client.address).expect("the node listens");
    let mut round = 0_u64;
    while !counters.stop.load(Ordering::Relaxed) {
        round += 1;
        let (key, uuid) = (
            format!("soak-{number}-{}", round % 1000),
            format!("{number}-{round}"),
        );
        let before = counters.highest.load(Ordering::SeqCst);
        let acquire = json!({"key": key, "uuid": uuid, "lease": 30_000, "retryAttempts": 0});
        let release = json!({"key": key, "uuid": uuid});
        let mut call = |path: &str, body| -> Option<Answer> {
            let request = client.request(path, body);
            let answer = connection.call(&request, Duration::from_secs(30)).ok()?;
            (answer.status == 200).then_some(answer)
        };
        let token = call("/lock/acquire", &acquire).map(|answer| answer.token());
        let released = call("/lock/release", &release);
        if let (Some(token), Some(_)) = (token, released) {
            assert!(token > before, "a token decreased: {token} after {before}");
            counters.highest.fetch_max(token, Ordering::SeqCst);
            counters.cycles.fetch_add(1, Ordering::Relaxed);
        } else {
            counters.failures.fetch_add(1, Ordering::Relaxed);
            return;
        }
    }
}

fn sample(cluster: &TestCluster, id: u64) -> Sample {
    let node = cluster.node(id);
    Sample {
        rss_kib: node.rss_kib(),
        disk_kib: disk_bytes(&node.data_dir) / 1024,
    }
}

/// The disk space of a directory. A file that is deleted meanwhile counts as empty.
fn disk_bytes(directory: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt as _;
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => disk_bytes(&entry.path()),
            Ok(metadata) => metadata.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}

fn mean_rss(samples: &[[Sample; 3]], node: usize) -> u64 {
    samples
        .iter()
        .map(|sample| sample[node].rss_kib)
        .sum::<u64>()
        / samples.len() as u64
}
