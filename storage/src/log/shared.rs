//! State shared by the store, its readers and its background jobs.

use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use super::LogOptions;
use super::error::{DiskError, LogFailure};
use super::memory::{Memory, Spare};
use super::segment;
use crate::blocking::{BlockingExecutor, Signal};
use crate::disk::{Disk, RELIEVE_SHORTAGE};
use crate::types::LogId;

/// The state of the latest write of a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VoteWrite {
    /// No vote was written since the log was opened.
    None,
    /// The vote is not on disk yet.
    Pending,
    /// The vote is on disk.
    Synced {
        /// The Raft term of the vote.
        term: u64,
        /// The time that the write took.
        duration: Duration,
    },
}

pub(super) struct SharedLog {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) executor: Arc<dyn BlockingExecutor>,
    pub(super) dir: PathBuf,
    pub(super) options: LogOptions,
    pub(super) signal: Arc<Signal>,
    /// The log's in-memory state. Never locked across an await or a disk operation.
    memory: Mutex<Memory>,
    /// Notified whenever the queue becomes shorter or the log stops.
    pub(super) drained: Notify,
    pub(super) failed: watch::Sender<Option<LogFailure>>,
    pub(super) last_synced: watch::Sender<Option<LogId>>,
    pub(super) vote_writes: watch::Sender<VoteWrite>,
}

impl SharedLog {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        executor: Arc<dyn BlockingExecutor>,
        dir: PathBuf,
        options: LogOptions,
        memory: Memory,
        last_synced: watch::Sender<Option<LogId>>,
    ) -> Self {
        Self {
            disk,
            executor,
            dir,
            options,
            signal: Arc::default(),
            memory: Mutex::new(memory),
            drained: Notify::new(),
            failed: watch::channel(None).0,
            last_synced,
            vote_writes: watch::Sender::new(VoteWrite::None),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock()
    }

    /// Locks the log's in-memory state. Fails if a disk error has stopped the log.
    pub(super) fn live(&self) -> Result<MutexGuard<'_, Memory>, LogFailure> {
        let memory = self.lock();
        match &memory.failure {
            Some(failure) => Err(failure.clone()),
            None => Ok(memory),
        }
    }

    /// Locks the log's in-memory state for a write. Fails if the log has stopped or is closing.
    pub(super) fn writable(&self) -> Result<MutexGuard<'_, Memory>, LogFailure> {
        let memory = self.live()?;
        if memory.closing {
            let closed = io::Error::new(io::ErrorKind::BrokenPipe, "the log is closed");
            return Err(DiskError::at("write to", &self.dir)(closed).into());
        }
        Ok(memory)
    }

    /// Waits until `done` returns true, calling it again whenever the write queue shrinks.
    pub(super) async fn until(&self, done: impl Fn(&Memory) -> bool) {
        loop {
            // Register before the check, or a notification in between would be lost.
            let mut drained = pin!(self.drained.notified());
            drained.as_mut().enable();
            if done(&self.lock()) {
                return;
            }
            drained.await;
        }
    }

    pub(super) fn start_write(&self) {
        self.signal.notify();
    }

    /// Stops accepting records. Records that are already queued are still written.
    pub(super) fn close(&self) {
        self.lock().closing = true;
        self.signal.notify();
    }

    /// Stops the log permanently and fails all queued writes. Only the first failure is kept.
    pub(super) fn fail(&self, failure: LogFailure) {
        let mut memory = self.lock();
        if memory.failure.is_some() {
            return;
        }
        tracing::error!(%failure, "the log stopped: no further writes are accepted or acknowledged");
        memory.failure = Some(failure.clone());
        // Release the lock before the callbacks: they may use the log.
        let queue = std::mem::take(&mut memory.queue);
        drop(memory);
        for batch in queue {
            batch.fail(&failure);
        }
        self.failed.send_replace(Some(failure));
        self.drained.notify_waiters();
        self.signal.notify();
    }

    /// Starts to allocate the next segment, unless that has begun already.
    pub(super) fn make_spare(self: &Arc<Self>) {
        match &mut self.lock().spare {
            spare @ Spare::None => *spare = Spare::Making,
            Spare::Making | Spare::Ready(_) => return,
        }
        let shared = Arc::clone(self);
        let job = move || {
            let made = segment::make_blank(
                &*shared.disk,
                &shared.dir,
                segment::SPARE,
                shared.options.segment_bytes,
            );
            match made {
                Ok(blank) => shared.lock().spare = Spare::Ready(blank),
                // The current segment still has room. When it is full, the writer tries again.
                Err(error) if error.is_shortage() => {
                    tracing::warn!(%error, "the next log segment is postponed: writes wait when the current one is used up; hint: {RELIEVE_SHORTAGE}");
                    shared.lock().spare = Spare::None;
                }
                Err(error) => {
                    shared.lock().spare = Spare::None;
                    shared.fail(error.into());
                }
            }
            shared.drained.notify_waiters();
        };
        self.executor.spawn("log-spare", Box::new(job));
    }
}
