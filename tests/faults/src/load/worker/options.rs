//! A workload with every kind of lock, sessions, `maxHold`, `lockDelay` and `after`.

use std::thread;
use std::time::Duration;

use evermind_checker::history::options::Options;
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{Op, Record, Reply};
use evermind_lock::claim::LockMode;

use super::Worker;
use crate::load::operation::Operation;

/// Each group of this many clients has its own locks, so that the queues do not grow with the load.
const GROUP: u64 = 16;
/// The keys of multi-key requests and of pools, in byte order.
const KEY_SETS: [&[&str]; 3] = [&["a", "b"], &["b", "c"], &["a", "b", "c"]];
const PERMITS: u32 = 4;

impl Worker<'_> {
    /// One acquisition with options, or one session with its locks.
    pub(super) fn cycle_with_options(&mut self) {
        if self.happens(15) {
            self.use_session();
        } else {
            self.use_lock(None);
        }
    }

    fn use_session(&mut self) {
        let ttl_ms = self.rng.u64(1_000..2_000);
        let open = Operation {
            idempotency: self.idempotency(format!("{}-open", self.uuid())),
            ..for_session("", SessionOp::Open { ttl_ms })
        };
        let opened = self.call(&open);
        let Some(opened) = opened.filter(|open| matches!(open.reply, Reply::SessionOpen(_))) else {
            return;
        };
        let id = &opened.uuid;
        for _ in 0..self.rng.u8(1..=3) {
            self.rounds += 1;
            self.use_lock(Some(id));
            self.call(&for_session(id, SessionOp::KeepAlive));
        }
        // The other sessions expire.
        if self.happens(80) {
            self.call(&for_session(id, SessionOp::Close));
        }
    }

    fn acquire_with_options(&mut self, session: Option<&str>) -> Operation {
        let group = self.caller.number / GROUP;
        let key = |name: &str| format!("shared-{group}-{name}");
        let lease_ms = session.map_or_else(|| self.rng.u64(200..800), |_| 0);
        let max_hold_ms = lease_ms + self.rng.u64(200..1_000);
        let mut options = Options {
            session: session.map(str::to_owned),
            max_hold_ms: self.happens(30).then_some(max_hold_ms),
            ..Options::default()
        };
        let name = match self.rng.u8(..12) {
            0 | 1 => {
                let names = KEY_SETS[self.rng.usize(..KEY_SETS.len())];
                options.keys = names.iter().copied().map(key).collect();
                names[0]
            }
            2..=4 => {
                options.mode = LockMode::Permits {
                    permits: self.rng.u32(1..PERMITS),
                    limit: PERMITS,
                };
                "semaphore"
            }
            5..=7 => {
                options.mode = LockMode::Shared;
                "read-write"
            }
            8 | 9 => {
                let names = KEY_SETS[self.rng.usize(..KEY_SETS.len())];
                options.any_of = names.iter().copied().map(key).collect();
                names[0]
            }
            _ => {
                if self.happens(40) {
                    options.lock_delay_ms = self.rng.u64(100..500);
                }
                ["a", "b", "c", "read-write"][self.rng.usize(..4)]
            }
        };
        let op = Op::Acquire {
            lease_ms,
            retry_attempts: if self.happens(15) { 0 } else { 10 },
            retry_delay_ms: 100,
            retry_jitter_ms: 0,
            fifo: self.happens(30),
        };
        let uuid = self.uuid();
        Operation {
            options,
            idempotency: self.idempotency(format!("{uuid}-acquire")),
            ..Operation::of(&key(name), &uuid, op)
        }
    }

    fn use_lock(&mut self, session: Option<&str>) {
        let mut acquire = self.acquire_with_options(session);
        if self.happens(2) {
            self.disconnect(&acquire);
            return;
        }
        let Some(granted) = self.call(&acquire) else {
            return;
        };
        let Reply::Granted { token, .. } = granted.reply else {
            return;
        };
        acquire.key.clone_from(&granted.key);
        self.write(&granted, token);
        match (self.rng.u8(..4), session) {
            (0, _) => drop(self.call(&Operation::of(&acquire.key, &acquire.uuid, Op::Read))),
            (1, Some(id)) => drop(self.call(&for_session(id, SessionOp::KeepAlive))),
            (1, None) => self.extend(&acquire, token),
            _ => {}
        }
        thread::sleep(Duration::from_millis(self.rng.u64(..40)));
        self.write(&granted, token);
        let has_delay = acquire.options.lock_delay_ms > 0;
        if self.happens(if has_delay { 40 } else { 5 }) {
            // The lock ends with its lease, its `maxHold` or its session.
            return;
        }
        let mut release = self.operation(&acquire, Op::Release);
        if self.happens(15) {
            release.options.after_ms = self.rng.u64(50..300);
        }
        self.call(&release);
    }

    /// Writes to the store of each lock of a grant.
    fn write(&self, granted: &Record, token: u64) {
        let fence_from = match granted.details.options.mode {
            LockMode::Exclusive => None,
            LockMode::Shared => granted.details.fence_from,
            // The tokens of a semaphore do not order its holders.
            LockMode::Permits { .. } => return,
        };
        let load = self.caller.load;
        for key in granted.locks() {
            load.write_as(key, &granted.uuid, token, fence_from);
        }
    }
}

fn for_session(id: &str, op: SessionOp) -> Operation {
    Operation::of("", id, Op::Session(op))
}
