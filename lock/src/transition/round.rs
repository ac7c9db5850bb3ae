//! The round-robin order of background work. All nodes must choose the same order, so it depends
//! only on the log index.

/// The rounds of one pass over the backlog, whose members are usually tenants.
pub(super) struct Round<M> {
    log_index: u64,
    /// The members that have not had their turn in this round, in reverse order.
    waiting: Vec<M>,
    /// The number of this round; `None` before the first.
    number: Option<u64>,
}

impl<M: Ord> Round<M> {
    pub(super) fn new(log_index: u64) -> Self {
        Self {
            log_index,
            waiting: Vec::new(),
            number: None,
        }
    }

    /// Returns the `work` of the next member that has any. Each new round consists of the sorted
    /// `members`, all of which must have work.
    ///
    /// One turn can use up the budget of an entry. So the remainder of the log index selects the
    /// member that starts, and the quotient numbers the first round. `work` receives the round's
    /// number, by which it can rotate through the member's kinds of work.
    pub(super) fn next<T>(
        &mut self,
        members: impl FnOnce() -> Vec<M>,
        work: impl Fn(&M, u64) -> Option<T>,
    ) -> Option<T> {
        while let Some(member) = self.waiting.pop() {
            if let Some(next) = work(&member, self.number?) {
                return Some(next);
            }
        }
        self.waiting = members();
        self.waiting.sort();
        self.waiting.dedup();
        let count = self.waiting.len() as u64;
        let first = self.log_index.checked_rem(count)?;
        self.waiting.rotate_left(usize::try_from(first).ok()?);
        self.waiting.reverse();
        let number = self
            .number
            .map_or(self.log_index / count, |last| last.wrapping_add(1));
        self.number = Some(number);
        work(&self.waiting.pop()?, number)
    }

    /// Counts a round of one member, whose work the caller has found by itself. Returns `false`, and
    /// counts nothing, during another round.
    pub(super) fn skip(&mut self) -> bool {
        if self.waiting.is_empty() {
            self.number = Some(
                self.number
                    .map_or(self.log_index, |last| last.wrapping_add(1)),
            );
        }
        self.waiting.is_empty()
    }
}
