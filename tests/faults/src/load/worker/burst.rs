//! Batches of several operations.

use evermind_checker::history::{Op, Reply};

use super::Worker;
use crate::load::operation::Operation;

impl Worker<'_> {
    /// Acquires several locks in one batch, and then extends or releases them in another.
    pub(super) fn burst(&mut self) {
        let mut acquires = vec![self.acquire(false, false)];
        for place in 0..self.rng.u8(1..6) {
            self.rounds += 1;
            let key = format!("own-{}-{place}", self.caller.number);
            acquires.push(Operation {
                key,
                ..self.acquire(false, false)
            });
        }
        let (mut next, mut extended) = (Vec::new(), Vec::new());
        for (acquire, record) in acquires.iter().zip(self.call_together(&acquires)) {
            let Some(Reply::Granted { token, .. }) = record.map(|record| record.reply) else {
                continue;
            };
            self.caller.load.write(&acquire.key, &acquire.uuid, token);
            if self.happens(30) {
                next.push(self.operation(acquire, Op::Extend { extend_by_ms: 200 }));
                extended.push(acquire);
            } else {
                next.push(self.operation(acquire, Op::Release));
            }
        }
        if !next.is_empty() {
            self.call_together(&next);
        }
        for acquire in extended {
            self.release(acquire);
        }
    }
}
