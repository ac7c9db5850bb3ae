//! The data of 0.3.0, which was never published, is refused and stays byte for byte intact.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::node::Node;
use super::{ARCHIVES, tar};
use crate::permit::Permit;

/// Returns a stopped node with the data directory `data` and the file `backup` of 0.3.0.
fn unpack() -> Node {
    let node = Node::prepare();
    let archive = Path::new(ARCHIVES).join("0.3.0.tar.gz");
    tar("-xz", &archive, node.dir(), &[]);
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

fn assert_explains(output: &str) {
    for part in ["older than release 0.4.0", "no data was changed"] {
        assert!(output.contains(part), "{output}");
    }
}

#[test]
fn a_node_does_not_start_and_changes_nothing() {
    let _permit = Permit::acquire();
    let node = unpack();
    let data = node.dir().join("data");
    let before = contents(&data);
    assert_explains(&node.fail_to_start());
    // Not `assert_eq`, which would print whole segments.
    let is_unchanged = contents(&data) == before;
    assert!(is_unchanged, "the data directory has changed");
}

#[test]
fn each_command_fails_and_changes_nothing() {
    let _permit = Permit::acquire();
    let node = unpack();
    let before = contents(node.dir());
    for words in [
        "serve --check --data-dir data --seeds 127.0.0.1 \
         --cluster-secret the-secret-of-the-recorded-clusters",
        "doctor --data-dir data",
        "backup restore --in-place --data-dir data",
        "backup restore --from backup --data-dir empty",
        "backup verify backup",
    ] {
        let ended = node.try_run(words);
        assert!(!ended.status.success(), "{words}: {ended:?}");
        assert_explains(&(ended.stdout + &ended.stderr));
        let is_unchanged = contents(node.dir()) == before;
        assert!(is_unchanged, "`{words}` has changed a file");
    }
}
