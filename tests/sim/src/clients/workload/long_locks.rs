//! Locks that outlast the run unless a client ends them, and lock delays that outlast a downgrade.

use evermind_checker::history::{LONGEST_LEASE_MS, NO_EXPIRY, Op, Reply};
use evermind_lock::claim::LockMode;

use super::{Client, LONG_TIMEOUT, SHORT_TIMEOUT, acquire};
use crate::clients::request::ClientRequest;

/// Just above 24 h, above 2^32 ms, the longest lease, and none.
const LEASES_MS: [u64; 5] = [86_400_001, 1 << 33, LONGEST_LEASE_MS, NO_EXPIRY, NO_EXPIRY];

impl Client<'_> {
    /// Takes a long lock, changes its lease, and usually ends it.
    pub(super) async fn hold_long(&mut self) {
        let mut held = self.request(acquire(self.rng.pick(&LEASES_MS), 0, 0));
        held.key = format!("long-{}", held.uuid);
        held.soft_fail = self.rng.chance(400);
        held.options.lock_delay_ms = self.rng.pick(&[0, 0, 200]);
        let keys = vec![held.key.clone(), format!("{}-second", held.key)];
        match self.rng.between(0, 5) {
            0 => held.options.any_of = keys,
            1 if held.options.lock_delay_ms == 0 => held.options.keys = keys,
            _ => {}
        }
        let Reply::Granted { token, .. } = self.invoke(&mut held, SHORT_TIMEOUT).await else {
            return;
        };
        for _ in 0..self.rng.between(0, 2) {
            let op = if self.rng.chance(500) {
                Op::Extend {
                    extend_by_ms: 1_000,
                }
            } else {
                Op::SetLease {
                    lease_ms: self.rng.pick(&LEASES_MS),
                }
            };
            let mut extend = self.on_any_key(&held, op);
            self.invoke(&mut extend, SHORT_TIMEOUT).await;
            self.renew(&held, token, &[30_000, 86_400_001, LONGEST_LEASE_MS])
                .await;
            self.read_own(&held).await;
        }
        match self.rng.between(0, 4) {
            0 => {
                self.operator
                    .force_release(self.tenant, &held.key, token)
                    .await;
            }
            1 => {
                let mut release = self.on_any_key(&held, Op::Release);
                release.options.after_ms = self.rng.pick(&[0, 100, LONGEST_LEASE_MS]);
                self.invoke(&mut release, SHORT_TIMEOUT).await;
            }
            2 | 3 => {
                let mut shorten = self.on_any_key(&held, Op::SetLease { lease_ms: 100 });
                self.invoke(&mut shorten, SHORT_TIMEOUT).await;
            }
            _ => {}
        }
        self.succeed(&held, token).await;
    }

    /// Downgrades a lock with `lockDelay`, and lets it expire.
    pub(super) async fn downgrade_and_crash(&mut self) {
        let mut held = self.request(acquire(200, 0, 0));
        held.key = self.own("downgraded");
        held.options.lock_delay_ms = 200;
        let Reply::Granted { .. } = self.invoke(&mut held, SHORT_TIMEOUT).await else {
            return;
        };
        let mut shared = self.same(&held, held.op.clone());
        (shared.options.mode, shared.options.lock_delay_ms) = (LockMode::Shared, 0);
        if let Reply::Granted { token, .. } = self.invoke(&mut shared, SHORT_TIMEOUT).await {
            self.succeed(&shared, token).await;
        }
    }

    /// Waits for a lock under another uuid. Then both uuids write.
    async fn succeed(&mut self, held: &ClientRequest, token: u64) {
        let mut next = self.request(acquire(100, 3, 150));
        next.key.clone_from(&held.key);
        if let Reply::Granted { token, .. } = self.invoke(&mut next, LONG_TIMEOUT).await {
            self.write(&next, token);
        }
        self.write(held, token);
    }
}
