//! Files that are deleted under a running node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::harness::TestCluster;
use crate::harness::cluster::NODES;
use crate::harness::command::run;
use crate::harness::restore::{command, node, start};

const SOON: Duration = Duration::from_secs(30);
const NODE_UNFIT: i32 = 78;

/// Returns a stopped node that has lost files while it held the lock `k`, and that lock's token.
fn after(accident: impl FnOnce(&TestCluster, &Path)) -> (TestCluster, u64) {
    let cluster = TestCluster::start_alone();
    let token = cluster.client(1).take("k", "u", 600_000).token();
    accident(&cluster, &cluster.node(1).data_dir);
    let status = cluster.node(1).exit(SOON).expect("the node stops");
    let log = cluster.node(1).log_text();
    assert_eq!(status.code(), Some(NODE_UNFIT), "{log}");
    assert!(
        log.contains("was deleted, moved, replaced or damaged"),
        "{log}"
    );
    assert!(!log.contains("no acknowledged data is lost"), "{log}");
    (cluster, token)
}

/// Starts a node on a restored directory, and checks that it has the lock `k`.
fn assert_held(cluster: &TestCluster, data_dir: &Path, token: u64) {
    let restored = node(cluster, 4, data_dir, 0);
    assert_eq!(start(cluster, &restored).get("/v1/locks/k").token(), token);
}

#[test]
fn a_node_whose_directory_is_gone_exits_only_after_it_has_saved_a_backup() {
    let (cluster, token) = after(|cluster, dir| {
        // A directory with the name of the backup makes every attempt fail, even for root.
        let obstacle = dir.with_extension("replacement");
        fs::create_dir_all(obstacle.join("rescued.backup")).unwrap();
        fs::rename(dir, dir.with_extension("moved")).unwrap();
        fs::rename(obstacle, dir).unwrap();
        assert!(cluster.log_says(1, "cannot save its state", SOON));
        assert!(cluster.node(1).is_running());
        fs::remove_dir_all(dir).unwrap();
    });
    let data_dir = cluster.dir().join("restored");
    let mut restore = command("backup restore --from");
    restore.arg(cluster.node(1).data_dir.join("rescued.backup"));
    restore.arg("--data-dir").arg(&data_dir);
    let ended = run(restore, SOON);
    assert!(ended.status.success(), "{ended:?}");
    assert!(ended.stderr.contains("cluster end-hold-off"), "{ended:?}");
    assert_held(&cluster, &data_dir, token);
}

/// The node with the backup is not the coordinator, and the operator believes in a first start.
#[test]
fn a_rescued_backup_is_named_at_the_start_and_prevents_a_first_bootstrap() {
    let cluster = TestCluster::start();
    let token = cluster.client(2).take("k", "u", 600_000).token();
    cluster.client(2).settle();
    let dir = &cluster.node(2).data_dir;
    fs::rename(dir, dir.with_extension("moved")).unwrap();
    cluster.node(2).exit(SOON).expect("the node stops");
    for machine in [1, 3] {
        cluster.node(machine).wipe();
    }
    for machine in NODES {
        cluster.node(machine).start();
    }
    assert!(cluster.log_says(2, "rescued.backup has the state", SOON));

    let members = NODES.map(|machine| cluster.peer_address(machine).to_string());
    let url = format!("--url http://{}", cluster.node(1).http);
    let bootstrap = format!("cluster bootstrap {url} {}", members.join(" "));
    let refused = cluster.operate(&format!("{bootstrap} --hold-off 0s"));
    refused.failed(2, &format!("{} has the file rescued.backup", members[1]));

    let backup = dir.join("rescued.backup");
    let restored = cluster.succeeds(&format!("{bootstrap} --json --from {}", backup.display()));
    assert!(restored.json()["holdOff"].as_u64() > Some(23 * 3_600_000));
    assert!(restored.stderr.contains("end-hold-off"), "{restored:?}");
    assert_eq!(cluster.client(1).get("/v1/locks/k").token(), token);
}

#[test]
fn the_newest_state_leaves_nodes_that_cannot_save_it() {
    let cluster = TestCluster::start();
    let lose_files = |id| {
        let dir = &cluster.node(id).data_dir;
        fs::create_dir(dir.join("rescued.backup")).unwrap();
        fs::remove_file(dir.join("node")).unwrap();
        // The restart of a script ends nothing.
        cluster.node(id).signal(Signal::SIGTERM);
        assert!(cluster.log_says(id, "evermind backup save", SOON));
        assert!(cluster.status(id).unwrap()["leader"].is_null());
    };
    let file = cluster.dir().join("backup");
    let save = format!("backup save {} --json", file.display());
    lose_files(1);
    let token = cluster
        .client(cluster.leader_among(&[2, 3]))
        .take("k", "u", 600_000)
        .token();
    assert_eq!(cluster.succeeds(&save).json()["stale"], false);
    for id in [2, 3] {
        cluster.client(id).settle();
    }
    lose_files(3);
    cluster.kill(2);

    let regular = fs::read(&file).unwrap();
    cluster.operate(&save).failed(1, "exists, and may be newer");
    assert_eq!(fs::read(&file).unwrap(), regular);
    fs::remove_file(&file).unwrap();
    // A script would move the output over its previous backup.
    cluster
        .operate("backup save -")
        .failed(69, "only 2 of 3 nodes");
    let saved = cluster.succeeds(&save);
    assert_eq!(saved.json()["stale"], true);
    assert!(saved.stderr.contains("may be stale"), "{saved:?}");
    for id in [1, 3] {
        cluster.node(id).signal(Signal::SIGTERM);
        assert_eq!(
            cluster.node(id).exit(SOON).unwrap().code(),
            Some(NODE_UNFIT)
        );
    }
    let data_dir = cluster.dir().join("restored");
    cluster.succeeds(&format!(
        "backup restore --from {} --data-dir {}",
        file.display(),
        data_dir.display()
    ));
    assert_held(&cluster, &data_dir, token);
}

