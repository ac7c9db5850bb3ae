//! A client's workload: a random mix of operations designed to expose bugs in a lock server.

use std::thread;
use std::time::Duration;

use evermind_checker::history::numbering::numbered;
use evermind_checker::history::{Op, Reply};
use fastrand::Rng;

use crate::cluster::Cluster;
use crate::load::Load;
use crate::load::caller::{Caller, Operation};

/// Locks that all clients compete for. Each client also has one of its own.
const SHARED_KEYS: u64 = 8;
/// Locks whose leases are left to expire. Separate keys keep them from delaying other clients.
const BRIEF_KEYS: u64 = 12;
/// Long enough for any normal operation, and short enough that a run ends soon.
const LEASE_MS: u64 = 4_000;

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
            caller: Caller::new(cluster, load, number, number % 3 + 1),
            rng: Rng::with_seed(number + 1),
            rounds: 0,
            numbered_as: client_id(number, 0),
        }
    }

    /// Sends an operation until it is answered. Then its outcome is no longer needed.
    fn call(&mut self, operation: &Operation) -> Option<Reply> {
        let reply = self.caller.call_until_answered(operation);
        if let Some((client, sequence)) = operation.idempotency.as_deref().and_then(numbered) {
            self.caller.load.numbering.settle(client, sequence);
            if matches!(&reply, Some(Reply::Refused { code, .. }) if code == "client_expired") {
                self.numbered_as = client_id(self.caller.number, self.rounds);
            }
        }
        reply
    }

    /// Half of the operations are numbered, some have an `Idempotency-Key`, and the others neither.
    fn idempotency(&mut self, key: String) -> Option<String> {
        match self.rng.u8(..4) {
            0 => None,
            1 => Some(key),
            _ => Some(self.caller.load.numbering.begin(&self.numbered_as)),
        }
    }

    /// One acquisition, from the request until it ends.
    pub(crate) fn cycle(&mut self) {
        self.rounds += 1;
        let roll = self.rng.u64(..1_000);
        let expires = roll < 15;
        let disconnects = roll >= 980;
        let acquire = self.acquire(expires, disconnects);
        if disconnects {
            self.disconnect(&acquire);
            return;
        }
        let Some(reply) = self.call(&acquire) else {
            return;
        };
        let Reply::Granted { token, .. } = reply else {
            self.expect(&acquire, &reply, &[423, 409]);
            return;
        };
        self.caller.load.write(&acquire.key, &acquire.uuid, token);
        if expires {
            self.outlive(&acquire, token);
            return;
        }
        if roll < 200 {
            self.extend(&acquire);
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
        } else {
            format!("shared-{}", self.rng.u64(..SHARED_KEYS))
        };
        let lease_ms = match (expires, disconnects) {
            (true, _) => self.rng.u64(1_000..2_000),
            (_, true) => 1_000,
            _ => LEASE_MS,
        };
        let uuid = format!("{number}-{}", self.rounds);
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
            key,
            uuid,
            op,
            idempotency,
        }
    }

    /// Another operation on the same grant.
    fn operation(&mut self, of: &Operation, op: Op) -> Operation {
        let kind = match op {
            Op::Extend { .. } => "extend",
            _ => "release",
        };
        Operation {
            idempotency: self.idempotency(format!("{}-{kind}", of.uuid)),
            ..Operation::of(&of.key, &of.uuid, op)
        }
    }

    /// Disconnects during the request. Then retries it, releases the lock, or does nothing.
    fn disconnect(&mut self, acquire: &Operation) {
        let after = Duration::from_millis(self.rng.u64(1..=30));
        let _ = self.caller.disconnect_after(acquire, after);
        match self.rng.u8(..3) {
            0 => {
                let reply = self.call(acquire);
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

    fn extend(&mut self, acquire: &Operation) {
        let extend_by_ms = self.rng.u64(200..1_000);
        let extend = self.operation(acquire, Op::Extend { extend_by_ms });
        if let Some(reply) = self.call(&extend) {
            self.expect(&extend, &reply, &[404, 409]);
        }
    }

    /// 404 and 409 are expected: an earlier attempt may have released it, or it expired.
    fn release(&mut self, acquire: &Operation) {
        let release = self.operation(acquire, Op::Release);
        if let Some(reply) = self.call(&release) {
            self.expect(&release, &reply, &[404, 409]);
        }
    }

    /// Records a refusal with any other status as a failure.
    fn expect(&self, operation: &Operation, reply: &Reply, refusals: &[u16]) {
        if let Reply::Refused { status, code, .. } = reply
            && !refusals.contains(status)
        {
            let message = format!("{operation:?}: {status} {code}");
            self.caller.load.record_failure(message);
        }
    }
}

/// 32 hexadecimal digits.
fn client_id(number: u64, round: u64) -> String {
    format!("{number:016x}{round:016x}")
}
