//! Data that a release has written, which every version that upgrades from it must read.
//!
//! `releases/VERSION.tar.gz` has a data directory, a backup, and the responses that the release
//! gave after a start from that directory. An archive is never changed. Until this version is
//! published its formats may change, so its archive is recorded again for each run.

mod node;
mod recording;
mod refused;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use serde_json::Value;

use self::node::{API_KEY, Node};
use crate::permit::Permit;

const ARCHIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/smoke/releases");
/// The published releases that this version upgrades from, and this version once it is published.
const PUBLISHED: &[&str] = &[];
const THIS_VERSION: &str = env!("CARGO_PKG_VERSION");

/// The archive of each published release, and of this version.
static RECORDED: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let mut archives: Vec<_> = PUBLISHED.iter().copied().map(published).collect();
    if !PUBLISHED.contains(&THIS_VERSION) {
        let dir = tempfile::tempdir().unwrap();
        let archive = dir.path().join("archive.tar.gz");
        recording::record(&archive);
        archives.push(fs::read(archive).unwrap());
    }
    archives
});

/// Reads the archive of a published release. With `UPDATE_GOLDEN`, records a missing one of this
/// version first.
fn published(version: &str) -> Vec<u8> {
    let archive = Path::new(ARCHIVES).join(format!("{version}.tar.gz"));
    if version == THIS_VERSION && !archive.exists() && std::env::var_os("UPDATE_GOLDEN").is_some() {
        recording::record(&archive);
    }
    fs::read(archive)
        .expect("no archive: UPDATE_GOLDEN=1 cargo test --test smoke the_backup_of_each")
}

fn tar(verb: &str, archive: &Path, dir: &Path, members: &[&str]) {
    let mut tar = Command::new("tar");
    tar.args([verb, "--numeric-owner", "-f"]).arg(archive);
    let status = tar.arg("-C").arg(dir).args(members).status().unwrap();
    assert!(status.success(), "{tar:?}");
}

/// Returns a stopped node with the data of each release.
fn releases() -> Vec<Node> {
    let unpack = |bytes| {
        let node = Node::prepare();
        let archive = node.dir().join("archive.tar.gz");
        fs::write(&archive, bytes).unwrap();
        tar("-xz", &archive, node.dir(), &[]);
        node
    };
    RECORDED.iter().map(unpack).collect()
}

fn exchanges(node: &Node) -> Vec<Value> {
    serde_json::from_slice(&fs::read(node.dir().join("exchanges.json")).unwrap()).unwrap()
}

/// Compares JSON values. A later version may add fields.
fn includes(actual: &Value, recorded: &Value) -> bool {
    match (actual, recorded) {
        (Value::Object(actual), Value::Object(recorded)) => (recorded.iter())
            .all(|(name, value)| actual.get(name).is_some_and(|now| includes(now, value))),
        (Value::Array(actual), Value::Array(recorded)) => {
            actual.len() == recorded.len()
                && actual.iter().zip(recorded).all(|(a, b)| includes(a, b))
        }
        _ => actual == recorded,
    }
}

fn assert_responds_as_recorded(node: &Node) {
    node.start();
    for exchange in exchanges(node) {
        let response = node.respond(&exchange["request"]);
        assert!(
            includes(&response, &exchange["response"]),
            "recorded: {exchange}\nnow: {response}"
        );
    }
    // A node that cannot read its checkpoint logs that, and rebuilds it from the log.
    let log = node.log_text();
    assert!(
        !log.contains("cannot be used") && !log.contains("ERROR"),
        "{log}"
    );
}

#[test]
fn the_data_directory_of_each_release_opens() {
    let _permit = Permit::acquire();
    releases().iter().for_each(assert_responds_as_recorded);
}

/// Fails if a rule of a published cluster version has changed.
#[test]
fn the_log_of_each_release_replays_to_the_recorded_state() {
    let _permit = Permit::acquire();
    for node in releases() {
        fs::remove_dir_all(node.dir().join("data/table")).unwrap();
        assert_responds_as_recorded(&node);
    }
}

#[test]
fn the_backup_of_each_release_is_restored() {
    let _permit = Permit::acquire();
    for node in releases() {
        fs::remove_dir_all(node.dir().join("data")).unwrap();
        node.run("backup restore --from backup --data-dir data");
        node.start();
        let exchanges = exchanges(&node);
        let reads = exchanges.iter().filter(|exchange| {
            let path = exchange["request"]["path"].as_str().unwrap_or_default();
            path.starts_with("/v1/locks?key=leased/") && exchange["request"]["bearer"] == API_KEY
        });
        let compared = reads.map(|read| {
            let response = node.respond(&read["request"]);
            assert!(includes(&response, &read["response"]), "{read}\n{response}");
        });
        assert_ne!(compared.count(), 0);
    }
}
