//! The two layouts of a lock record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::options::Options;
use crate::claim::ClaimOptions;
use crate::cluster_version::{CLUSTER_VERSION_5, ClusterVersion};
use crate::state::locks::grant::{Grant, Origin};
use crate::state::locks::grants::Grants;
use crate::state::locks::holders::{Holders, Holding};
use crate::state::locks::lock::Lock;
use crate::state::locks::waiter::Waiter;

/// The layout of cluster version 1: the grant and the waiters, without options.
type PlainLock = (Option<Grant>, Vec<Waiter>);

/// The layout of cluster version 2: the grants, and the waiters with their options. The type
/// parameters are references for encoding, and owned values for decoding.
type FullLock<G, W, O> = (StoredGrants<G, O>, Vec<(W, Option<O>)>);

/// The stored form of [`Grants`]. Variant indexes are on disk, so only append variants.
#[derive(Serialize, Deserialize)]
pub(super) enum StoredGrants<G, O> {
    None,
    One(G, Option<Origin>),
    Many(StoredHolders<G, O>),
    Delayed(u64, u64),
    /// From cluster version 3: readers, and the lock delay of a downgraded grant that has expired.
    ManyDelayed(StoredHolders<G, O>, (u64, u64)),
}

/// The stored form of [`Holders`].
#[derive(Serialize, Deserialize)]
pub(super) struct StoredHolders<G, O> {
    /// Each grant with its origin, its options, and its requested lease in ms.
    holders: Vec<(G, Option<Origin>, O, u64)>,
    phase_below: u64,
    fence_from: u64,
}

impl StoredHolders<Grant, ClaimOptions> {
    fn into_grants(self, delay: Option<(u64, u64)>) -> Grants {
        let all = self
            .holders
            .into_iter()
            .map(|(grant, origin, options, lease_ms)| Holding {
                grant: Grant { origin, ..grant },
                options,
                lease_ms,
            });
        let mut holders = Holders::new(all, self.phase_below, self.fence_from);
        holders.delay = delay;
        Grants::Many(Arc::new(holders))
    }
}

impl Lock {
    /// Returns the lowest cluster version that can store this lock.
    pub(super) fn cluster_version(&self) -> ClusterVersion {
        let holders = self.grants.holders().into_iter().flat_map(Holders::iter);
        let granted = holders.map(|held| &held.options);
        let waiting = self.queue.iter().map(Waiter::options);
        granted
            .chain(waiting)
            .filter_map(Options::list_version)
            .fold(CLUSTER_VERSION_5, u8::max)
    }

    /// Returns `true` if the layout of cluster version 1 can hold this lock.
    pub(super) fn is_plain(&self) -> bool {
        let are_grants_plain = match &self.grants {
            Grants::None => true,
            Grants::One(grant) => grant.origin.is_none() && !grant.holder.is_released(),
            Grants::Many(_) | Grants::Delayed(..) => false,
        };
        are_grants_plain && !self.queue.has_options()
    }

    /// Returns the grant and the waiters to store in the layout of cluster version 1.
    pub(super) fn plain(&self) -> (Option<&Grant>, Vec<&Waiter>) {
        (self.grants.iter().next(), self.queue.iter().collect())
    }

    pub(super) fn from_plain((grant, waiters): PlainLock) -> Self {
        Self {
            grants: grant.map_or(Grants::None, Grants::One),
            queue: waiters.into(),
        }
    }

    pub(super) fn full(&self) -> FullLock<&Grant, &Waiter, &ClaimOptions> {
        let grants = match &self.grants {
            Grants::None => StoredGrants::None,
            Grants::One(grant) => StoredGrants::One(grant, grant.origin),
            Grants::Many(holders) => {
                let stored = StoredHolders {
                    holders: holders
                        .iter()
                        .map(|held| (&held.grant, held.grant.origin, &held.options, held.lease_ms))
                        .collect(),
                    phase_below: holders.phase_below,
                    fence_from: holders.fence_from,
                };
                match holders.delay {
                    None => StoredGrants::Many(stored),
                    Some(delay) => StoredGrants::ManyDelayed(stored, delay),
                }
            }
            Grants::Delayed(until_ms, token) => StoredGrants::Delayed(*until_ms, *token),
        };
        let waiters = self.queue.iter();
        let waiters = waiters.map(|waiter| (waiter, waiter.options.as_deref()));
        (grants, waiters.collect())
    }

