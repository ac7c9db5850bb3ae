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
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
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
struct Share {
    /// The time until which the tenant has used its share: a theoretical arrival time of GCRA.
    used_until: Instant,
    /// The connections that wait. Only those with a permit have a timer, or all would wake for each
    /// script.
    queue: Arc<Semaphore>,
}

impl Share {
    fn paused_until(&self) -> Option<Instant> {
        (self.used_until > Instant::now() + BURST).then(|| self.used_until - BURST)
    }
}

/// The right to run one script.
#[derive(Default)]
pub(crate) struct ScriptPermit {
    _permit: Option<OwnedSemaphorePermit>,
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

    /// Waits until `tenant` is within its share of the CPU. Hold the result during [`Self::with`]:
    /// time is charged only afterwards, so the tenant's other scripts would start on every worker.
    /// Fails if that is more than [`SHARE_TIMEOUT`] after the caller's work `began`.
    pub(crate) async fn wait_for_share(
        &self,
        tenant: &TenantId,
        began: Instant,
    ) -> Result<ScriptPermit, Error> {
        let Some(queue) = self.queue_if_throttled(tenant) else {
            return Ok(ScriptPermit::default());
        };
        let waiting = async {
            let permit = queue.acquire_owned().await.ok();
            while let Some(until) = self.paused_until(tenant) {
                sleep_until(until).await;
            }
            ScriptPermit { _permit: permit }
        };
        let deadline = began + SHARE_TIMEOUT;
        if Instant::now() < deadline
            && let Ok(permit) = timeout_at(deadline, waiting).await
        {
            return Ok(permit);
        }
        let reason = "the scripts of this tenant need more than their share of the CPU";
        Err(Error::Refused("TRYAGAIN", reason.into()))
    }

    /// Returns the number of scripts that a throttled tenant can run at once.
    fn throttled_scripts_max(&self) -> usize {
        self.parallelism.get().div_ceil(CPU_SHARE_DIVISOR) as usize
    }

    /// A tenant is throttled from the time that it exceeds its share until its queue is empty.
    fn queue_if_throttled(&self, tenant: &TenantId) -> Option<Arc<Semaphore>> {
        let shares = self.shares.lock();
        let share = shares.get(tenant)?;
        let is_in_use = share.queue.available_permits() < self.throttled_scripts_max();
        (is_in_use || share.paused_until().is_some()).then(|| Arc::clone(&share.queue))
    }

    fn paused_until(&self, tenant: &TenantId) -> Option<Instant> {
        self.shares.lock().get(tenant)?.paused_until()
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
            queue: Arc::new(Semaphore::new(self.throttled_scripts_max())),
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
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_throttled_tenant_runs_on_a_quarter_of_the_workers() {
        let tenant = TenantId::new("one").unwrap();
        let interpreters = Interpreters::new(NonZeroU32::new(8).unwrap());
        interpreters.charge(&tenant, Duration::from_millis(400));
        let wait = || interpreters.wait_for_share(&tenant, Instant::now());
        let running = [wait().await, wait().await];
        assert!(running.iter().all(Result::is_ok));
        assert!(wait().now_or_never().is_none());
        drop(running);
        assert!(wait().now_or_never().is_some());
    }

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
