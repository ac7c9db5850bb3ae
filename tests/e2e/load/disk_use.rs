//! The data directory stays within the bound in `docs/reference/limits.md`, while a tenant keeps
//! changing the largest records and writing the largest entries.
//!
//! Ten minutes at full size need an optimised server:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/release/evermind cargo test --test e2e disk_use:: -- --nocapture`.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::masses::sized;
use crate::harness::TestCluster;
use crate::harness::client::Client;
use crate::harness::command::run;

const HOUR_MS: u64 = 3_600_000;

pub(super) fn bytes_in(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|entry| bytes_in(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

#[track_caller]
fn send(client: &Client, op: &str, status: u16, bodies: impl Iterator<Item = Value>) {
    let operations: Vec<_> = bodies.map(|body| json!({"op": op, "body": body})).collect();
    for batch in operations.chunks(16) {
        let answer = client.post("/v1/batch", &json!(batch));
        assert!(
            (0..batch.len()).all(|at| answer.json()[at]["status"] == status),
            "{answer}"
        );
    }
}

#[test]
fn slow_the_largest_records_do_not_fill_the_disk() {
    let locks = sized(2, 16);
    let readers = sized(1_024, 2_048);
    let cluster = TestCluster::start_alone();
    let client = cluster.client(1);
    let key_bytes = sized(8, 500);
    let key = |lock: usize| format!("{lock:k>key_bytes$}");
    let uuid = |holder: usize| format!("{holder:u>128}");
    let metadata = json!({"note": "m".repeat(900)});
    let reader = |lock, holder| json!({"key": key(lock), "uuid": uuid(holder), "mode": "shared", "lease": HOUR_MS, "metadata": metadata});
    for lock in 0..locks {
        send(
            &client,
            "acquire",
            200,
            (0..readers).map(|n| reader(lock, n)),
        );
    }
    for n in 0..sized(8, 2_048) {
        let session = client.post(
            "/v1/sessions",
            &json!({"ttl": 600_000, "metadata": metadata}),
        );
        let permit =
            json!({"key": "pool", "limit": 2_048, "session": session.text("id"), "uuid": uuid(n)});
        assert_eq!(client.acquire(&permit).status, 200);
    }

    let dir = &cluster.node(1).data_dir;
    let began = Instant::now();
    let mut peak = 0;
    let mut table_peak = 0;
    let mut blobs_peak = 0;
    for round in (0..1_000_000).take_while(|_| began.elapsed().as_secs() < sized(10, 600)) {
        // Every lock changes at scattered places, and has a queue of writers.
        let scattered = (0..8 * locks).map(|n| json!({"key": key(n % locks), "uuid": uuid((round + 131 * n) % readers), "extendBy": 1}));
        send(&client, "extend", 200, scattered);
        let waiters = (0..locks).map(|lock| json!({"key": key(lock), "uuid": uuid(readers + round), "retryAttempts": 1, "retryDelay": 5_000, "metadata": metadata}));
        send(&client, "acquire", 202, waiters);
        let keys: Vec<_> = (0..8).map(|n| key(locks + 8 * round + n)).collect();
        assert_eq!(
            client
                .acquire(&json!({"keys": keys, "lease": 2_000}))
                .status,
            200
        );
        peak = peak.max(bytes_in(dir));
        table_peak = table_peak.max(bytes_in(&dir.join("table")));
        blobs_peak = blobs_peak.max(bytes_in(&dir.join("table/blobs")));
        // Paces the load: checkpoints are written by the second.
        thread::sleep(Duration::from_millis(50));
    }

    let backup = cluster.dir().join("backup");
    let saved = run(
        cluster.operator(&["backup", "save", backup.to_str().unwrap()]),
        Duration::from_mins(1),
    );
    assert!(saved.status.success(), "{saved:?}");
    let state = bytes_in(&backup);
    println!("bytes: state {state}, checkpoint {table_peak}, data directory {peak}");
    // In a short run, only the files of large pages show a checkpoint that grows without bound.
    // Long keys make index pages that large too, for a while.
    if key_bytes < 100 {
        assert_eq!(blobs_peak, 0, "bytes of blobs");
    }
    assert!(table_peak <= (64 << 20) + 7 * state);
    assert!(peak <= (256 << 20) + 10 * state);
}
