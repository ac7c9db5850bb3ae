//! Tracks the accepted releases among the open operations.
//!
//! Operations from different threads can reach the proposer in any order. Each batch therefore
//! begins with all unsent operations up to the newest accepted release, and a read waits until all
//! of those have finished. So one sequence number orders later commands and reads after every
//! accepted release.

use std::collections::VecDeque;

use tokio::sync::oneshot;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Accepted {
    /// The sequence number of the newest accepted release; 0 if there was none.
    pub(super) newest: u64,
    /// The time at which the held releases are proposed, unless something else arrives first.
    pub(super) held_until: Option<Instant>,
    /// The reads that wait, each with `newest` at its arrival. Each node has one read at a time.
    reads: VecDeque<(u64, oneshot::Sender<()>)>,
}

impl Accepted {
    /// Returns a channel that gets a message once the releases accepted so far have finished.
    pub(super) fn subscribe(&mut self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.reads.retain(|(_, read)| !read.is_closed());
        self.reads.push_back((self.newest, sender));
        receiver
    }

    /// Wakes the reads that waited only for operations below `sequence`.
    pub(super) fn finished_below(&mut self, sequence: u64) {
        while let Some((_, read)) = self.reads.pop_front_if(|(newest, _)| *newest < sequence) {
            let _ = read.send(());
        }
    }
}
