//! Runs Lua scripts in a transaction. ADR 23 explains the limits.
//!
//! Tenants share no interpreter, and calls share no state. A script runs on the thread of its
//! connection, so a tenant whose scripts are slow must pause between them.

mod budget;
mod convert;
mod interpreter;

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use evermind_api::Intent;
use evermind_lock::names::TenantId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};

use self::budget::Stopwatch;
pub(crate) use self::interpreter::Interpreter;
use crate::error::Error;

/// Maximum idle interpreters of a node. A new one takes about as long as ten scripts.
const IDLE_INTERPRETERS_MAX: usize = 256;
/// The CPU time of a script that its connection's turn has paid for.
const INCLUDED_CPU: Duration = Duration::from_micros(25);
/// A tenant's scripts get one part in this many of each worker thread, beyond [`INCLUDED_CPU`].
const CPU_SHARE_DIVISOR: u32 = 4;
/// The time by which a tenant may be ahead of its share.
const BURST: Duration = Duration::from_millis(8);
/// Maximum time for which a pipeline waits for its tenant's share. Its client may be gone by then.
const SHARE_TIMEOUT: Duration = Duration::from_secs(3);

/// The SHA-1 of a script's source.
pub(crate) type Sha1 = [u8; 20];

/// Parses a SHA-1 in hex of any case.
pub(crate) fn parse_sha1(word: &[u8]) -> Option<Sha1> {
    HEXLOWER_PERMISSIVE.decode(word).ok()?.try_into().ok()
}

pub(crate) fn sha1_of(source: &[u8]) -> Sha1 {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, source);
    hash.as_ref().try_into().expect("a SHA-1 has 20 bytes")
}

/// The source of a script, with its SHA-1.
#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) sha1: Sha1,
    pub(crate) source: Arc<[u8]>,
}

impl Script {
    /// Returns the SHA-1 in hex.
    pub(crate) fn name(&self) -> String {
        HEXLOWER.encode(&self.sha1)
    }

    /// Guesses the purpose of a call that changes nothing, such as the release of a lost lock.
    pub(crate) fn intent(&self) -> Intent {
        let mut intent = Intent::Read;
        for piece in self.source.split(|byte| matches!(byte, b'"' | b'\'')) {
            let is_any =
                |names: &[&[u8]]| names.iter().any(|name| piece.eq_ignore_ascii_case(name));
            if is_any(&[b"del", b"unlink"]) {
                return Intent::Release;
            }
            if is_any(&[b"pexpire", b"expire", b"set"]) {
                intent = Intent::Extend;
            }
        }
        intent
    }
}

/// A tenant's use of the CPU.
#[derive(Clone)]
struct Share {
    /// The time until which the tenant has used its share: a theoretical arrival time of GCRA.
    used_until: Instant,
    /// The connections that wait. Only the first has a timer, or all would wake for each script.
    queue: Arc<tokio::sync::Mutex<()>>,
}

/// The interpreters of a node, and the CPU time that each tenant has used in them.
pub(crate) struct Interpreters {
    parallelism: NonZeroU32,
    /// The most recently used is last.
    idle: Mutex<VecDeque<(TenantId, Interpreter)>>,
    /// Tenants are never deleted, and their number is bounded.
    shares: Mutex<BTreeMap<TenantId, Share>>,
}

impl Interpreters {
    /// Creates the state of a node on which `parallelism` worker threads can run at once.
    pub(crate) fn new(parallelism: NonZeroU32) -> Self {
        Self {
            parallelism,
            idle: Mutex::default(),
            shares: Mutex::default(),
        }
    }

    /// Waits until `tenant` is within its share of the CPU. Call it before [`Self::with`].
    /// Fails if that is more than [`SHARE_TIMEOUT`] after the caller's work `began`.
    pub(crate) async fn wait_for_share(
        &self,
        tenant: &TenantId,
        began: Instant,
    ) -> Result<(), Error> {
        let Some(Share { queue, .. }) = self.exceeded_share(tenant) else {
            return Ok(());
        };
        let waiting = async {
            let _first = queue.lock().await;
            while let Some(share) = self.exceeded_share(tenant) {
                sleep_until(share.used_until - BURST).await;
            }
        };
        let deadline = began + SHARE_TIMEOUT;
        if Instant::now() < deadline && timeout_at(deadline, waiting).await.is_ok() {
            return Ok(());
        }
        let reason = "the scripts of this tenant need more than their share of the CPU";
        Err(Error::Refused("TRYAGAIN", reason.into()))
    }

    fn exceeded_share(&self, tenant: &TenantId) -> Option<Share> {
        let shares = self.shares.lock();
        let share = shares.get(tenant)?;
        (share.used_until > Instant::now() + BURST).then(|| share.clone())
    }

    /// Calls `work` with an interpreter of `tenant`, and charges the time to it.
    pub(crate) fn with<T>(&self, tenant: &TenantId, work: impl FnOnce(&mut Interpreter) -> T) -> T {
        let stopwatch = Stopwatch::start();
        let mut interpreter = self.take(tenant).unwrap_or_else(Interpreter::new);
        let result = work(&mut interpreter);
        self.put_back(tenant, interpreter);
        if let Some(excess) = stopwatch.beyond(INCLUDED_CPU) {
            self.charge(tenant, excess);
        }
        result
    }

    fn charge(&self, tenant: &TenantId, cpu: Duration) {
        let now = Instant::now();
        let mut shares = self.shares.lock();
        let share = shares.entry(tenant.clone()).or_insert_with(|| Share {
            used_until: now,
            queue: Arc::default(),
        });
        let recovery = cpu * CPU_SHARE_DIVISOR / self.parallelism.get();
        share.used_until = now.max(share.used_until) + recovery;
    }

    fn take(&self, tenant: &TenantId) -> Option<Interpreter> {
        let mut idle = self.idle.lock();
        let index = idle.iter().rposition(|(owner, _)| owner == tenant)?;
        idle.remove(index).map(|(_, interpreter)| interpreter)
    }

    fn put_back(&self, tenant: &TenantId, interpreter: Interpreter) {
        if !interpreter.is_reusable() {
            return;
        }
        let mut idle = self.idle.lock();
        idle.push_back((tenant.clone(), interpreter));
        if idle.len() > IDLE_INTERPRETERS_MAX {
            idle.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_tenant_gets_a_quarter_of_each_worker() {
        let tenant = TenantId::new("one").unwrap();
        for (workers, recovery_ms) in [(1, 1_600), (4, 400), (32, 50)] {
            let interpreters = Interpreters::new(NonZeroU32::new(workers).unwrap());
            let began = Instant::now();
            interpreters.charge(&tenant, Duration::from_millis(400));
            assert!(interpreters.wait_for_share(&tenant, began).await.is_ok());
            assert_eq!((began.elapsed() + BURST).as_millis(), recovery_ms);
        }
    }
}
