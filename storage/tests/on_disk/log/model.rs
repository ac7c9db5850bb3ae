//! A model of the log in memory, and random histories that compare the log with it across crashes.

use std::io;

use evermind_storage::log::{LogOpenError, LogStore};
use evermind_storage::testing::SimDisk;
use evermind_storage::types::{Entry, LogId, Vote};
use futures_util::{FutureExt, StreamExt};
use openraft::storage::{RaftLogReader, RaftLogStorage};
use tokio::sync::oneshot;

use super::support::{Rng, append, entries, entry, id, open};

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Model {
    pub(crate) vote: Option<Vote>,
    pub(crate) purged: Option<LogId>,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Debug, Clone)]
pub(crate) enum Op {
    Append(Entry),
    Vote(Vote),
    Truncate(LogId),
    Purge(LogId),
}

impl Model {
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries.last().map_or(self.purged, |e| Some(e.log_id))
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }

    pub(crate) fn apply(&mut self, op: &Op) {
        match op {
            Op::Append(entry) => self.entries.push(entry.clone()),
            Op::Vote(vote) => self.vote = Some(*vote),
            Op::Truncate(after) => self.entries.retain(|e| e.log_id.index <= after.index),
            Op::Purge(upto) => {
                self.entries.retain(|e| e.log_id.index > upto.index);
                self.purged = Some(*upto);
            }
        }
    }

    /// Reads the state of a log through openraft's interface.
    pub(crate) async fn read(log: &mut LogStore) -> io::Result<Self> {
        let state = log.get_log_state().await?;
        let model = Self {
            vote: log.get_log_reader().await.read_vote().await?,
            purged: state.last_purged_log_id,
            entries: entries(log).await?,
        };
        assert_eq!(state.last_log_id, model.last());
        Ok(model)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    Kill,
    PowerCut,
}

/// One disk and the log that must be on it.
pub(crate) struct History {
    pub(crate) disk: SimDisk,
    rng: Rng,
    term: u64,
    /// The state that is certainly on disk.
    base: Model,
    /// The state of the running log.
    now: Model,
    /// The operations since `base`, in order.
    ops: Vec<Op>,
    /// The number of `ops` that were acknowledged.
    acked: usize,
    /// Pending appends, each with the number of `ops` that are on disk once it is acknowledged.
    waiting: Vec<(usize, oneshot::Receiver<io::Result<()>>)>,
    /// All commit points that were ever saved.
    committed: Vec<LogId>,
    pub(crate) acknowledged: usize,
}

