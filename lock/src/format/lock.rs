//! The two layouts of a lock record.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::claim::ClaimOptions;
use crate::state::locks::grant::Grant;
use crate::state::locks::grants::Grants;
use crate::state::locks::holders::{Holders, Holding};
use crate::state::locks::lock::Lock;
use crate::state::locks::waiter::Waiter;

/// The stored form of a lock in cluster version 1: at most one exclusive grant, and the waiters.
pub(super) type PlainLock = (Option<Grant>, Vec<Waiter>);

/// A stored grant, its acquire options, the cluster time of the grant, and the lease in ms.
type TermedGrant = (Grant, ClaimOptions, u64, u64);

/// The stored form of a lock that uses version 2 features, such as shared mode or sessions.
#[derive(Serialize, Deserialize)]
pub(super) struct TermedLock {
    plain: PlainLock,
    /// The holders that used acquire options, such as shared mode. Empty if `plain` has the grant.
    holders: Vec<TermedGrant>,
    phase_below: u64,
    fence_from: u64,
    /// If grants are blocked after a lease expired: the end of that delay, and the lease's token.
    delayed: Option<(u64, u64)>,
    /// The queue sequence number and the acquire options of each waiter that has options, in order.
    waiters: Vec<(u64, ClaimOptions)>,
}

impl Lock {
    /// Returns `true` if this lock can be stored in the format of cluster version 1.
    pub(super) fn is_plain(&self) -> bool {
        matches!(self.grants, Grants::None | Grants::One(_)) && !self.queue.has_options()
    }

    /// Returns the grant and the waiters to store in the layout of cluster version 1.
    pub(super) fn plain(&self) -> (Option<&Grant>, Vec<&Waiter>) {
        let grant = match &self.grants {
            Grants::One(grant) => Some(grant),
            _ => None,
        };
        (grant, self.queue.iter().collect())
    }

    pub(super) fn from_plain((grant, waiters): PlainLock) -> Self {
        Self {
            grants: grant.map_or(Grants::None, Grants::One),
            queue: waiters.into(),
        }
    }
}

impl From<&Lock> for TermedLock {
    fn from(lock: &Lock) -> Self {
        let (grant, waiters) = lock.plain();
        let options = |waiter: &&Waiter| Some((waiter.ticket, waiter.options.as_deref()?.clone()));
        let mut record = Self {
            waiters: waiters.iter().filter_map(options).collect(),
            plain: (grant.cloned(), waiters.into_iter().cloned().collect()),
            holders: Vec::new(),
            phase_below: 0,
            fence_from: 0,
            delayed: None,
        };
        match &lock.grants {
            Grants::Many(holders) => {
                let stored = |h: Holding| (h.grant, h.options, h.granted_ms, h.lease_ms);
                record.holders = holders.iter().cloned().map(stored).collect();
                record.phase_below = holders.phase_below;
                record.fence_from = holders.fence_from;
            }
            Grants::Delayed(until_ms, token) => record.delayed = Some((*until_ms, *token)),
            Grants::None | Grants::One(_) => {}
        }
        record
    }
}

impl From<TermedLock> for Lock {
    fn from(record: TermedLock) -> Self {
        crate::mutant!(DelayLostOverSnapshot: let record = TermedLock { delayed: None, ..record });
        let (grant, mut waiters) = record.plain;
        let mut options = record.waiters.into_iter().peekable();
        for waiter in &mut waiters {
            let own = options.next_if(|(ticket, _)| *ticket == waiter.ticket);
            waiter.options = own.map(|(_, options)| Box::new(options));
        }
        let mut lock = Self::from_plain((grant, waiters));
        if !record.holders.is_empty() {
            let all = record.holders.into_iter();
            let all = all.map(|(grant, options, granted_ms, lease_ms)| Holding {
                grant,
                options,
                granted_ms,
                lease_ms,
            });
            let holders = Holders::new(all, record.phase_below, record.fence_from);
            lock.grants = Grants::Many(Arc::new(holders));
        } else if let Some((until_ms, token)) = record.delayed {
            lock.grants = Grants::Delayed(until_ms, token);
        }
        lock
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;
    use crate::claim::LockMode;
    use crate::ids::{KeyId, LicenceId, OpId, SessionId};
    use crate::key_set::KeySet;
    use crate::limits::{
        ATTACHMENTS_PER_WAITER_MAX, HOLDER_BYTES_MAX, HOLDERS_PER_RESOURCE_MAX,
        IDEMPOTENCY_KEYS_PER_WAITER_MAX, KEY_SET_BYTES_MAX, KEYS_PER_REQUEST_MAX,
        WAITERS_PER_RESOURCE_MAX,
    };
    use crate::names::{Holder, IdempotencyKey, Key};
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
        let name = RequestId::Key(IdempotencyKey::new(&text).unwrap());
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
            attached: vec![request.clone(); ATTACHMENTS_PER_WAITER_MAX],
            detached: vec![request; ATTACHMENTS_PER_WAITER_MAX],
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
            keys: Some(keys),
        };
        let grant = Grant {
            holder,
            fencing_token: many,
            expires_at_ms: many,
            release_on_disconnect: SoleRequest::new(operation, names.into()),
            fifo: true,
            attempts: u16::MAX,
            length_ms: u32::MAX,
        };
        let held: TermedGrant = (grant, options.clone(), many, many);
        let waiters = WAITERS_PER_RESOURCE_MAX * (bytes(&waiter) + bytes(&(many, options)));
        let all = waiters + HOLDERS_PER_RESOURCE_MAX * bytes(&held);
        assert!(all < VALUE_BYTES_MAX - 1_000, "{all}");
    }
}
