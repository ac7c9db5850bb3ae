//! A snapshot that is damaged on the leader's disk while the leader runs.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use crate::harness::{TestCluster, data_files, until};

const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn the_leader_replaces_a_damaged_snapshot_that_a_follower_needs() {
    let cluster =
        TestCluster::start_with(&["--log-bytes-kept", "20000", "--log-entries-kept", "1"]);
    let (leader, late) = (cluster.leader(), cluster.followers()[0]);
    let applied = |id| {
        cluster.status(id).unwrap()["appliedIndex"]
            .as_u64()
            .unwrap()
    };
    let missing_from = applied(leader) + 10;
    cluster.kill(late);

    // The writes stop with the first snapshot that is new enough, so no later one replaces it.
    let mut keys = 0..;
    let (_, snapshot) = until("the leader has a snapshot", STEP_TIMEOUT, || {
        let newest = cluster.node(leader).snapshot("built");
        let found = newest.filter(|(index, _)| *index > missing_from);
        if found.is_none() {
            let key = keys.next().unwrap().to_string();
            cluster.client(leader).take(&key, "u", 600_000);
        }
        found
    });
    // No other quick test has a node with peers and a snapshot.
    data_files::assert_all_known(&cluster.node(leader).data_dir);
    let file = fs::File::options().write(true).open(snapshot).unwrap();
    let middle = file.metadata().unwrap().len() / 2;
    file.write_all_at(&[0xff; 8], middle).unwrap();

    cluster.restart(late);
    assert!(cluster.log_says(leader, "the snapshot is damaged", STEP_TIMEOUT));
}