impl History {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            disk: SimDisk::default(),
            rng: Rng(seed),
            term: 1,
            base: Model::default(),
            now: Model::default(),
            ops: Vec::new(),
            acked: 0,
            waiting: Vec::new(),
            committed: Vec::new(),
            acknowledged: 0,
        }
    }

    /// Opens the log, compares it with the model, runs some steps and crashes. Errors are allowed
    /// in between, but the next round must find everything that was acknowledged.
    pub(crate) async fn round(&mut self, steps: u64, crash: Crash) -> Result<(), String> {
        match open(&self.disk) {
            Ok(mut log) => {
                if self.compare(&mut log).await? {
                    for _ in 0..steps {
                        if self.step(&mut log).await.is_err() {
                            self.after_failure(&mut log).await?;
                            break;
                        }
                        self.receive_acknowledgements()?;
                    }
                }
            }
            Err(LogOpenError::Io { .. }) if self.disk.faults_hit() > 0 => {}
            Err(error) => return Err(format!("refused: {error}")),
        }
        self.receive_acknowledgements()?;
        self.waiting.clear();
        self.disk = match crash {
            Crash::Kill => self.disk.kill(),
            Crash::PowerCut => self.disk.power_cut(self.rng.next()),
        };
        Ok(())
    }

    /// Checks that the log equals the model after some prefix of `ops` that includes all
    /// acknowledged ones. Returns false if the log could not be read.
    async fn compare(&mut self, log: &mut LogStore) -> Result<bool, String> {
        let (Ok(found), Ok(committed)) = (Model::read(log).await, log.read_committed().await)
        else {
            return Ok(false);
        };
        let mut model = self.base.clone();
        let mut at = None;
        for done in 0..=self.ops.len() {
            if done >= self.acked && model == found {
                at = Some(done);
            }
            if let Some(op) = self.ops.get(done) {
                model.apply(op);
            }
        }
        if at.is_none() {
            return Err(format!(
                "no prefix of the operations with the {} acknowledged ones of {} gives what was \
                 found: vote {:?}, purged {:?}, entries {:?}",
                self.acked,
                self.ops.len(),
                found.vote,
                found.purged,
                found.entries.iter().map(|e| e.log_id).collect::<Vec<_>>(),
            ));
        }
        if let Some(committed) = committed
            && (!self.committed.contains(&committed) || Some(committed) > found.last())
        {
            return Err(format!(
                "commit point {committed} was never saved, or is past the log"
            ));
        }
        self.now = found.clone();
        (self.base, self.acked) = (found, 0);
        self.ops.clear();
        Ok(true)
    }

    fn ask(&mut self, op: Op) {
        self.now.apply(&op);
        self.ops.push(op);
    }

    async fn step(&mut self, log: &mut LogStore) -> io::Result<()> {
        match self.rng.below(20) {
            0..=9 => {
                let count = 1 + self.rng.below(5);
                let mut batch = Vec::new();
                let next = self.now.next_index();
                for index in next..next + count {
                    let bytes = *self.rng.pick(&[0, 40, 90, 300, 1100, 2500]);
                    batch.push(entry(self.term, index, bytes));
                }
                for entry in &batch {
                    self.ask(Op::Append(entry.clone()));
                }
                let ack = append(log, batch).await?;
                self.waiting.push((self.ops.len(), ack));
            }
            10 => {
                self.term += 1;
                let vote = Vote::new(self.term, self.rng.below(3));
                self.ask(Op::Vote(vote));
                log.save_vote(&vote).await?;
                self.acked = self.ops.len();
            }
            11 => self.truncate(log).await?,
            12 if self.now.last().is_some() => {
                // An installed snapshot can be ahead of the log.
                let upto = if self.rng.once_in(8) {
                    id(self.term, self.now.next_index() + self.rng.below(5))
                } else if self.now.entries.is_empty() {
                    return Ok(());
                } else {
                    self.rng.pick(&self.now.entries).log_id
                };
                self.ask(Op::Purge(upto));
                log.purge(upto).await?;
            }
            13 | 14 if !self.now.entries.is_empty() => {
                let committed = self.rng.pick(&self.now.entries).log_id;
                if self.committed.last() < Some(&committed) {
                    self.committed.push(committed);
                    log.save_committed(Some(committed)).await?;
                }
            }
            15 | 16 => read_some(log, &self.now, &mut self.rng).await?,
            _ => {
                for _ in 0..self.rng.below(4) {
                    tokio::task::yield_now().await;
                }
            }
        }
        Ok(())
    }

    /// Never truncates committed entries, like openraft.
    async fn truncate(&mut self, log: &mut LogStore) -> io::Result<()> {
        let floor = self.committed.last().map_or(0, |id| id.index);
        let cut: Vec<_> = self.now.entries.iter().map(|e| e.log_id).collect();
        let cut: Vec<_> = cut.into_iter().filter(|id| id.index >= floor).collect();
        if cut.is_empty() {
            return Ok(());
        }
        let after = *self.rng.pick(&cut);
        self.ask(Op::Truncate(after));
        self.term += 1;
        log.truncate_after(Some(after)).await?;
        self.acked = self.ops.len();
        Ok(())
    }

    fn receive_acknowledgements(&mut self) -> Result<(), String> {
        let mut silent = false;
        let mut still = Vec::new();
        for (ops, mut ack) in std::mem::take(&mut self.waiting) {
            match ack.try_recv() {
                Ok(Ok(())) if silent => return Err("acknowledged out of order".into()),
                Ok(Ok(())) => {
                    self.acked = self.acked.max(ops);
                    self.acknowledged += 1;
                }
                Ok(Err(_)) | Err(oneshot::error::TryRecvError::Closed) => silent = true,
                Err(oneshot::error::TryRecvError::Empty) => {
                    silent = true;
                    still.push((ops, ack));
                }
            }
        }
        self.waiting = still;
        Ok(())
    }

    /// After a failure, every operation must return an error.
    async fn after_failure(&mut self, log: &mut LogStore) -> Result<(), String> {
        for _ in 0..4 {
            tokio::task::yield_now().await;
        }
        self.receive_acknowledgements()?;
        if !self.waiting.is_empty() {
            return Err("the log failed, but an append was not notified".into());
        }
        if log.failed().now_or_never().is_none() {
            return Err("the log failed without reporting it".into());
        }
        let next = self.now.next_index();
        let refused = append(log, vec![entry(self.term, next, 0)]).await.is_err()
            && log.save_vote(&Vote::new(self.term, 1)).await.is_err()
            && log.truncate_after(None).await.is_err()
            && log.purge(id(self.term, next)).await.is_err()
            && log.save_committed(Some(id(1, 0))).await.is_err();
        if !refused {
            return Err("the log accepted an operation after it failed".into());
        }
        Ok(())
    }
}

/// Reads part of the log in one of the possible ways and compares it with the model.
async fn read_some(log: &mut LogStore, now: &Model, rng: &mut Rng) -> io::Result<()> {
    let start = rng.below(now.next_index() + 2);
    let end = start + rng.below(12);
    let inside = |e: &&Entry| (start..end).contains(&e.log_id.index);
    let expected: Vec<Entry> = now.entries.iter().filter(inside).cloned().collect();
    let mut reader = log.get_log_reader().await;
    match rng.below(3) {
        0 => assert_eq!(reader.try_get_log_entries(start..end).await?, expected),
        1 => {
            let some = reader.limited_get_log_entries(start, end).await?;
            assert_eq!(some.is_empty(), expected.is_empty());
            assert_eq!(some, expected[..some.len()]);
        }
        _ => {
            let stream = reader.entries_stream(start..end).await;
            let read: Vec<_> = stream.collect().await;
            let read: io::Result<Vec<_>> = read.into_iter().collect();
            assert_eq!(read?, expected);
        }
    }
    Ok(())
}
