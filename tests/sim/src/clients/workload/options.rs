//! Acquires with options, and what their holders do. Each option is chosen independently.

use std::time::Duration;

use evermind_checker::history::options::Options;
use evermind_checker::history::{Op, Reply};
use evermind_lock::claim::LockMode;

use super::{Client, LONG_TIMEOUT, SHORT_TIMEOUT, acquire};
use crate::clients::request::ClientRequest;

// Keys that start with `shared-1` are within the prefix of a restricted API key.
const LEFT: &str = "shared-1-left";
const MIDDLE: &str = "shared-1-middle";
const RIGHT: &str = "shared-right";
const READ_WRITE: &str = "shared-1-read-write";
const SEMAPHORE: &str = "shared-semaphore";
/// A semaphore whose limit is changed while it is in use.
const RESIZED: &str = "shared-1-pool";
const KEYS: [&str; 8] = [
    LEFT, LEFT, MIDDLE, RIGHT, READ_WRITE, READ_WRITE, SEMAPHORE, RESIZED,
];

/// The keys of multi-key requests and of pools, in byte order. The last set is refused while the
/// semaphore is in use.
const KEY_SETS: [&[&str]; 6] = [
    &[LEFT, MIDDLE],
    &[LEFT, RIGHT],
    &[MIDDLE, RIGHT],
    &[LEFT, MIDDLE, RIGHT],
    &[MIDDLE, READ_WRITE],
    &[RIGHT, SEMAPHORE],
];

