//! A client's workload: a random mix of operations designed to expose bugs in a lock server.

mod burst;
mod options;

use std::time::Duration;
use std::{slice, thread};

use evermind_checker::history::numbering::numbered;
use evermind_checker::history::sessions::SessionOp;
use evermind_checker::history::{Op, Record, Reply};
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::load::caller::Caller;
use crate::load::operation::{Awaits, Operation};
use crate::load::{Load, redis};

/// Locks that all clients compete for. Each client also has one of its own.
const SHARED_KEYS: u64 = 8;
/// Locks whose leases are left to expire. Separate keys keep them from delaying other clients.
const BRIEF_KEYS: u64 = 12;
/// Long enough for any normal operation, and short enough that a run ends soon.
const LEASE_MS: u64 = 4_000;
/// Share of the single operations that are sent as a batch.
const BATCHED_PERCENT: u8 = 20;

#[derive(Debug)]
pub(crate) struct Worker<'a> {
    caller: Caller<'a>,
    rng: Rng,
    rounds: u64,
    /// The id under which it numbers its operations.
    numbered_as: String,
}

impl<'a> Worker<'a> {
    pub(crate) fn new(cluster: &Cluster, load: &'a Load, number: u64) -> Self {
        Self {
            caller: Caller::new(
                cluster,
                load,
                number,
                number % cluster.ids().len() as u64 + 1,
            ),
            rng: Rng::with_seed(number + 1),
            rounds: 0,
            numbered_as: client_id(number, 0),
        }
    }

    /// Sends an operation until it is answered, at first alone or as a batch.
    fn call(&mut self, operation: &Operation) -> Option<Record> {
        let is_batchable = matches!(
            operation.op,
            Op::Acquire { .. }
                | Op::Extend { .. }
                | Op::Renew { .. }
                | Op::Release
                | Op::Session(SessionOp::KeepAlive)
        );
        if is_batchable && self.happens(BATCHED_PERCENT) {
            return self.call_together(slice::from_ref(operation)).pop()?;
        }
        let record = self.caller.insist(operation);
        self.finish(operation, record.as_ref());
        record
    }

    fn call_together(&mut self, operations: &[Operation]) -> Vec<Option<Record>> {
        let records = self.caller.insist_in_batch(operations);
        for (operation, record) in operations.iter().zip(&records) {
            self.finish(operation, record.as_ref());
        }
        records
    }

    /// Settles an operation, and records an unexpected refusal as a failure.
    fn finish(&mut self, operation: &Operation, record: Option<&Record>) {
        if let Some((client, sequence)) = operation.idempotency.as_deref().and_then(numbered) {
            self.caller.load.numbering.settle(client, sequence);
        }
        let Some(Reply::Refused { status, code, .. }) = record.map(|record| &record.reply) else {
            return;
        };
        if code == "client_expired" {
            self.numbered_as = client_id(self.caller.number, self.rounds);
        }
        let expected: &[u16] = match operation.op {
            Op::Acquire { .. } if operation.options.session.is_some() => &[404, 409, 423],
            Op::Acquire { .. } => &[409, 423],
            // An earlier attempt may have ended the lock or the session, or it expired.
            _ => &[404, 409],
        };
        if !expected.contains(status) {
            let message = format!("{operation:?}: {status} {code}");
            self.caller.load.record_failure(message);
        }
    }

    /// Half of the operations are numbered, some have an `Idempotency-Key`, and the others neither.
    fn idempotency(&mut self, key: String) -> Option<String> {
        match self.rng.u8(..4) {
            0 => None,
            1 => Some(key),
            _ => Some(self.caller.load.numbering.begin(&self.numbered_as)),
        }
    }

    /// One round of the workload. Three of eight clients use options.
    pub(crate) fn cycle(&mut self) {
        self.rounds += 1;
        if self.caller.number % 8 >= 5 {
            self.cycle_with_options();
        } else if self.happens(5) {
            self.burst();
        } else {
            self.cycle_with_lease();
        }
    }

    fn uuid(&self) -> String {
        format!("{}-{}", self.caller.number, self.rounds)
    }

