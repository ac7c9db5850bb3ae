//! A node keeps building snapshots and purging its log, although a follower lags or a disk is slow.

use std::fs;
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::disk_use::bytes_in;
use crate::harness::holders::Holders;
use crate::harness::process::{NodeProcess, evermind, stripped};
use crate::harness::redis::Reply;
use crate::harness::relay::Relay;
use crate::harness::{TestCluster, until};

const HOUR_MS: u64 = 3_600_000;

/// Writes more large entries than the disk may keep, and checks the size of the leader's data.
fn assert_bounded_under_large_entries(cluster: &TestCluster, leader: u64) {
    const WRITERS: u64 = 4;
    /// An entry has the old and the new value of each key: 62 KiB. That makes 300 MiB in all.
    const ENTRIES: u64 = 5_000;
    const REPLACE: &str = "for _, key in ipairs(KEYS) do \
        redis.call('GET', key) redis.call('SET', key, ARGV[1], 'PX', 600000) end return 'done'";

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
}

/// The follower acknowledges entries all the time, so no timeout ends its replication.
#[test]
fn slow_a_lagging_follower_does_not_fill_the_disk_of_the_leader() {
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
    assert_bounded_under_large_entries(&cluster, leader);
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

/// Kills the `strace` of a node when dropped. A node cannot exit while one of its calls is delayed.
struct Tracer(Pid);

impl Tracer {
    fn of(node: &NodeProcess) -> Self {
        let tracer = until("strace is attached", Duration::from_secs(30), || {
            let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
            let mut lines = status.lines();
            let tracer = lines.find_map(|line| line.strip_prefix("TracerPid:"))?;
            tracer.trim().parse().ok().filter(|pid| *pid != 0)
        });
        Self(Pid::from_raw(tracer))
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = kill(self.0, Signal::SIGKILL);
    }
}

/// The follower keeps its connection open, but acknowledges nothing more.
#[test]
fn slow_a_hung_follower_does_not_fill_the_disk_of_the_leader() {
    let cluster = TestCluster::prepare().with_redis();
    cluster.node(1).start();
    cluster.node(2).start();
    let mut strace = stripped(Command::new("strace"));
    strace.args(["--daemonize", "--follow-forks", "--output=/dev/null"]);
    strace.arg("--trace=fdatasync");
    // The first syncs are enough to form the cluster.
    strace.arg("--inject=fdatasync:delay_enter=1000s:when=200+");
    strace.arg(evermind().get_program());
    cluster.node(3).start_as(strace);
    let _tracer = Tracer::of(cluster.node(3));
    cluster.bootstrap();
    if cluster.leader() == 3 {
        cluster.hand_over(3, 1);
    }
    let leader = cluster.leader();
    let holders = Holders::start(|| cluster.command(&[]));

    assert_bounded_under_large_entries(&cluster, leader);
    assert_eq!(cluster.node(3).snapshot("built"), None, "it did not hang");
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