impl Client<'_> {
    pub(super) async fn round_with_options(&mut self) {
        match self.rng.between(0, 114) {
            0..22 => self.use_session().await,
            22..27 => self.renew_wait().await,
            27..31 => {
                let limit = self.small(2, 8);
                self.operator.set_limit(self.tenant, RESIZED, limit).await;
            }
            31..38 => {
                let key = self.rng.pick(&KEYS);
                self.operator.intervene(self.tenant, key).await;
            }
            38..46 => {
                let mut read = self.request(Op::Read);
                self.rng.pick(&KEYS).clone_into(&mut read.key);
                self.invoke(&mut read, Duration::from_secs(7)).await;
            }
            100..108 => self.crowd_pools().await,
            108..112 => self.hold_long().await,
            112.. => self.downgrade_and_crash().await,
            _ => self.acquire_with_options(None).await,
        }
    }

    fn small(&self, least: u64, most: u64) -> u32 {
        u32::try_from(self.rng.between(least, most)).expect("small")
    }

    /// Returns the first key, and the options.
    fn options(&self, lease_ms: u64, session: Option<&str>) -> (&'static str, Options) {
        let mut key = self.rng.pick(&KEYS);
        let mut options = Options {
            session: session.map(str::to_owned),
            max_hold_ms: (self.rng.chance(300)).then(|| lease_ms + self.rng.between(200, 1_200)),
            ..Options::default()
        };
        let is_multi_key = self.rng.chance(200);
        if is_multi_key {
            let keys = self.rng.pick(&KEY_SETS);
            key = keys[0];
            options.keys = keys.iter().map(|key| (*key).to_owned()).collect();
        } else if self.rng.chance(200) {
            let members = self.rng.pick(&KEY_SETS);
            key = members[0];
            options.any_of = members.iter().map(|key| (*key).to_owned()).collect();
            options.lock_delay_ms = self.rng.pick(&[0, 0, 600]);
        } else if key == SEMAPHORE || key == RESIZED {
            options.mode = LockMode::Permits {
                permits: self.small(1, 4),
                // Now and then two clients disagree about the limit.
                limit: if self.rng.chance(40) { 6 } else { 5 },
            };
        } else if key == READ_WRITE && self.rng.chance(650) {
            options.mode = LockMode::Shared;
        } else if self.rng.chance(350) {
            options.lock_delay_ms = self.rng.between(200, 1_500);
        }
        (key, options)
    }

    pub(super) async fn acquire_with_options(&mut self, session: Option<&str>) {
        let lease_ms = session.map_or_else(|| self.rng.between(100, 1_500), |_| 0);
        let mut acquire = self.request(Op::Acquire {
            lease_ms,
            retry_attempts: self.rng.pick(&[0, 3, 6, 10]),
            retry_delay_ms: 150,
            retry_jitter_ms: 0,
            fifo: self.rng.chance(200),
        });
        let (key, options) = self.options(lease_ms, session);
        (acquire.key, acquire.options) = (key.to_owned(), options);
        let reply_timeout = if self.rng.chance(60) {
            Duration::from_millis(self.rng.between(20, 600))
        } else {
            LONG_TIMEOUT
        };
        if let Reply::Granted { token, .. } = self.invoke(&mut acquire, reply_timeout).await {
            self.hold_with_options(&acquire, token).await;
            self.end_hold(acquire).await;
        }
    }

    /// Another operation of the same uuid, which may name any of its keys. Only a release may name
    /// another member of a pool.
    pub(super) fn on_any_key(&mut self, acquire: &ClientRequest, op: Op) -> ClientRequest {
        let mut request = self.same(acquire, op);
        let mut keys: Vec<&String> = acquire.options.keys.iter().collect();
        if request.op == Op::Release {
            keys.extend(&acquire.options.any_of);
        }
        if !keys.is_empty() {
            request.key.clone_from(self.rng.pick(&keys));
        }
        request
    }

    pub(super) async fn read_own(&mut self, acquire: &ClientRequest) {
        let mut read = self.on_any_key(acquire, Op::Read);
        read.options = Options::default();
        self.invoke(&mut read, Duration::from_secs(7)).await;
    }

    async fn hold_with_options(&mut self, acquire: &ClientRequest, token: u64) {
        let session = acquire.options.session.as_deref();
        let is_single =
            acquire.options.keys.is_empty() && acquire.options.mode == LockMode::Exclusive;
        for _ in 0..self.rng.between(0, 3) {
            match (self.rng.between(0, 23), session) {
                (0..3, _) => self.read_own(acquire).await,
                (3..8, Some(session)) => self.keep_alive(session).await,
                (3..9, _) => {
                    let extend_by_ms = self.rng.pick(&[200, 500, 1_000]);
                    let mut extend = self.on_any_key(acquire, Op::Extend { extend_by_ms });
                    self.invoke(&mut extend, SHORT_TIMEOUT).await;
                }
                (9, _) | (10..12, Some(_)) => {
                    let (operator, key) = (&mut self.operator, &acquire.key);
                    operator.force_release(self.tenant, key, token).await;
                }
                (12..16, _) if !is_single => self.compete(acquire).await,
                (16, _) => {
                    let lease_ms = self.rng.between(1, 1_500);
                    let mut set = self.on_any_key(acquire, Op::SetLease { lease_ms });
                    self.invoke(&mut set, SHORT_TIMEOUT).await;
                }
                (20.., _) => self.renew(acquire, token, &[200, 1_000, 2_000]).await,
                _ => self.pause(400).await,
            }
            self.write(acquire, token);
        }
    }

    /// Requests one key of a grant in the same mode, under another uuid and without waiting.
    async fn compete(&mut self, held: &ClientRequest) {
        let mut rival = self.on_any_key(held, acquire(500, 0, 0));
        rival.uuid = format!("{}-{}-rival", self.number, self.made);
        rival.options = Options {
            mode: held.options.mode,
            ..Options::default()
        };
        if let Reply::Granted { token, .. } = self.invoke(&mut rival, SHORT_TIMEOUT).await {
            self.write(&rival, token);
            self.pause(100).await;
            self.release(&rival).await;
        }
    }

    async fn end_hold(&mut self, mut acquire: ClientRequest) {
        let options = &acquire.options;
        let is_left_alone = options.session.is_some() || options.lock_delay_ms > 0;
        if self.rng.chance(if is_left_alone { 500 } else { 100 }) {
            // The lock ends with its lease or its session.
            return;
        }
        if acquire.key == READ_WRITE && options.any_of.is_empty() && self.rng.chance(300) {
            // A downgrade, or an upgrade that is refused.
            let mut again = self.same(&acquire, acquire.op.clone());
            again.options.lock_delay_ms = 0;
            again.options.mode = match acquire.options.mode {
                LockMode::Shared => LockMode::Exclusive,
                _ => LockMode::Shared,
            };
            if let Reply::Granted { token, .. } = self.invoke(&mut again, LONG_TIMEOUT).await {
                self.pause(300).await;
                self.write(&again, token);
                acquire = again;
            }
        }
        let mut release = self.on_any_key(&acquire, Op::Release);
        let is_deferred = self.rng.chance(250);
        if is_deferred {
            release.options.after_ms = self.rng.between(100, 1_000);
        }
        self.invoke(&mut release, SHORT_TIMEOUT).await;
        if is_deferred {
            match self.rng.between(0, 3) {
                0 => self.read_own(&acquire).await,
                1 => {
                    let mut extend = self.on_any_key(&acquire, Op::Extend { extend_by_ms: 500 });
                    self.invoke(&mut extend, SHORT_TIMEOUT).await;
                }
                _ => {}
            }
        }
        if acquire.idempotency.is_some() && self.rng.chance(100) {
            self.old = Some(acquire);
        }
    }
}
