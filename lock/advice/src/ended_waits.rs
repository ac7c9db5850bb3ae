//! Remembers long waits after their end, because a timeout can fall between two scrapes.

use std::collections::BTreeMap;

use evermind_lock::names::TenantId;
use evermind_lock::warning::LongWait;
use parking_lot::Mutex;

/// The time after its end for which a wait is still reported, in ms.
const RECENT_WAIT_MS: u64 = 300_000;

/// The longest wait that has recently ended, for each tenant.
#[derive(Debug, Default)]
pub struct EndedWaits(Mutex<BTreeMap<TenantId, LongWait>>);

impl EndedWaits {
    /// Keeps a wait that has just ended, unless its tenant has a longer one that is still recent.
    pub fn add(&self, wait: LongWait) {
        let now_ms = wait.ended_ms.unwrap_or_default();
        let mut waits = self.0.lock();
        let kept = waits.get(&wait.resource.tenant);
        if kept.is_none_or(|kept| kept.waited_ms <= wait.waited_ms || !is_recent(kept, now_ms)) {
            waits.insert(wait.resource.tenant.clone(), wait);
        }
    }

    /// Returns the longest wait that is recent at the cluster time `now_ms`, among those of the locks
    /// that start with `prefix`. Without `tenant`, it can be of any tenant.
    pub fn longest(
        &self,
        tenant: Option<&TenantId>,
        prefix: &str,
        now_ms: u64,
    ) -> Option<LongWait> {
        let waits = self.0.lock();
        let own = waits.values().filter(|wait| {
            tenant.is_none_or(|tenant| wait.resource.tenant == *tenant)
                && wait.resource.key.as_str().starts_with(prefix)
                && is_recent(wait, now_ms)
        });
        own.max_by_key(|wait| wait.waited_ms).cloned()
    }
}

fn is_recent(wait: &LongWait, now_ms: u64) -> bool {
    (wait.ended_ms).is_some_and(|ms| now_ms.saturating_sub(ms) <= RECENT_WAIT_MS)
}