#[test]
fn a_stale_state_is_listed_before_a_backup_that_was_saved_earlier() {
    let cluster = TestCluster::start();
    let (leader, lost) = (cluster.leader(), cluster.followers()[0]);
    let data_dir = &cluster.node(lost).data_dir;
    fs::create_dir(data_dir.join("rescued.backup")).unwrap();
    fs::remove_file(data_dir.join("node")).unwrap();
    assert!(cluster.log_says(lost, "cannot save its state", SOON));
    cluster.client(leader).take("k", "u", 600_000);

    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().display();
    let [current, stale] = [leader, lost].map(|id| {
        let url = format!("http://{}", cluster.node(id).http);
        let save = format!("backup save {dir}/{id} --json --url {url}");
        cluster.succeeds(&save).json()
    });
    assert_eq!(stale["stale"], true);
    let listed = cluster.succeeds(&format!("backup list {dir} --json"));
    assert_eq!(listed.json()[1]["file"], current["file"], "{listed:?}");
}

#[test]
fn a_node_that_is_stopped_right_after_a_deletion_saves_a_backup() {
    let (cluster, _) = after(|cluster, dir| {
        fs::remove_dir_all(dir.join("wal")).unwrap();
        cluster.node(1).signal(Signal::SIGTERM);
    });
    assert!(cluster.node(1).data_dir.join("rescued.backup").exists());
}

#[test]
fn a_deleted_log_stops_the_node_and_its_checkpoint_is_recovered_on_request() {
    let (cluster, token) = after(|_, dir| {
        fs::remove_file(dir.join("wal/0000000000000001.wal")).unwrap();
    });
    let data_dir = &cluster.node(1).data_dir;
    fs::remove_file(data_dir.join("rescued.backup")).unwrap();
    cluster.node(1).start();
    let status = cluster.node(1).exit(SOON).expect("the start is refused");
    assert_eq!(status.code(), Some(NODE_UNFIT));
    assert!(cluster.log_says(1, "recover --without-log", Duration::ZERO));

    let recover = |flags: &[&str]| {
        let mut recover = command("cluster recover --accept-data-loss --json --data-dir");
        recover.arg(data_dir).args(flags);
        run(recover, SOON)
    };
    recover(&[]).failed(1, "--without-log");
    let report = recover(&["--without-log"]).json();
    assert!(
        report["firstFencingToken"].as_u64() > Some(token),
        "{report}"
    );
    assert_eq!(report["holdOff"], 86_400_000);
    assert_held(&cluster, data_dir, token);
}

#[test]
fn a_directory_without_its_small_files_is_recovered_under_the_id_that_the_operator_names() {
    let cluster = TestCluster::start_alone();
    let token = cluster.client(1).take("k", "u", 600_000).token();
    let id = cluster.status(1).unwrap()["clusterId"].take();
    cluster.kill(1);
    // As `rm DIR/*` does.
    let data_dir = &cluster.node(1).data_dir;
    for entry in fs::read_dir(data_dir).unwrap() {
        let _ = fs::remove_file(entry.unwrap().path());
    }
    let recover = format!(
        "cluster recover --accept-data-loss --data-dir {}",
        data_dir.display()
    );
    cluster.operate(&recover).failed(1, "--supersede ID");
    let contexts = cluster.dir().join("recorded.toml");
    fs::write(
        &contexts,
        format!("[contexts.prod]\nurls = []\ncluster = {id}"),
    )
    .unwrap();
    let mut mistyped = command(&format!("{recover} --supersede 0badc0de"));
    mistyped.env("EVERMIND_CONTEXTS_FILE", contexts);
    run(mistyped, SOON).failed(2, &format!("`prod` records {}", id.as_str().unwrap()));
    let warnings = cluster
        .succeeds(&format!("{recover} --supersede {}", id.as_str().unwrap()))
        .stderr;
    assert!(warnings.contains("cannot be checked"), "{warnings}");
    let restored = node(&cluster, 4, data_dir, 0);
    let client = start(&cluster, &restored);
    assert_eq!(client.get("/v1/locks/k").token(), token);
    assert_eq!(client.get("/v1/cluster").json()["ancestors"][0], id);
}
