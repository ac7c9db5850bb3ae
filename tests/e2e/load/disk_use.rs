//! The data directory stays within the bound in `docs/reference/limits.md`, while a tenant keeps
//! changing the largest records and writing the largest entries, and while a follower lags.
//!
//! Ten minutes at full size need an optimised server:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=target/release/evermind cargo test --test e2e disk_use:: -- --nocapture`.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::masses::sized;
use crate::harness::client::Client;
use crate::harness::command::run;
use crate::harness::holders::Holders;
use crate::harness::process::{evermind, stripped};
use crate::harness::redis::Reply;
use crate::harness::relay::Relay;
use crate::harness::{TestCluster, until};

const HOUR_MS: u64 = 3_600_000;

fn bytes_in(path: &Path) -> u64 {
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

/// The follower acknowledges entries all the time, so no timeout ends its replication.
#[test]
fn slow_a_lagging_follower_does_not_fill_the_disk_of_the_leader() {
    const WRITERS: u64 = 4;
    /// An entry has the old and the new value of each key: 62 KiB. That makes 300 MiB in all.
    const ENTRIES: u64 = 5_000;
    const REPLACE: &str = "for _, key in ipairs(KEYS) do \
        redis.call('GET', key) redis.call('SET', key, ARGV[1], 'PX', 600000) end return 'done'";

    let cluster = TestCluster::prepare().with_redis();
    let inner = format!("127.0.0.1:{}", cluster.spare_port(0));
    let link = Relay::start(cluster.peer_address(3), inner.parse().unwrap());
    cluster.node(1).start();
    cluster.node(2).start();
    cluster.node(3).start_with("--peer-listen", &inner);
    cluster.bootstrap();
    if cluster.leader() == 3 {
        cluster.hand_over(3, 1);
    }
    let leader = cluster.leader();
    let holders = Holders::start(|| cluster.command(&[]));

    link.throttle(Some(256 << 10));
    let write = |writer: u64| {
        let mut connection = cluster.redis(leader);
        let keys: Vec<_> = (0..31).map(|key| format!("{writer}-{key}")).collect();
        let sizes = (0..ENTRIES / WRITERS).map(|round| {
            let reply = connection.eval(REPLACE, &keys.join(" "), &format!("{round:v>1024}"));
            assert_eq!(reply, Reply::text("done"));
            bytes_in(&cluster.node(leader).data_dir)
        });
        sizes.max().unwrap()
    };
    let peak = thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|n| scope.spawn(move || write(n)))
            .collect();
        let peaks = writers.into_iter().map(|writer| writer.join().unwrap());
        peaks.max().unwrap()
    });
    assert!(peak <= 256 << 20, "the leader's data took {peak} bytes");
    assert!(cluster.log_says(leader, "is sent a snapshot", Duration::ZERO));

    link.throttle(None);
    cluster.client(leader).take("last", "u", HOUR_MS);
    until("node 3 has caught up", Duration::from_mins(1), || {
        let seen = cluster.client(3).get("/v1/locks/last?consistency=stale");
        (seen.status == 200).then_some(())
    });
    cluster.kill(leader);
    cluster.leader();
    cluster.client(3).take("after", "u", HOUR_MS);
    holders.assert_kept();
}

/// A build ends with a sync of the directory. Meanwhile the next snapshot becomes due, and openraft
/// ignores the request for it. The simulator cannot show this, because its disk jobs are atomic.
#[test]
fn slow_snapshots_continue_on_a_slow_disk() {
    let cluster = TestCluster::prepare_with(&["--log-bytes-kept", "1"]);
    let node = cluster.node(1);
    let mut strace = stripped(Command::new("strace"));
    strace.args(["--daemonize", "--follow-forks", "--output=/dev/null"]);
    strace.args(["--trace=fsync", "--inject=fsync:delay_enter=1500ms"]);
    strace
        .arg("--trace-path")
        .arg(node.data_dir.join("snapshot"));
    strace.arg(evermind().get_program());
    node.start_as(strace);
    cluster.node(2).start();
    cluster.node(3).start();
    cluster.bootstrap();

    let client = cluster.client(1);
    client.take("k", "u", HOUR_MS);
    for _ in 0..3 {
        let before = node.snapshot("built");
        until("another snapshot is built", Duration::from_secs(30), || {
            assert_eq!(client.extend("k", "u", 1).status, 200);
            (node.snapshot("built") > before).then_some(())
        });
    }
}
