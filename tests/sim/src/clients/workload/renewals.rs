//! Lease renewals, with and without a waiter.

use std::time::Duration;

use evermind_checker::history::{Op, Reply};
use evermind_lock::claim::LockMode;
use tokio::time::sleep;

use super::{Client, LONG_TIMEOUT, SHORT_TIMEOUT, acquire};
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;

const MODES: [LockMode; 3] = [
    LockMode::Exclusive,
    LockMode::Shared,
    LockMode::Permits {
        permits: 1,
        limit: 1,
    },
];

impl Client<'_> {
    /// Renews a grant for one of `leases_ms` as our clients do, without deduplication. Some
    /// renewals name another grant, like the late copy of a request whose uuid was reused.
    pub(super) async fn renew(&mut self, acquire: &ClientRequest, token: u64, leases_ms: &[u64]) {
        let op = Op::Renew {
            at_least_ms: self.rng.pick(leases_ms),
            token: token + u64::from(self.rng.chance(100)),
        };
        let mut renewal = ClientRequest {
            op,
            idempotency: None,
            server_uuid: false,
            prefers_async: false,
            ..acquire.clone()
        };
        self.invoke(&mut renewal, SHORT_TIMEOUT).await;
    }

    /// Keeps a lock for longer than its first lease, while another uuid waits for it.
    pub(super) async fn renew_beside_a_waiter(&mut self) {
        let mut held = self.request(acquire(800, 0, 0));
        // The freezer often freezes this prefix.
        held.key = format!("shared-1-renewed-{}", held.uuid);
        held.options.mode = self.rng.pick(&MODES);
        let Reply::Granted { token, .. } = self.invoke(&mut held, SHORT_TIMEOUT).await else {
            return;
        };
        let mut waits = self.request(acquire(200, 4, 400));
        waits.key.clone_from(&held.key);
        if held.options.mode != LockMode::Shared {
            waits.options.mode = held.options.mode;
        }
        let node = self.clients.any_node(&self.rng);
        let mut exchange = Exchange::new(self.clients, self.number);
        let holding = async {
            for _ in 0..4 {
                sleep(Duration::from_millis(250)).await;
                self.renew(&held, token, &[800]).await;
            }
            self.release(&held).await;
        };
        tokio::join!(holding, exchange.invoke(node, &mut waits, LONG_TIMEOUT));
    }
}
