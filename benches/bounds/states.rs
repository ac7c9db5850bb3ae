//! Expensive parts of a state, from which the cases are built.

use evermind_lock::command::{
    Acquire, Action, Claim, LockKeys, LockMode, NodeId, SessionId, Settled,
};
use evermind_lock::limits::{
    API_KEYS_MAX, ATTACHMENTS_PER_WAITER_MAX, CLIENT_OPERATIONS_MAX, CLIENT_WAITS_MAX,
    IDEMPOTENCY_KEYS_PER_WAITER_MAX, KEYS_PER_REQUEST_MAX, LICENCES_MAX, PERMITS_MAX,
    SETTLED_RANGES_MAX,
};
use evermind_lock::names::{Holder, Key};
use evermind_lock::outcome::Outcome;

use crate::world::{Tenant, World, again, bytes, description, key, keys, long_key};

/// The node whose requests are detached.
const FAILED_NODE: NodeId = 2;
pub(crate) const NAMES: usize = IDEMPOTENCY_KEYS_PER_WAITER_MAX;
pub(crate) const ONE_PERMIT: LockMode = LockMode::Permits {
    permits: 1,
    limit: PERMITS_MAX,
};

/// Returns the keys of the multi-key lock with this number.
pub(crate) fn key_set(number: usize) -> LockKeys {
    keys(number * KEYS_PER_REQUEST_MAX..(number + 1) * KEYS_PER_REQUEST_MAX)
}

/// Returns as many separate ranges of settled operations as a client can have.
pub(crate) fn all_ranges() -> Settled {
    let ranges = (1..=SETTLED_RANGES_MAX as u64).map(|n| (2 * n, 2 * n));
    Settled::new(1, &ranges.collect::<Vec<_>>()).unwrap()
}

/// The lease or the session of a grant.
#[derive(Clone, Copy)]
pub(crate) enum Lifetime {
    Lease { ms: u64 },
    Session(SessionId),
}

impl Lifetime {
    pub(crate) fn apply_to(self, claim: &mut Claim) {
        match self {
            Self::Lease { ms } => claim.lease_ms = ms,
            Self::Session(id) => claim.options.session = Some(id),
        }
    }
}

impl World {
    /// Gives the clients `0..count` this many unsettled outcomes each.
    pub(crate) fn outcomes(&mut self, tenant: &Tenant, count: usize, each: usize) {
        let held = self.request(tenant, Key::new("outcomes").unwrap());
        for client in (0..each).flat_map(|_| 0..count) {
            self.named(&held, client);
        }
    }

    /// Gives the clients `0..count` as many outcomes as leave room for one more operation.
    pub(crate) fn full_clients(&mut self, tenant: &Tenant, count: usize) {
        self.outcomes(tenant, count, CLIENT_OPERATIONS_MAX - 1);
    }

    /// Repeats an acquire as a client's next operation.
    pub(crate) fn named(&mut self, acquire: &Acquire, client: usize) {
        let mut request = again(acquire);
        request.idempotency = Some(self.numbered(client, Settled::default()));
        self.acquire(request);
    }

    /// Queues waits that have the maximum of detached requests, attached requests and names. Each
    /// name is of another client, counting from 0.
    pub(crate) fn heavy_waits(&mut self, waits: &[Acquire]) {
        let node = std::mem::replace(&mut self.node, FAILED_NODE);
        for wait in waits {
            for _ in 0..ATTACHMENTS_PER_WAITER_MAX {
                self.acquire(again(wait));
            }
        }
        self.node = node;
        self.must(Action::DetachNode {
            node: FAILED_NODE,
            incarnation: 1,
        });
        self.drain();
        for (number, wait) in waits.iter().enumerate() {
            for name in 0..NAMES {
                self.named(wait, number * NAMES + name);
            }
            for _ in NAMES..ATTACHMENTS_PER_WAITER_MAX {
                self.acquire(again(wait));
            }
        }
    }

    /// Adds waiters to the locks in turn, until a limit is reached.
    pub(crate) fn fill_queues(&mut self, tenant: &Tenant, locks: &[LockKeys]) {
        for keys in locks.iter().cycle() {
            let wait = self.request(tenant, keys.clone());
            if !self.try_acquire(wait) {
                return;
            }
        }
    }

