//! Overlapping pools whose members other kinds of request want too.

use evermind_checker::history::{Op, Reply};
use evermind_lock::claim::LockMode;
use tokio::task::JoinSet;

use super::{Client, LONG_TIMEOUT, SHORT_TIMEOUT};
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;

const SETS: [&[&str]; 4] = [&["a", "b"], &["a", "c"], &["b", "c"], &["a", "b", "c"]];

impl Client<'_> {
    /// Starts more requests than there are members, so that queues form.
    pub(super) async fn crowd_pools(&mut self) {
        let mut callers = JoinSet::new();
        for _ in 0..self.rng.between(5, 8) {
            let (clients, number, tenant) = (self.clients.clone(), self.number, self.tenant);
            self.made += 1;
            let rng = self.rng.named(&format!("caller {}", self.made));
            // Each caller gets a range of numbers for its uuid and its operations.
            let made = self.made;
            self.made += 10;
            callers.spawn(async move {
                let mut caller = Client {
                    made,
                    ..Client::new(&clients, number, rng, tenant)
                };
                caller.use_members().await;
            });
            self.pause(30).await;
        }
        callers.join_all().await;
    }

    fn acquire_members(&mut self) -> ClientRequest {
        let mut acquire = self.request(Op::Acquire {
            lease_ms: self.rng.between(150, 500),
            retry_attempts: self.rng.pick(&[0, 1, 6, 6, 6]),
            retry_delay_ms: 150,
            retry_jitter_ms: 0,
            fifo: self.rng.chance(600),
        });
        let key = |name: &&str| format!("{}-{name}", self.own("member"));
        let keys: Vec<_> = self.rng.pick(&SETS).iter().map(key).collect();
        acquire.key.clone_from(&keys[0]);
        match self.rng.between(0, 9) {
            0 => {}
            1 => acquire.options.mode = LockMode::Shared,
            2 | 3 => acquire.options.keys = keys,
            _ => {
                acquire.options.any_of = keys;
                acquire.options.lock_delay_ms = self.rng.pick(&[0, 0, 200]);
            }
        }
        acquire
    }

    async fn use_members(&mut self) {
        let mut acquire = self.acquire_members();
        if self.rng.chance(150) {
            return self.cancel(acquire).await;
        }
        let Reply::Granted { token, .. } = self.invoke(&mut acquire, LONG_TIMEOUT).await else {
            return;
        };
        self.pause(200).await;
        self.write(&acquire, token);
        if self.rng.chance(400) {
            if self.rng.chance(500) {
                acquire.idempotency = self.idempotency();
            }
            self.invoke(&mut acquire, LONG_TIMEOUT).await;
        }
        if self.rng.chance(850) {
            let mut release = self.on_any_key(&acquire, Op::Release);
            self.invoke(&mut release, SHORT_TIMEOUT).await;
        }
    }

    /// Releases any key of an acquire without knowing its outcome.
    async fn cancel(&mut self, mut acquire: ClientRequest) {
        let mut release = self.on_any_key(&acquire, Op::Release);
        let mut second = Exchange::new(self.clients, self.number);
        let waiting = second.invoke(self.node, &mut acquire, LONG_TIMEOUT);
        let releasing = async {
            self.pause(100).await;
            self.invoke(&mut release, SHORT_TIMEOUT).await;
        };
        tokio::join!(waiting, releasing);
    }
}
