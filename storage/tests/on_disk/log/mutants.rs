//! Each seeded bug in the log has its intended effect.
//!
//! `RUSTFLAGS="--cfg evermind_mutants" cargo test -p evermind-storage log::mutants`

use std::sync::{Mutex, PoisonError};

use evermind_lock::mutant::{self, Mutant};
use evermind_storage::testing::SimDisk;
use evermind_storage::types::Vote;
use openraft::storage::{RaftLogReader, RaftLogStorage};

use super::support::{append_synced, entry, open, run, segments};

const SECTOR: usize = 512;

/// The selected bug is global to the process, so these tests run one at a time. Under `cargo test`,
/// run them without the other tests of this binary.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Runs a scenario without any seeded bug and with `mutant`, and returns both results.
fn with_and_without<T, F: Future<Output = T>>(mutant: Mutant, scenario: impl Fn() -> F) -> (T, T) {
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    mutant::pick(None);
    let right = run(scenario());
    mutant::pick(Some(mutant));
    let wrong = run(scenario());
    mutant::pick(None);
    (right, wrong)
}

/// Returns a disk with a vote and two acknowledged batches.
async fn two_batches() -> SimDisk {
    let disk = SimDisk::default();
    let mut log = open(&disk).unwrap();
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    append_synced(&mut log, vec![entry(1, 0, 0)]).await;
    append_synced(&mut log, vec![entry(1, 1, 40)]).await;
    log.shutdown().await;
    disk
}

/// Returns the index of the newest entry. `None` if there is none or the log is refused.
fn last(disk: &SimDisk) -> Option<u64> {
    let recovered = open(disk).ok()?.recovered();
    recovered.last.map(|last| last.index)
}

#[test]
fn a_power_cut_loses_acknowledged_data() {
    let (right, wrong) = with_and_without(Mutant::LostFsync, || async {
        let disk = two_batches().await;
        (0..20).all(|seed| last(&disk.power_cut(seed)) == Some(1))
    });
    assert_eq!((right, wrong), (true, false));
}

#[test]
fn a_vote_is_lost_on_restart_and_entries_are_not() {
    let (right, wrong) = with_and_without(Mutant::VoteNotPersisted, || async {
        let disk = two_batches().await.kill();
        let mut log = open(&disk).unwrap();
        let vote = log.get_log_reader().await.read_vote().await.unwrap();
        (vote, log.recovered().last.map(|last| last.index))
    });
    assert_eq!(right, (Some(Vote::new(1, 1)), Some(1)));
    assert_eq!(wrong, (None, Some(1)));
}

#[test]
fn a_flipped_bit_loses_an_acknowledged_batch() {
    let (right, wrong) = with_and_without(Mutant::DamagedTailCut, || async {
        let disk = two_batches().await.kill();
        let [file] = segments(&disk).try_into().unwrap();
        let mut bytes = disk.contents(&file);
        let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        bytes[end / SECTOR * SECTOR + 30] ^= 1;
        disk.set_contents(&file, bytes);
        (open(&disk).is_ok(), last(&disk))
    });
    assert_eq!(right, (false, None));
    assert_eq!(wrong, (true, Some(0)));
}