    /// One acquisition of a plain lease, from the request until it ends.
    fn cycle_with_lease(&mut self) {
        let roll = self.rng.u64(..1_000);
        let expires = roll < 15;
        let disconnects = roll >= 980;
        let acquire = self.acquire(expires, disconnects);
        if disconnects {
            self.disconnect(&acquire);
            return;
        }
        let reply = self.call(&acquire).map(|record| record.reply);
        let Some(Reply::Granted { token, .. }) = reply else {
            return;
        };
        self.caller.load.write(&acquire.key, &acquire.uuid, token);
        if expires {
            self.outlive(&acquire, token);
            return;
        }
        if roll < 200 {
            self.extend(&acquire, token);
        }
        if roll < 350 {
            let read = Operation::of(&acquire.key, &acquire.uuid, Op::Read);
            let _ = self.call(&read);
        }
        // Holds the lock, so that a queue forms.
        thread::sleep(Duration::from_millis(self.rng.u64(..8)));
        self.release(&acquire);
    }

    fn happens(&mut self, percent: u8) -> bool {
        self.rng.u8(..100) < percent
    }

    fn acquire(&mut self, expires: bool, disconnects: bool) -> Operation {
        let number = self.caller.number;
        let key = if expires {
            format!("brief-{}", self.rng.u64(..BRIEF_KEYS))
        } else if self.happens(40) {
            format!("own-{number}")
        } else if self.happens(6) {
            redis::KEYS[self.rng.usize(..redis::KEYS.len())].to_owned()
        } else {
            format!("shared-{}", self.rng.u64(..SHARED_KEYS))
        };
        let lease_ms = match (expires, disconnects) {
            (true, _) => self.rng.u64(1_000..2_000),
            (_, true) => 1_000,
            _ => LEASE_MS,
        };
        let uuid = self.uuid();
        let waits = !self.happens(15);
        let op = Op::Acquire {
            lease_ms,
            retry_attempts: if waits { 25 } else { 0 },
            retry_delay_ms: 100,
            retry_jitter_ms: 0,
            fifo: self.happens(50),
        };
        let idempotency = self.idempotency(format!("{uuid}-acquire"));
        Operation {
            idempotency,
            ..Operation::of(&key, &uuid, op)
        }
    }

    /// Another operation on the same grant.
    fn operation(&mut self, of: &Operation, op: Op) -> Operation {
        let kind = match op {
            Op::Extend { .. } => "extend",
            _ => "release",
        };
        let awaits = match (&op, self.rng.u8(..100)) {
            (Op::Release, 0..3) => Awaits::Acceptance,
            (Op::Release, 3..70) => Awaits::AcceptanceAndOutcome,
            _ => Awaits::Outcome,
        };
        Operation {
            idempotency: self.idempotency(format!("{}-{kind}", of.uuid)),
            op,
            awaits,
            ..of.clone()
        }
    }

    /// Disconnects during the request. Then retries it, releases the lock, or does nothing.
    fn disconnect(&mut self, acquire: &Operation) {
        let after = Duration::from_millis(self.rng.u64(1..=30));
        let _ = self.caller.disconnect_after(acquire, after);
        match self.rng.u8(..3) {
            0 => {
                let reply = self.call(acquire).map(|record| record.reply);
                if let Some(Reply::Granted { .. }) = reply {
                    self.release(acquire);
                }
            }
            1 => self.release(acquire),
            _ => {}
        }
    }

    /// Sleeps past the end of the lease, and then writes as if the lock were still held.
    fn outlive(&mut self, acquire: &Operation, token: u64) {
        if self.happens(50) {
            return;
        }
        let Op::Acquire { lease_ms, .. } = acquire.op else {
            return;
        };
        thread::sleep(Duration::from_millis(lease_ms + self.rng.u64(..500)));
        self.caller.load.write(&acquire.key, &acquire.uuid, token);
    }

    fn extend(&mut self, acquire: &Operation, token: u64) {
        let extend = if self.rng.bool() {
            let extend_by_ms = self.rng.u64(200..1_000);
            self.operation(acquire, Op::Extend { extend_by_ms })
        } else {
            let at_least_ms = self.rng.u64(200..2_000);
            Operation {
                op: Op::Renew { at_least_ms, token },
                idempotency: None,
                awaits: Awaits::Outcome,
                ..acquire.clone()
            }
        };
        self.call(&extend);
    }

    fn release(&mut self, acquire: &Operation) {
        let release = self.operation(acquire, Op::Release);
        self.call(&release);
    }
}

/// 32 hexadecimal digits.
fn client_id(number: u64, round: u64) -> String {
    format!("{number:016x}{round:016x}")
}
