//! Data of cluster version 1, which is refused, and the way out that the refusal names.
//!
//! Release 0.2.0 wrote `retired/version-1.tar.gz`, in a cluster where `keeper` holds the lock `kept`:
//!
//! | name | contents |
//! | --- | --- |
//! | `version-1` | a data directory at cluster version 1 |
//! | `raised` | that directory after `evermind cluster upgrade`, with its whole log |
//! | `NAME.backup` | a backup of each |
//! | `NAME-restored` | the directory that `evermind restore` made of that backup |
//!
//! The archive also has `0.1.0`, a data directory that release 0.1.0 itself wrote.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::node::{API_KEY, Node};
use super::{ARCHIVES, tar};
use crate::permit::Permit;

/// Returns a stopped node, with a member of the archive unpacked under the name `to`.
fn unpack(member: &str, to: &str) -> Node {
    let node = Node::prepare();
    let archive = Path::new(ARCHIVES).join("retired/version-1.tar.gz");
    tar("-xz", &archive, node.dir(), &[member]);
    fs::rename(node.dir().join(member), node.dir().join(to)).unwrap();
    node
}

/// Returns everything below `dir`. A directory has no bytes.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let bytes = path.is_file().then(|| fs::read(&path).unwrap());
        if bytes.is_none() {
            all.extend(contents(&path));
        }
        all.insert(path, bytes);
    }
    all
}

fn assert_names_the_way_out(output: &str) {
    for part in [
        "at cluster version 1",
        "release 0.2.0",
        "cluster upgrade",
        "backup save",
        "restore --from",
    ] {
        assert!(output.contains(part), "{output}");
    }
}

fn assert_command_is_refused(node: &Node, words: &str) {
    let ended = node.try_run(words);
    assert!(!ended.status.success(), "{words}: {ended:?}");
    assert_names_the_way_out(&ended.stderr);
}

fn assert_keeps_the_lock(node: &Node) {
    node.start();
    let read = node.respond(&json!({ "path": "/v1/locks?key=kept", "bearer": API_KEY }));
    assert_eq!(read["body"]["fencingToken"], 1, "{read}");
    let body = json!({ "key": "kept", "uuid": "keeper" });
    let released =
        node.respond(&json!({ "path": "/lock/release", "bearer": API_KEY, "body": body }));
    assert_eq!(released["body"]["released"], true, "{released}");
}

#[test]
fn a_directory_that_needs_version_1_is_refused_and_stays_unchanged() {
    let _permit = Permit::acquire();
    for member in ["0.1.0", "version-1", "version-1-restored", "raised"] {
        let node = unpack(member, "data");
        let data = node.dir().join("data");
        let before = contents(&data);
        assert_names_the_way_out(&node.fail_to_start());
        assert_command_is_refused(&node, "restore --in-place --data-dir data");
        // Not `assert_eq`, which would print whole segments.
        let is_unchanged = contents(&data) == before;
        assert!(is_unchanged, "{member} has changed");
    }
}

#[test]
fn the_checks_before_a_start_report_a_directory_that_needs_version_1() {
    let _permit = Permit::acquire();
    for member in ["version-1-restored", "raised"] {
        let node = unpack(member, "data");
        assert_command_is_refused(
            &node,
            "serve --check --data-dir data --seeds 127.0.0.1 \
             --cluster-secret the-secret-of-the-recorded-clusters",
        );
        assert_names_the_way_out(&node.try_run("doctor --data-dir data").stdout);
    }
}

#[test]
fn a_backup_of_version_1_is_refused() {
    let _permit = Permit::acquire();
    let node = unpack("version-1.backup", "backup");
    let before = contents(node.dir());
    assert_command_is_refused(&node, "restore --from backup --data-dir data");
    assert_eq!(contents(node.dir()), before);
}

#[test]
fn a_backup_from_after_the_raise_is_restored() {
    let _permit = Permit::acquire();
    let node = unpack("raised.backup", "backup");
    node.run("restore --from backup --data-dir data");
    assert_keeps_the_lock(&node);
}

#[test]
fn a_directory_that_release_0_2_0_restored_after_the_raise_opens() {
    let _permit = Permit::acquire();
    assert_keeps_the_lock(&unpack("raised-restored", "data"));
}
