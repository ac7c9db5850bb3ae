//! The identity and the layout of the data directory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use evermind_storage::data_dir::{DataDir, DataDirError, DirLock, Enrolment};
use evermind_storage::disk::{Disk, DiskFile, RealDisk};

const CLUSTER: Enrolment = Enrolment::Member([7; 16]);

fn open(path: &Path) -> Result<DataDir, DataDirError> {
    DataDir::open(&RealDisk, path, 42, 1, None)
}

#[test]
fn the_first_start_creates_it_and_every_start_is_counted() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a/b/c");
    let first = open(&path).unwrap();
    assert!(first.is_fresh());
    assert_eq!((first.incarnation(), first.disk_id()), (1, 42));
    assert!(first.log().is_dir() && first.snapshot().is_dir());
    // Never marked as initialized: the log may not exist yet.
    let again = DataDir::open(&RealDisk, &path, 43, 1, None);
    let mut again = again.unwrap();
    assert!(again.is_fresh());
    assert_eq!((again.incarnation(), again.disk_id()), (2, 42));
    again.mark_initialized(&RealDisk).unwrap();
    assert!(!again.is_fresh());
    let third = open(&path).unwrap();
    assert!(!third.is_fresh());
    assert_eq!((third.incarnation(), third.disk_id()), (3, 42));
}

#[test]
fn the_cluster_is_kept_from_the_moment_in_which_it_is_settled() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = open(dir.path()).unwrap();
    assert_eq!((first.enrolment(), first.node()), (Enrolment::None, 0));
    // A proposed cluster can still be replaced.
    for cluster in [[9; 16], [8; 16]] {
        let proposed = Enrolment::Proposed(cluster);
        first.enrol(&RealDisk, 1, proposed).unwrap();
    }
    first.enrol(&RealDisk, 1, CLUSTER).unwrap();
    let second = open(dir.path()).unwrap();
    assert_eq!((second.enrolment(), second.node()), (CLUSTER, 1));
    assert_eq!((second.incarnation(), second.disk_id()), (2, 42));
}

#[test]
#[should_panic(expected = "of a data directory never change")]
fn a_node_never_leaves_its_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = open(dir.path()).unwrap();
    first.enrol(&RealDisk, 1, CLUSTER).unwrap();
    let _ = first.enrol(&RealDisk, 1, Enrolment::Member([8; 16]));
}

#[test]
fn two_processes_cannot_share_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let lock = DirLock::take(&path).unwrap();
    let held = DataDir::open(&RealDisk, &path, 42, 1, Some(lock)).unwrap();
    let refused = DirLock::take(&path).unwrap_err();
    assert!(matches!(refused, DataDirError::InUse { .. }));
    assert!(refused.hint().is_some());
    std::fs::remove_file(path.join("lock")).unwrap();
    let refused = DirLock::take_for_reading(&path).unwrap_err();
    assert!(matches!(refused, DataDirError::InUse { .. }));
    let refused = DirLock::take(&path).unwrap_err();
    assert!(matches!(refused, DataDirError::InUse { .. }));
    drop(held);
    DirLock::take(&path).unwrap();
}

#[test]
fn an_unwritable_subdirectory_is_reported_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    let lock = DirLock::take(&path).unwrap();
    drop(DataDir::open(&RealDisk, &path, 42, 1, Some(lock)).unwrap());
    // Not even the superuser can open a plain file as a directory.
    let snapshot = path.join("snapshot");
    std::fs::remove_dir(&snapshot).unwrap();
    std::fs::write(&snapshot, "").unwrap();
    let refused = DirLock::take(&path).unwrap_err();
    assert!(matches!(&refused, DataDirError::Unwritable { path, .. } if *path == snapshot));
    assert!(refused.hint().is_some());
}

#[test]
fn a_damaged_node_file_is_refused_and_stays_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).unwrap();
    let node_file = dir.path().join("node");
    let whole = std::fs::read(&node_file).unwrap();
    let refuses = |bytes: &[u8]| {
        std::fs::write(&node_file, bytes).unwrap();
        let refused = open(dir.path()).unwrap_err();
        let is_damaged = matches!(refused, DataDirError::Damaged { .. });
        assert!(is_damaged, "{refused}");
        assert_eq!(std::fs::read(&node_file).unwrap(), bytes);
    };
    for len in 0..whole.len() {
        refuses(&whole[..len]);
    }
    for bit in 0..whole.len() * 8 {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        refuses(&flipped);
    }
    refuses(&[0xa5; 5000]);
    std::fs::write(&node_file, &whole).unwrap();
    open(dir.path()).unwrap();
}

#[test]
fn a_directory_with_data_but_no_node_file_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let opened = open(dir.path()).unwrap();
    std::fs::write(opened.log().join("segment"), b"x").unwrap();
    std::fs::remove_file(dir.path().join("node")).unwrap();
    let refused = open(dir.path()).unwrap_err();
    assert!(matches!(refused, DataDirError::Orphaned { .. }));
    assert!(!dir.path().join("node").exists());
}

#[test]
fn an_interrupted_start_does_not_prevent_the_next_one() {
    let dir = tempfile::tempdir().unwrap();
    open(dir.path()).unwrap();
    std::fs::write(dir.path().join("node.new"), b"half").unwrap();
    assert_eq!(open(dir.path()).unwrap().incarnation(), 2);
}

#[test]
fn the_bytes_of_a_node_file_never_change() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = open(dir.path()).unwrap();
    opened.enrol(&RealDisk, 1, CLUSTER).unwrap();
    let bytes = std::fs::read(dir.path().join("node")).unwrap();
    let (magic, rest) = bytes.split_at(8);
    assert_eq!(magic, b"EVMNODE\x02");
    let (body, sum) = rest.split_at(rest.len() - 4);
    // Cluster version, enrolment, node, disk, incarnation, start, previous start, initialized.
    assert_eq!(
        body,
        [&[5_u8, 3][..], &[7; 16], &[1, 42, 1, 1, 0, 0]].concat()
    );
    assert_eq!(sum, crc32fast::hash(body).to_le_bytes());
}

/// A volume mounted at this path, on a root file system that rejects syncs, like squashfs.
struct Volume(std::path::PathBuf);

impl Disk for Volume {
    fn device(&self, path: &Path) -> io::Result<u64> {
        Ok(path.starts_with(&self.0).into())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if !dir.starts_with(&self.0) {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        RealDisk.sync_dir(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealDisk.exists(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }
}

#[test]
fn only_directories_on_the_file_system_of_the_data_are_synced() {
    let dir = tempfile::tempdir().unwrap();
    let volume = Volume(dir.path().into());
    DataDir::open(&volume, &dir.path().join("a/node"), 42, 1, None).unwrap();
    DataDir::begin_restore(&volume, &dir.path().join("restored")).unwrap();
}
