//! The defaults that depend on the machine, on a small, an ordinary and a large one.

use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::resource::{Resource, getrlimit};

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::process::{EVERMIND, stripped};
use crate::harness::redis::Reply;
use crate::harness::worker_threads::{self, logged};

/// The open files that a node keeps for itself and its peers.
const RESERVED_FILES: u64 = 512;

/// Compiles `fake_cores.c` in `dir`, and returns the path of the library.
fn fake_cores(dir: &Path) -> PathBuf {
    let source = dir.join("fake_cores.c");
    std::fs::write(&source, include_str!("fake_cores.c")).unwrap();
    let library = dir.join("fake_cores.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "-o"])
        .args([&library, &source]);
    assert!(cc.status().unwrap().success());
    library
}

#[test]
fn nodes_of_all_sizes_take_their_defaults_and_serve_together() {
    let cluster = TestCluster::prepare().with_redis();
    let library = fake_cores(cluster.dir());
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    let many = (files_max - RESERVED_FILES).min(50_000);
    // The cores and open files, and the expected workers, connections and those of lock clients.
    let machines = [
        (64, files_max, [32, many, many]),
        (8, 1_024, [4, 512, 512]),
        (1, files_max, [1, many, many.min(8_000)]),
    ];
    for (id, (cores, files, _)) in NODES.into_iter().zip(machines) {
        let mut command = stripped(Command::new("sh"));
        let script = format!("ulimit -n {files} && exec \"$0\" \"$@\"");
        command.args(["-c", &script]).arg(&*EVERMIND);
        command.env("LD_PRELOAD", &library);
        command.env("FAKE_CORES", cores.to_string());
        cluster.node(id).start_without("--worker-threads", command);
    }
    cluster.bootstrap();
    for (id, (_, _, expected)) in NODES.into_iter().zip(machines) {
        let log = cluster.node(id).log_text();
        let fields = ["worker_threads", "connections_max", "lock_connections_max"];
        assert_eq!(fields.map(|field| logged(&log, field).unwrap()), expected);
        let client = cluster.client(id);
        client.take("key", "holder", 60_000);
        assert_eq!(client.get("/v1/locks").json()["locks"][0]["key"], "key");
        let script = "return redis.call('exists', KEYS[1])";
        assert_eq!(cluster.redis(id).eval(script, "key", ""), Reply::Integer(1));
        assert_eq!(client.release("key", "holder").status, 200);
    }
}

#[test]
fn the_workers_of_a_test_cluster_do_not_depend_on_the_machine() {
    for start in [TestCluster::start, TestCluster::start_named] {
        let cluster = start();
        for id in NODES {
            worker_threads::assert_started_with(id, &cluster.node(id).log_text());
        }
    }
}
