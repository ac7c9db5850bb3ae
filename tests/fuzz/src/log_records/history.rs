//! The operations on a log before it is damaged, and the acknowledged ones among them.

use std::path::PathBuf;

use evermind_storage::log::LogStore;
use evermind_storage::testing::SimDisk;
use evermind_storage::types::{Entry, LogId, Vote};
use openraft::storage::RaftLogStorage;

use super::model::{Model, Op};
use super::support::{append, append_synced, entry, open, segments};
use super::{End, Step};
use crate::damage::SECTOR_BYTES;

/// The end of a log: the path of its last segment, and a sector of it.
type Place = (PathBuf, usize);

pub(super) struct History {
    pub(super) disk: SimDisk,
    log: LogStore,
    pub(super) term: u64,
    now: Model,
    pub(super) ops: Vec<Op>,
    pub(super) committed: Vec<LogId>,
    /// For each acknowledgement: the number of operations that it covers, and the end of the log.
    acknowledged: Vec<(usize, Place)>,
}

impl History {
    pub(super) fn new() -> Self {
        let disk = SimDisk::default();
        let log = open(&disk).expect("an empty disk");
        let mut history = Self {
            disk,
            log,
            term: 1,
            now: Model::default(),
            ops: Vec::new(),
            committed: Vec::new(),
            acknowledged: Vec::new(),
        };
        history.acknowledge();
        history
    }

    fn record(&mut self, op: Op) {
        self.now.apply(&op);
        self.ops.push(op);
    }

    /// Records that all operations so far are on disk.
    fn acknowledge(&mut self) {
        let place = written_end(&self.disk);
        self.acknowledged.push((self.ops.len(), place));
    }

    fn batch(&mut self, lengths: &[u8]) -> Vec<Entry> {
        let next = self.now.next_index();
        let lengths = lengths.iter().take(6);
        let batch: Vec<Entry> = (next..)
            .zip(lengths)
            .map(|(index, length)| entry(self.term, index, usize::from(*length) * 9))
            .collect();
        for entry in &batch {
            self.record(Op::Append(entry.clone()));
        }
        batch
    }

    pub(super) async fn step(&mut self, step: &Step) {
        match step {
            Step::Append(lengths) => {
                let batch = self.batch(lengths);
                append_synced(&mut self.log, batch).await;
            }
            Step::Vote(node) => {
                self.term += 1;
                self.vote(Vote::new(self.term, u64::from(*node))).await;
            }
            Step::Truncate(back) => {
                // openraft never truncates committed entries.
                let floor = self.committed.last().map_or(0, |id| id.index);
                let ids = self.now.entries.iter().rev().map(|e| e.log_id);
                let after = ids.filter(|id| id.index >= floor).nth((*back).into());
                let Some(after) = after else {
                    return;
                };
                self.record(Op::Truncate(after));
                self.term += 1;
                let truncated = self.log.truncate_after(Some(after)).await;
                truncated.expect("no faults");
            }
            Step::Purge(back) => {
                let upto = if *back > 250 {
                    // An installed snapshot can be ahead of the log.
                    LogId::new_term_index(self.term, self.now.next_index() + 3)
                } else {
                    let mut ids = self.now.entries.iter().rev().map(|e| e.log_id);
                    match ids.nth((*back).into()) {
                        Some(id) => id,
                        None => return,
                    }
                };
                self.record(Op::Purge(upto));
                self.log.purge(upto).await.expect("no faults");
                // A purge is not acknowledged, but the vote after it is.
                self.term += 1;
                self.vote(Vote::new(self.term, 1)).await;
            }
            Step::Committed(back) => {
                let mut ids = self.now.entries.iter().rev().map(|e| e.log_id);
                let Some(id) = ids.nth((*back).into()) else {
                    return;
                };
                if self.committed.last() < Some(&id) {
                    self.committed.push(id);
                    self.log.save_committed(Some(id)).await.expect("no faults");
                }
                return;
            }
            Step::Kill => {
                self.log.shutdown().await;
                self.reopen(self.disk.kill()).await;
            }
            Step::PowerCut(seed) => self.reopen(self.disk.power_cut((*seed).into())).await,
        }
        self.acknowledge();
    }

    async fn vote(&mut self, vote: Vote) {
        self.record(Op::Vote(vote));
        self.log.save_vote(&vote).await.expect("no faults");
    }

    /// Opens the log on another disk. Everything was acknowledged, so everything must be there.
    async fn reopen(&mut self, disk: SimDisk) {
        self.disk = disk;
        self.log = open(&self.disk).expect("nothing is damaged");
        assert_eq!(
            Model::read(&mut self.log).await.expect("no faults"),
            self.now
        );
    }

    /// Stops the last process and closes the log.
    pub(super) async fn end(mut self, end: &End) -> Self {
        match end {
            End::Shutdown => {
                self.log.shutdown().await;
                self.disk = self.disk.kill();
            }
            End::PowerCut { entries, seed } => {
                let batch = self.batch(entries);
                // The batch is written but never synced.
                let calls = self.disk.calls();
                self.disk
                    .fail_at(calls + 1, evermind_storage::testing::Fault::PowerOff);
                let ack = append(&mut self.log, batch).await.expect("only queued");
                // The append fails, unless the batch took more than one frame, or none.
                _ = ack.await;
                self.disk = self.disk.power_cut((*seed).into());
            }
        }
        self
    }

    /// Returns the number of operations after which the model equals `found`.
    pub(super) fn prefix(&self, found: &Model) -> Option<usize> {
        let mut model = Model::default();
        let mut at = None;
        for done in 0..=self.ops.len() {
            if model == *found {
                at = Some(done);
            }
            if let Some(op) = self.ops.get(done) {
                model.apply(op);
            }
        }
        at
    }

    /// Returns `true` if the missing acknowledged operations are explained by the one undetectable
    /// kind of damage: sectors at the very end of the log became zero, just as if they had never
    /// been written. Then every lost frame after the first one is completely zero, and the first
    /// one has at least one zero sector.
    pub(super) fn may_be_lost(&self, kept: usize, sound: &SimDisk, found: &SimDisk) -> bool {
        let lost = self.acknowledged.windows(2).filter(|pair| pair[1].0 > kept);
        let mut zeroed = 0;
        for (number, pair) in lost.enumerate() {
            let (from, to) = (&pair[0].1, &pair[1].1);
            for file in segments(sound) {
                let was = sound.contents(&file);
                let is = found.contents(&file);
                // A segment's head is older than the frames after it.
                for sector in 1..was.len() / SECTOR_BYTES {
                    let place = (file.clone(), sector);
                    if place < *from || place >= *to {
                        continue;
                    }
                    let bytes = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
                    let zero = |image: &[u8]| {
                        let sector = image.get(bytes.clone());
                        sector.is_none_or(|bytes| bytes.iter().all(|byte| *byte == 0))
                    };
                    if !zero(&was) {
                        if zero(&is) {
                            zeroed += 1;
                        } else if number > 0 {
                            return false;
                        }
                    }
                }
            }
        }
        zeroed > 0
    }
}

/// Returns the position after the last sector that is not zero.
fn written_end(disk: &SimDisk) -> Place {
    let last = segments(disk).pop().expect("a log has a segment");
    let bytes = disk.contents(&last);
    let written = bytes.iter().rposition(|byte| *byte != 0);
    (last, written.map_or(0, |at| at / SECTOR_BYTES + 1))
}