    pub(super) fn from_full((grants, waiters): FullLock<Grant, Waiter, ClaimOptions>) -> Self {
        let grants = match grants {
            StoredGrants::One(grant, origin) => Grants::One(Grant { origin, ..grant }),
            StoredGrants::Many(stored) => stored.into_grants(None),
            StoredGrants::ManyDelayed(stored, delay) => stored.into_grants(Some(delay)),
            StoredGrants::Delayed(until_ms, token) if !crate::mutant!(DelayLostOverSnapshot) => {
                Grants::Delayed(until_ms, token)
            }
            StoredGrants::None | StoredGrants::Delayed(..) => Grants::None,
        };
        let waiters = waiters.into_iter().map(|(waiter, options)| Waiter {
            options: options.map(Box::new),
            ..waiter
        });
        let queue = waiters.collect::<Vec<_>>().into();
        Self { grants, queue }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::claim::{KeySelection, LockMode};
    use crate::ids::{ClientId, KeyId, LicenceId, OpId, SessionId};
    use crate::key_set::KeySet;
    use crate::limits::{
        ATTACHMENTS_PER_WAITER_MAX, HOLDER_BYTES_MAX, HOLDERS_PER_RESOURCE_MAX,
        IDEMPOTENCY_KEYS_PER_WAITER_MAX, KEY_SET_BYTES_MAX, KEYS_PER_REQUEST_MAX,
        WAITERS_PER_RESOURCE_MAX,
    };
    use crate::names::{Holder, Key};
    use crate::request::RequestId;
    use crate::state::locks::grant::SoleRequest;
    use crate::state::locks::waiter::WaitingRequest;

    /// `evermind_storage::codec::VALUE_BYTES_MAX`. A larger record stops every node.
    const VALUE_BYTES_MAX: usize = 128 << 20;

    fn bytes(value: &impl Serialize) -> usize {
        let config = bincode::config::standard();
        bincode::serde::encode_to_vec(value, config).unwrap().len()
    }

    #[test]
    fn a_full_queue_can_be_stored() {
        // Large numbers take the most bytes.
        let many = u64::MAX;
        let text = "x".repeat(HOLDER_BYTES_MAX);
        let operation = OpId {
            node: many,
            incarnation: many,
            sequence: many,
        };
        let name = RequestId::Client(ClientId([0xff; 16]), many.into());
        let names = vec![name.clone(); IDEMPOTENCY_KEYS_PER_WAITER_MAX];
        let request = WaitingRequest {
            operation,
            caller: KeyId(many),
            since_ms: many,
            generation: many,
            name: Some(name),
        };
        let holder = Holder::new(&text).unwrap();
        let waiter = Waiter {
            holder: holder.clone(),
            licence: LicenceId(many),
            ticket: many,
            joined_ms: many,
            window_ms: many,
            retry_attempts: u32::MAX,
            polled: u32::MAX,
            credit: u32::MAX,
            lease_ms: many,
            fifo: true,
            attached: vec![request.clone(); ATTACHMENTS_PER_WAITER_MAX].into(),
            detached: vec![request; ATTACHMENTS_PER_WAITER_MAX].into(),
            ticket_expires_ms: Some(many),
            names: names.clone(),
            options: None,
        };
        let longest = KEY_SET_BYTES_MAX / KEYS_PER_REQUEST_MAX;
        let key = |number| Key::new(&format!("{number:0longest$}")).unwrap();
        let keys: Vec<_> = (0..KEYS_PER_REQUEST_MAX).map(key).collect();
        let keys = KeySet::try_from(keys).unwrap();
        let options = ClaimOptions {
            mode: LockMode::Permits {
                permits: u32::MAX,
                limit: u32::MAX,
            },
            max_hold_ms: Some(many),
            lock_delay_ms: many,
            session: Some(SessionId([0xff; 16])),
            keys: KeySelection::All(keys),
            is_hold: true,
            // Only an exclusive grant has one.
            value: None,
        };
        let grant = Grant {
            holder,
            fencing_token: many,
            expires_at_ms: many,
            release_on_disconnect: SoleRequest::new(operation, names.into()),
            fifo: true,
            attempts: u16::MAX,
            length_ms: u32::MAX,
            origin: Origin::new(KeyId(many), many),
        };
        let held = (grant.origin, grant, options.clone(), many);
        let waiters = WAITERS_PER_RESOURCE_MAX * (bytes(&waiter) + bytes(&Some(options)));
        let all = waiters + HOLDERS_PER_RESOURCE_MAX * bytes(&held);
        assert!(all < VALUE_BYTES_MAX - 1_000, "{all}");
    }
}
