//! Intact snapshots, checkpoints and backups that this binary must not load.

use std::fs;

use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::record::{Record, RecordKey};
use evermind_lock::table::{LockTable, RestoreError};
use evermind_storage::codec::{self, Unsupported};
use evermind_storage::entry::{LogIdRecord, StoredMembershipRecord};
use evermind_storage::state_machine::{
    BackupFile, SnapshotError, StateMeta, StateOpenError, fuzzing,
};

use super::snapshot::receive;
use super::support::Place;

const META_KEY: &[u8] = &[1, 0];
/// The meta record at cluster version 2, as the last development build before the change of that
/// version wrote it.
const META: &[u8] = b"\x01\0\xfb\x5e\x14\xfd\x74\x45\x76\xb1\xa2\x01\0\0\x01\x01\x01\x01\xfb\xfc\0\
    \xfb\x5e\x14\x02\x02\x02\x02\x01\x08Evermind\0\0\0\0\0";
/// The magic number and the header of a backup from the same build.
const BACKUP: &[u8] = b"EVMBACK\x01\x30\0\0\0\x05\x14\x7c\xd9\x01\x01\x33\x6d\x3e\x3b\x54\x13\xc9\x2f\
    \x68\x67\xd9\x53\x48\x09\x08\x84\x02\x01\x01\x06\x01\0\0\x01\x01\x01\x01\x01\xfb\x5e\x14\xfd\x87\
    \x45\x76\xb1\xa2\x01\0\0\x01\x050.1.0";

/// The meta record of a bootstrapped cluster at version 1.
const VERSION_1: &[u8] =
    b"\x01\0\0\0\x01\x01\x01\x01\0\0\x01\x01\x01\x02\x01\x08Evermind\0\0\0\0\0";
/// The meta record of an empty table in release 0.2.0, which has version 1.
const EMPTY: &[u8] = b"\x01\0\0\0\x01\x01\x01\x01\0\0\x01\x01\x01\0\0\0\0\0\0\0";

fn unsupported() -> [(Vec<u8>, Unsupported); 3] {
    [
        (VERSION_1.to_vec(), Unsupported::TooOld),
        (META.to_vec(), Unsupported::Development),
        ([&[100], &META[1..]].concat(), Unsupported::TooNew(99)),
    ]
}

fn assert_refused(place: &Place, expected: Unsupported) {
    let error = place.start(0, 0).err();
    assert!(
        matches!(error, Some(StateOpenError::Unsupported { reason, .. }) if reason == expected),
        "{error:?}"
    );
}

#[tokio::test]
async fn an_unsupported_snapshot_is_refused_and_not_moved_aside() {
    let position = StateMeta {
        last_applied: Some(LogIdRecord { term: 1, index: 6 }),
        membership: StoredMembershipRecord::default(),
        cluster_ms: 5_214,
    };
    for (meta, expected) in unsupported() {
        let bytes = fuzzing::encode(&position, [(META_KEY, &meta[..])]);
        let place = Place::without_sled();
        let received = receive(&place.start(0, 0).unwrap(), &bytes).await;
        assert!(matches!(received, Err(SnapshotError::Unsupported(reason)) if reason == expected));

        let path = place
            .snapshot()
            .join(format!("{:020}-{:020}.installed", 6, 1));
        fs::write(&path, &bytes).unwrap();
        assert_refused(&place, expected);
        assert_eq!(place.the_snapshot(), path);
    }
}

#[test]
fn an_unsupported_checkpoint_is_refused_and_not_moved_aside() {
    for (meta, expected) in unsupported() {
        let place = Place::real();
        let mut store = place.tables.open(&place.table()).unwrap();
        store.set(META_KEY.into(), Some(meta)).unwrap();
        store.flush().unwrap();
        drop(store);
        // The second start would succeed if the first had given up the checkpoint.
        assert_refused(&place, expected);
        assert_refused(&place, expected);
    }
}

#[test]
fn a_backup_of_a_development_build_is_refused() {
    assert!(matches!(
        BackupFile::from_bytes(BACKUP.to_vec()).err(),
        Some(SnapshotError::Unsupported(Unsupported::Development))
    ));
}

#[test]
fn the_meta_record_is_stored_with_the_cluster_version_of_its_table() {
    let template = fuzzing::records(&LockTable::new()).remove(0).1;
    // In an empty table each of the ten integers before the version takes one byte.
    for (cluster_version, byte) in [(2, 3), (3, 4)] {
        let mut meta = template.clone();
        meta[12] = cluster_version;
        let record: Record = codec::decode(&meta).unwrap();
        let table = LockTable::restore([(RecordKey::Meta, record)]).unwrap();
        assert_eq!(table.cluster_version(), cluster_version);
        meta[0] = byte;
        assert_eq!(fuzzing::records(&table), [(META_KEY.to_vec(), meta)]);
    }
}

#[test]
fn a_newer_table_is_refused_even_if_its_version_byte_is_supported() {
    for cluster_version in [CLUSTER_VERSION_MAX + 1, u8::MAX] {
        let mut meta = fuzzing::records(&LockTable::new()).remove(0).1;
        // In an empty table each of the ten integers before the version takes one byte.
        meta[12] = cluster_version;
        let record: Record = codec::decode(&meta).unwrap();
        let refused = LockTable::restore([(RecordKey::Meta, record)]).err();
        assert_eq!(refused, Some(RestoreError::TooNew(cluster_version)));
    }
}

#[test]
fn a_table_of_release_0_2_0_from_before_the_bootstrap_is_valid() {
    let position = StateMeta {
        last_applied: Some(LogIdRecord { term: 1, index: 1 }),
        membership: StoredMembershipRecord::default(),
        cluster_ms: 0,
    };
    let place = Place::without_sled();
    let name = format!("{:020}-{:020}.installed", 1, 1);
    let bytes = fuzzing::encode(&position, [(META_KEY, EMPTY)]);
    fs::write(place.snapshot().join(name), bytes).unwrap();
    place.start(0, 0).unwrap();

    let restore = |meta| LockTable::restore([(RecordKey::Meta, codec::decode(meta).unwrap())]);
    assert_eq!(restore(EMPTY).unwrap(), LockTable::new());
    assert!(matches!(restore(VERSION_1), Err(RestoreError::TooOld(1))));
}
