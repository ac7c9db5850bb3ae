//! The name of a data directory, and the markers that decide its next start.

use std::io;
use std::path::Path;

use evermind_storage::data_dir::{
    DataDir, DataDirError, Enrolment, LocalMember, Mark, SET_ASIDE_DIR,
};
use evermind_storage::disk::{Disk, write_all_at};
use evermind_storage::testing::{Fault, SimDisk};

const DIR: &str = "/data";

/// Does what a starting node does. A new directory gets the id `disk_id`.
fn start(disk: &SimDisk, disk_id: u128) -> Result<DataDir, DataDirError> {
    Mark::apply_all(disk, DIR.as_ref(), || Ok(()))?;
    DataDir::open(disk, DIR.as_ref(), disk_id, 1, None)
}

fn member(cluster: u8, name: &str) -> LocalMember {
    LocalMember {
        cluster: [cluster; 16],
        name: name.parse().unwrap(),
        first_token: 1,
        plan: None,
    }
}

/// Makes an empty directory a member of `cluster`, with a log and a snapshot named after it.
fn join(disk: &SimDisk, cluster: u8) -> io::Result<()> {
    let mut dir = start(disk, cluster.into()).unwrap();
    let settled = dir.settle(disk, 1, Enrolment::Member, member(cluster, "a"));
    settled.unwrap();
    for sub in [dir.log(), dir.snapshot()] {
        let file = disk.create(&sub.join(cluster.to_string()))?;
        write_all_at(&*file, &[cluster], 0)?;
        file.sync_data()?;
        disk.sync_dir(&sub)?;
    }
    Ok(())
}

#[test]
fn a_removed_node_ends_up_empty_with_one_copy_aside_whenever_the_power_fails() {
    let removed = SimDisk::default();
    for cluster in [1, 2] {
        join(&removed, cluster).unwrap();
        Mark::Removed.write(&removed, DIR.as_ref()).unwrap();
    }
    let whole = removed.fork();
    start(&whole, 3).unwrap();
    for (call, seed) in (removed.calls()..whole.calls()).flat_map(|c| (0..8).map(move |s| (c, s))) {
        let disk = removed.fork();
        disk.fail_at(call, Fault::PowerOff);
        assert!(start(&disk, 3).is_err());
        let disk = disk.power_cut(seed);
        let dir = start(&disk, 3).unwrap_or_else(|error| panic!("call {call}: {error}"));
        assert_eq!((dir.enrolment(), dir.disk_id()), (Enrolment::None, 3));
        let aside = Path::new(DIR).join(SET_ASIDE_DIR);
        assert_eq!(DataDir::cluster_of(&disk, &aside).unwrap(), Some([2; 16]));
        for sub in ["wal", "snapshot"] {
            assert_eq!(disk.list(&aside.join(sub)).unwrap(), ["2"], "call {call}");
            assert!(disk.list(&dir.path().join(sub)).unwrap().is_empty());
        }
    }
}

#[test]
fn a_superseded_directory_is_refused_and_kept() {
    let disk = SimDisk::default();
    join(&disk, 1).unwrap();
    for mark in [Mark::Removed, Mark::Superseded] {
        mark.write(&disk, DIR.as_ref()).unwrap();
    }
    let disk = disk.power_cut(0);
    let files = disk.files();
    let refused = start(&disk, 2).unwrap_err();
    assert!(matches!(refused, DataDirError::Superseded { .. }));
    assert_eq!(disk.files(), files);
}

#[test]
fn a_name_counts_only_together_with_its_cluster_and_then_never_changes() {
    let empty = SimDisk::default();
    start(&empty, 1).unwrap();
    let settle =
        |disk: &SimDisk| start(disk, 1)?.settle(disk, 1, Enrolment::Member, member(1, "a"));
    let whole = empty.fork();
    settle(&whole).unwrap();
    for call in empty.calls()..whole.calls() {
        let disk = empty.fork();
        disk.fail_at(call, Fault::PowerOff);
        assert!(settle(&disk).is_err());
        let disk = disk.power_cut(call);
        let name = DataDir::name_of(&disk, DIR.as_ref()).unwrap();
        let cluster = DataDir::cluster_of(&disk, DIR.as_ref()).unwrap();
        assert_eq!(name.is_some(), cluster.is_some(), "call {call}");
    }
    let mut dir = start(&whole, 1).unwrap();
    let refused = dir.member_named(&whole, &"b".parse().unwrap());
    assert!(matches!(refused, Err(DataDirError::OtherName { .. })));
    let kept = dir.member_named(&whole, &"a".parse().unwrap());
    assert_eq!(kept.unwrap(), member(1, "a"));
}
