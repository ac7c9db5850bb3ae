//! Intact entries that this binary must not apply.

use evermind_storage::codec::Unsupported;
use evermind_storage::disk::{Disk, write_all_at};
use evermind_storage::entry;
use evermind_storage::log::{LogOpenError, archive, fuzzing};
use evermind_storage::testing::SimDisk;

use super::support::{open, segments};

/// `RaiseClusterVersion(2)`, as the last development build before the change of version 2 wrote it.
const RAISE: &[u8] = b"\x01\x01\x05\x01\xfb\xfc\0\x01\xfd\x12\x32\x76\xb1\xa2\x01\0\0\0\x13\x02";
/// `EndAudit`, an action of cluster version 2, from the same build.
const END_AUDIT: &[u8] =
    b"\x02\x01\x07\x01\xfb\x72\x14\x01\xfd\x88\x45\x76\xb1\xa2\x01\0\0\x01\x01\x01\x02\x02\x17\x01\x04done";
/// `Bootstrap`, the first command of a cluster at version 1.
const BOOTSTRAP: &[u8] = b"\x01\x01\x02\x01\0\x01\0\0\x07\x08Evermind\x01\x01";

#[tokio::test]
async fn an_unsupported_entry_is_refused_and_the_log_stays_unchanged() {
    for (body, expected) in [
        (BOOTSTRAP, Unsupported::TooOld),
        (RAISE, Unsupported::Development),
        (END_AUDIT, Unsupported::Development),
        (&[100, 1, 5, 0], Unsupported::TooNew(99)),
    ] {
        let disk = SimDisk::default();
        open(&disk).unwrap().shutdown().await;
        let paths = segments(&disk);
        let frame = fuzzing::frame(2, &fuzzing::record(1, body));
        write_all_at(&*disk.open(&paths[0]).unwrap(), &frame, 512).unwrap();
        let before = disk.contents(&paths[0]);
        for error in [open(&disk).err(), archive::read(&disk, &paths, drop).err()] {
            assert!(
                matches!(error, Some(LogOpenError::Unsupported { reason, .. }) if reason == expected),
                "{error:?}"
            );
        }
        assert_eq!(disk.contents(&paths[0]), before);
    }
}

#[test]
fn raising_the_cluster_version_is_an_entry_of_the_new_version() {
    let current = [&[3], &RAISE[1..]].concat();
    let mut written = Vec::new();
    entry::encode(&entry::decode(&current).unwrap(), &mut written);
    assert_eq!(written, current);
}
