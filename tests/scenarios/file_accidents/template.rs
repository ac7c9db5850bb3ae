//! The data directory from which every cell starts: that of a node that has been in use for a while.

use std::path::{Path, PathBuf};
use std::time::Duration;

use evermind_harness::{TestCluster, data_files, machine_faults, until};

/// Longer than the test.
pub(super) const LEASE_MS: u64 = 86_400_000;

pub(super) struct Template {
    cluster: TestCluster,
    /// A lock whose entry was purged from the log, and its fencing token.
    pub(super) lock: (&'static str, u64),
    pub(super) fault_library: PathBuf,
}

impl Template {
    /// Leaves a stopped node that once had peers. Its log is purged, and has two segments.
    pub(super) fn create() -> Self {
        let cluster =
            TestCluster::start_with(&["--log-bytes-kept", "1000000", "--log-entries-kept", "6000"]);
        cluster.succeeds("cluster transfer-leader n1");
        for peer in [2, 3] {
            cluster.succeeds(&format!("cluster remove n{peer} --force"));
            cluster.kill(peer);
        }
        let node = cluster.node(1);
        let client = cluster.client(1);
        let lock = ("purged", client.take("purged", "holder", LEASE_MS).token());
        // sled reacts to damage in other ways once its file has several segments, of 512 KiB each.
        assert!((0..30).all(|_| client.take_many(LEASE_MS)));
        let second = node.data_dir.join("wal/0000000000000002.wal");
        until(
            "the log has a second segment",
            Duration::from_mins(5),
            || (client.grow_log() && second.exists()).then_some(()),
        );
        cluster.terminate(1, Duration::from_mins(1)).unwrap();
        assert_eq!(data_files::matching(&node.data_dir, "wal/*.wal").len(), 2);
        data_files::assert_all_known(&node.data_dir);
        let fault_library = machine_faults::compile(cluster.dir());
        Self {
            cluster,
            lock,
            fault_library,
        }
    }

    pub(super) fn data_dir(&self) -> &Path {
        &self.cluster.node(1).data_dir
    }

    pub(super) fn api_key(&self) -> &str {
        &self.cluster.api_key
    }
}
