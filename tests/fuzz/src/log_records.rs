//! Opening a log after its files were damaged.
//!
//! Either the log is refused and nothing is changed, or its state equals some prefix of the
//! operations that includes every acknowledged one. [`History::may_be_lost`] describes the only
//! exception.

mod history;
// Shared with the tests of the log.
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../../../storage/tests/on_disk/log/model.rs"]
mod model;
#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../../../storage/tests/on_disk/log/support.rs"]
mod support;

use std::path::PathBuf;

use arbitrary::{Arbitrary, Unstructured};
use evermind_storage::log::{LogOpenError, fuzzing};
use evermind_storage::testing::SimDisk;
use openraft::storage::RaftLogStorage;

use self::history::History;
use self::model::{Model, Op};
use self::support::{append_synced, dir, entry, open, segments};
use crate::damage::{Damage, SECTOR_BYTES, damaged};
use crate::memory::{LENGTH_PREFIX_BYTES, Memory};
use crate::runtime;

/// Allowed memory for opening a log, including its simulated disk: a few copies of its segments,
/// plus the length prefixes that the decoder trusts.
const OPENING_BYTES: usize = LENGTH_PREFIX_BYTES + (3 << 20);
/// Maximum operations per input.
const STEPS_MAX: usize = 24;
/// Maximum changes per input.
const DAMAGES_MAX: usize = 6;

#[derive(Debug, Arbitrary)]
enum Input<'a> {
    /// A damaged log.
    Damaged {
        steps: Vec<Step>,
        end: End,
        damages: Vec<Damage>,
    },
    /// Frames with valid checksums and arbitrary contents, after a valid segment head.
    Forged { payloads: Vec<Payload<'a>> },
    /// The payload of a frame.
    Records(&'a [u8]),
}

#[derive(Debug, Clone, Arbitrary)]
enum Step {
    /// Appends entries of these lengths and waits for the callback.
    Append(Vec<u8>),
    Vote(u8),
    /// Truncates this many entries from the end.
    Truncate(u8),
    /// Purges up to this many entries from the end, or past it.
    Purge(u8),
    Committed(u8),
    /// Kills the process and opens the log again.
    Kill,
    /// Cuts the power and opens the log again.
    PowerCut(u8),
}

/// The way in which the last process stopped.
#[derive(Debug, Clone, Arbitrary)]
enum End {
    /// After all writes.
    Shutdown,
    /// During an append that was never acknowledged.
    PowerCut { entries: Vec<u8>, seed: u8 },
}

#[derive(Debug, Arbitrary)]
struct Payload<'a> {
    records: Vec<(u8, &'a [u8])>,
    /// Bytes that are not a record.
    rest: &'a [u8],
}

/// Runs one input.
pub fn run(input: &[u8]) {
    let Ok(input) = Input::arbitrary_take_rest(Unstructured::new(input)) else {
        return;
    };
    match input {
        Input::Damaged {
            steps,
            end,
            damages,
        } => runtime::block_on(damage(&steps, &end, &damages)),
        Input::Forged { payloads } => runtime::block_on(forge(&payloads)),
        Input::Records(payload) => _ = fuzzing::records(payload),
    }
}

async fn damage(steps: &[Step], end: &End, damages: &[Damage]) {
    let mut history = History::new();
    for step in steps.iter().take(STEPS_MAX) {
        history.step(step).await;
    }
    let acknowledged = history.ops.len();
    let history = history.end(end).await;
    let sound = history.disk.fork();
    let disk = history.disk.fork();

    let files = segments(&disk);
    let before: Vec<Vec<u8>> = files.iter().map(|file| disk.contents(file)).collect();
    let mut images = before.clone();
    for damage in damages.iter().take(DAMAGES_MAX) {
        damaged(&mut images, damage);
    }
    let changed = images != before;
    for (file, image) in files.iter().zip(&images) {
        disk.set_contents(file, image.clone());
    }

    let memory = Memory::watch();
    let opened = open(&disk);
    memory.at_most(OPENING_BYTES);
    let mut log = match opened {
        Ok(log) => log,
        Err(LogOpenError::Damaged { .. }) => {
            assert!(changed, "an undamaged log is opened");
            for (file, image) in files.iter().zip(&images) {
                assert!(
                    disk.contents(file) == *image,
                    "a refused log stays unchanged"
                );
            }
            return;
        }
        Err(error) => panic!("no faults: {error}"),
    };
    let found = Model::read(&mut log).await.expect("no faults");
    let Some(kept) = history.prefix(&found) else {
        panic!("no prefix of {:?} gives {found:?}", history.ops);
    };
    if kept < acknowledged {
        let found = disk_of(&files, &images);
        assert!(
            history.may_be_lost(kept, &sound, &found),
            "{kept} of {acknowledged} acknowledged operations are left"
        );
    }
    let committed = log.read_committed().await.expect("no faults");
    if let Some(committed) = committed {
        assert!(
            history.committed.contains(&committed),
            "unknown commit point"
        );
        assert!(Some(committed) <= found.last());
    }

    // The log continues from there, durably.
    let next = entry(history.term + 1, found.next_index(), 300);
    append_synced(&mut log, vec![next.clone()]).await;
    drop(log);
    let disk = disk.power_cut(7);
    let mut log = open(&disk).expect("a second start succeeds");
    let mut now = found;
    now.apply(&Op::Append(next));
    assert_eq!(Model::read(&mut log).await.expect("no faults"), now);
    log.shutdown().await;
}

/// Returns a disk with these files.
fn disk_of(files: &[PathBuf], images: &[Vec<u8>]) -> SimDisk {
    use evermind_storage::disk::Disk;

    let disk = SimDisk::default();
    disk.create_dir_all(&dir()).expect("no faults");
    for (file, image) in files.iter().zip(images) {
        disk.create(file).expect("no faults");
        disk.set_contents(file, image.clone());
    }
    disk
}

async fn forge(payloads: &[Payload<'_>]) {
    let disk = SimDisk::default();
    let log = open(&disk).expect("an empty disk");
    log.shutdown().await;
    let disk = disk.kill();
    let file = segments(&disk).pop().expect("a log has a segment");
    let mut bytes = disk.contents(&file);
    let mut end = SECTOR_BYTES;
    for (sequence, payload) in (2..).zip(payloads) {
        let records = payload.records.iter();
        let records = records.map(|(kind, body)| fuzzing::record(kind % 8, body));
        let mut forged: Vec<u8> = records.flatten().collect();
        forged.extend_from_slice(payload.rest);
        let frame = fuzzing::frame(sequence, &forged);
        let Some(room) = bytes.get_mut(end..end + frame.len()) else {
            break;
        };
        room.copy_from_slice(&frame);
        end += frame.len();
    }
    disk.set_contents(&file, bytes.clone());
    let memory = Memory::watch();
    let opened = open(&disk);
    memory.at_most(OPENING_BYTES);
    match opened {
        Ok(mut log) => {
            let found = Model::read(&mut log).await.expect("no faults");
            log.shutdown().await;
            // A second start accepts the log too, with the same contents.
            let mut log = open(&disk.kill()).expect("a second start succeeds");
            assert_eq!(Model::read(&mut log).await.expect("no faults"), found);
            log.shutdown().await;
        }
        Err(LogOpenError::Damaged { .. } | LogOpenError::Unsupported { .. }) => {
            assert!(disk.contents(&file) == bytes);
        }
        Err(error) => panic!("no faults: {error}"),
    }
}