    /// Takes 64 keys, and fills their queues with waits of `waiting`, heavy ones first. Returns the
    /// holder's acquire and the first wait.
    pub(crate) fn crowded_keys(
        &mut self,
        holding: &Tenant,
        waiting: &Tenant,
        session: Option<SessionId>,
    ) -> (Acquire, Acquire) {
        let mut held = self.request(holding, key_set(0));
        held.claim.options.session = session;
        self.acquire(held.clone());
        let waits = [(); 3].map(|()| self.request(waiting, key_set(0)));
        self.full_clients(holding, waits.len() * NAMES);
        self.heavy_waits(&waits);
        self.fill_queues(waiting, &[key_set(0)]);
        (held, waits[0].clone())
    }

    /// Gives the cleanup before and after the measured command the most work: another tenant's
    /// licence expires, with heavy waits in queues that take the rest of the tenants' share.
    pub(crate) fn backlog(&mut self) {
        let tenant = self.tenant();
        let expiring = self.expiring(&tenant);
        self.crowded_keys(&tenant, &expiring, None);
    }

    /// Takes all remaining licences and API keys of the cluster. Each expires before the measured
    /// entry, and each key has a waiting request. Neither the expiries nor the keys of successive
    /// licences are in the order of their ids.
    pub(crate) fn fill_api_keys(&mut self) {
        let mut slots = Vec::new();
        loop {
            let (tenant, expires_ms) = (self.tenant_id(), self.scattered_ms());
            let create = self.new_licence(tenant, Some(expires_ms));
            let secret = create.key;
            if matches!(
                self.apply(Action::CreateLicence(create)),
                Outcome::Refused(_)
            ) {
                break;
            }
            for _ in 0..API_KEYS_MAX / LICENCES_MAX {
                slots.push((self.scattered_ms(), secret));
            }
        }
        slots.sort_unstable();
        let mut count = 0;
        for (_, secret) in slots {
            let expires_ms = self.scattered_ms();
            let Some(caller) = self.api_key(secret, Some(expires_ms)) else {
                continue;
            };
            // The requests of one licence share a wait, because the pool of waiters is nearly full.
            let [held, wait] = [0, 1].map(|holder| Acquire {
                holder: Holder::uuid(bytes(holder)),
                ..self.request_with(caller, key(0))
            });
            self.acquire(held);
            assert_eq!(self.acquire(wait), Outcome::Queued);
            count += 1;
        }
        assert!(count > API_KEYS_MAX - 64, "only {count} API keys");
        // Otherwise these light waits would displace the heavy ones of the backlog.
        self.give_turn_to_first_key();
    }

    /// Adds holders to a semaphore.
    pub(crate) fn holders(&mut self, tenant: &Tenant, key: &Key, count: usize, life: Lifetime) {
        for _ in 0..count {
            let mut permit = self.request(tenant, key.clone());
            permit.claim.options.mode = ONE_PERMIT;
            life.apply_to(&mut permit.claim);
            self.acquire(permit);
        }
    }

    /// Gives client 0 outcomes and waits up to its last free slot. Returns a mark that settles all.
    pub(crate) fn waiting_client(&mut self, tenant: &Tenant) -> Settled {
        self.full_clients(tenant, 1);
        let held = self.request(tenant, long_key(0));
        self.acquire(held);
        for _ in 1..CLIENT_WAITS_MAX {
            let wait = self.request(tenant, long_key(0));
            self.named(&wait, 0);
        }
        Settled::new(64 + self.number() as u64, &[]).unwrap()
    }

    /// Fills the cluster with leases, each of a new client or with a description, as far as the
    /// limits allow. Each of four tenants then has as many locks as it may.
    pub(crate) fn fill_cluster(&mut self, has_clients: bool) {
        for _ in 0..4 {
            let tenant = self.tenant();
            let mut has_room = true;
            loop {
                let number = self.number();
                let mut lease = self.request(&tenant, key(number));
                lease.holder = Holder::uuid(bytes(number));
                if has_clients {
                    lease.idempotency = Some(self.numbered(number, all_ranges()));
                } else if has_room {
                    lease.claim.description = description(false);
                }
                if !self.try_acquire(lease) && (!std::mem::take(&mut has_room) || has_clients) {
                    break;
                }
            }
        }
    }
}
