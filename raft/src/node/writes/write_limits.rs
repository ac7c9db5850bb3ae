//! Limits the operations that each identity has on their way to the log, so that a tenant with many
//! connections cannot queue thousands of entries ahead of another tenant's request.
//!
//! An identity has one weighted semaphore for each [`Lane`]. An operation takes a permit before it
//! is submitted, and returns it at its first decision: an acquire holds none while it waits for a
//! lock. Without room, the operation waits in its lane's FIFO queue. It has no sequence number yet,
//! so it does not hold back `answered_below`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{Action, SessionStep};
use evermind_lock::limits::{KEEP_ALIVES_PER_ENTRY_MAX, LICENCES_MAX};
use evermind_lock::names::IdentityId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of lock keys that one tenant's operations in progress may cover, counted
/// separately for acquires and for extends and releases. The limit admits 256 single-key requests
/// at once, which is enough to fill the leader's batches.
const KEYS_MAX: usize = 256;

/// Maximum number of administrative actions, such as forced releases, that one tenant may have in
/// progress. Changing a lock's limit counts as this many actions, because it may process every
/// request that waits for the lock.
const FORCED_MAX: u32 = 16;

/// A class of operations with its own per-tenant concurrency limit and queue. The queues are
/// separate so that a release never waits behind acquires.
#[derive(Clone, Copy)]
enum Lane {
    Acquire,
    /// Lease extensions, lock releases, cancellations of acquires, and requests to open or close a
    /// session.
    Keep,
    KeepAlive,
    /// Administrative actions that a tenant requests with an API key, such as a forced release.
    Force,
}

/// One tenant's concurrency limit for each class of operations ([`Lane`]). The limit for
/// keep-alives is half the number that fit in one log entry.
const CAPACITIES: [usize; 4] = [
    KEYS_MAX,
    KEYS_MAX,
    KEEP_ALIVES_PER_ENTRY_MAX / 2,
    FORCED_MAX as usize,
];

/// The concurrency limits of all identities (tenants) on this node: one semaphore per identity and
/// class of operations.
pub(crate) struct Lanes {
    scale: usize,
    by_identity: Mutex<BTreeMap<IdentityId, [Arc<Semaphore>; 4]>>,
}

/// The concurrency limit that an operation must pass before it is submitted: one of its tenant's
/// semaphores, and the number of units that the operation takes from that semaphore.
#[derive(Clone)]
pub(crate) struct Gate {
    lane: Arc<Semaphore>,
    /// The tenant's semaphore for releases, which is also used to cancel an acquire.
    keep: Arc<Semaphore>,
    weight: u32,
}

/// A reservation for one operation within its tenant's concurrency limit. Dropping the permit
/// admits the next queued operation. `Permit::default()` reserves nothing; it is used for the
/// operator's and the node's own operations, which are not limited.
#[derive(Default)]
pub(crate) struct Permit {
    room: Option<OwnedSemaphorePermit>,
    /// The time that the operation waited for this permit. It counts towards the operation's
    /// timeouts.
    pub(crate) waited: Duration,
}

impl Lanes {
    /// Creates the per-tenant concurrency limits, with each default limit multiplied by `scale`.
    pub(crate) fn new(scale: usize) -> Self {
        Self {
            scale,
            by_identity: Mutex::default(),
        }
    }

    /// Returns the `Gate` (the tenant's concurrency limit) that an acquire of `key_count` keys must
    /// pass before it is submitted.
    pub(crate) fn for_acquire(&self, identity: &IdentityId, key_count: u32) -> Gate {
        self.gate(identity, Lane::Acquire, key_count)
    }

    /// Returns the `Gate` (the tenant's concurrency limit) that `action` must pass before it is
    /// submitted. For acquires, use `for_acquire`.
    pub(crate) fn for_action(&self, identity: &IdentityId, action: &Action) -> Gate {
        let (lane, weight) = match action {
            Action::Extend(extend) => (Lane::Keep, extend.keys.count()),
            Action::Release(release) => (Lane::Keep, release.keys.count()),
            Action::Session(command) if command.step == SessionStep::KeepAlive => {
                (Lane::KeepAlive, 1)
            }
            Action::Session(_) => (Lane::Keep, 1),
            Action::SetLimit(_) => (Lane::Force, FORCED_MAX),
            _ => (Lane::Force, 1),
        };
        self.gate(identity, lane, weight)
    }

    /// Given the permit of a keep-alive, returns the number of other keep-alives that its tenant
    /// has in progress.
    pub(crate) fn other_keep_alives(&self, permit: &Permit) -> usize {
        let capacity = CAPACITIES[Lane::KeepAlive as usize] * self.scale;
        (permit.room.as_ref()).map_or(0, |room| {
            capacity - 1 - room.semaphore().available_permits()
        })
    }

    fn gate(&self, identity: &IdentityId, lane: Lane, weight: u32) -> Gate {
        let gate = |lanes: &[Arc<Semaphore>; 4]| Gate {
            lane: Arc::clone(&lanes[lane as usize]),
            keep: Arc::clone(&lanes[Lane::Keep as usize]),
            weight,
        };
        let mut by_identity = self.by_identity.lock();
        if let Some(lanes) = by_identity.get(identity) {
            return gate(lanes);
        }
        if by_identity.len() >= LICENCES_MAX {
            by_identity.retain(|_, lanes| lanes.iter().any(|lane| Arc::strong_count(lane) > 1));
        }
        let lanes = CAPACITIES.map(|capacity| Arc::new(Semaphore::new(capacity * self.scale)));
        gate(by_identity.entry(identity.clone()).or_insert(lanes))
    }
}

/// If `action` is an administrative action, such as a forced release, that was requested with an
/// API key, returns the identity (tenant) that it affects. Otherwise returns `None`.
pub(crate) fn forcing_tenant(action: &Action) -> Option<&IdentityId> {
    match action {
        Action::ForceRelease(force) => force.caller.map(|_| &force.resource.identity),
        Action::EvictWaiter(evict) => evict.caller.map(|_| &evict.resource.identity),
        Action::SetLimit(set) => set.caller.map(|_| &set.resource.identity),
        Action::CloseSession(close) => close.caller.map(|_| &close.identity),
        _ => None,
    }
}

impl Gate {
    /// Returns the concurrency limit that applies to cancelling this acquire. Cancellations share a
    /// queue with releases, so a later release cannot overtake the cancellation and grant the lock
    /// to a client that has already disconnected.
    pub(crate) fn for_cancelling(self) -> Self {
        let lane = Arc::clone(&self.keep);
        Self { lane, ..self }
    }

    /// Returns a permit without waiting. Returns `None` if the tenant is at its concurrency limit,
    /// or if other operations are already queued for a permit.
    pub(crate) fn try_enter(&self) -> Option<Permit> {
        let room = Arc::clone(&self.lane).try_acquire_many_owned(self.weight);
        Some(Permit {
            room: Some(room.ok()?),
            waited: Duration::ZERO,
        })
    }

    /// Waits for a permit without a time limit. Dropping the future leaves the queue.
    pub(super) async fn permit(self) -> Permit {
        Permit {
            room: self.lane.acquire_many_owned(self.weight).await.ok(),
            waited: Duration::ZERO,
        }
    }
}
