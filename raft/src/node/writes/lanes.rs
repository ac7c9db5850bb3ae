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
use tokio::time::timeout;

use crate::api::NodeError;
use crate::node::leader::leader_hint::LeaderHint;
use crate::node::state::NodeState;

pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(5);

/// The capacity of the lanes for lock operations, in keys. 256 clients that use one key each never
/// wait, and fill the leader's batches.
const KEYS_MAX: usize = 256;

/// The capacity of the lane for forced changes. A limit change takes all of it, because it may visit
/// every waiter of its lock.
const FORCED_MAX: u32 = 16;

/// A class of operations. Each has its own queue, so a release never waits behind acquires.
#[derive(Clone, Copy)]
enum Lane {
    Acquire,
    /// Extends, releases and cancelled acquires, and opening and closing sessions.
    Keep,
    KeepAlive,
    /// Forced changes with an API key.
    Force,
}

/// The capacity of each [`Lane`]. The keep-alives of one identity fill at most half a log entry.
const CAPACITIES: [usize; 4] = [
    KEYS_MAX,
    KEYS_MAX,
    KEEP_ALIVES_PER_ENTRY_MAX / 2,
    FORCED_MAX as usize,
];

/// The lanes of all identities on this node.
pub(crate) struct Lanes {
    scale: usize,
    by_identity: Mutex<BTreeMap<IdentityId, [Arc<Semaphore>; 4]>>,
}

/// The lane of an operation, and the operation's weight in it.
#[derive(Clone)]
pub(crate) struct Gate {
    lane: Arc<Semaphore>,
    /// The identity's lane for releases.
    keep: Arc<Semaphore>,
    weight: u32,
}

/// Room in a lane for one operation. Dropping it admits the next. The default is for operations of
/// the operator and of the node, which have no lane.
#[derive(Default)]
pub(crate) struct Permit {
    _room: Option<OwnedSemaphorePermit>,
    /// The time spent in the lane's queue. It counts towards the operation's timeouts.
    pub(crate) waited: Duration,
}

impl Lanes {
    /// Creates lanes with `scale` times the base capacity.
    pub(crate) fn new(scale: usize) -> Self {
        Self {
            scale,
            by_identity: Mutex::default(),
        }
    }

    /// Returns the gate for an acquire of `key_count` keys.
    pub(crate) fn for_acquire(&self, identity: &IdentityId, key_count: u32) -> Gate {
        self.gate(identity, Lane::Acquire, key_count)
    }

    /// Returns the gate for a tenant's action other than an acquire.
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

/// Returns the identity of a forced change that was requested with an API key.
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
    /// Returns the gate for cancelling this acquire. It is in the lane for releases, so that a later
    /// release cannot grant the lock to a client that has already disconnected.
    pub(crate) fn for_cancelling(self) -> Self {
        let lane = Arc::clone(&self.keep);
        Self { lane, ..self }
    }

    /// Returns a permit if the lane has room, and no other operation waits for it.
    pub(crate) fn try_enter(&self) -> Option<Permit> {
        let room = Arc::clone(&self.lane).try_acquire_many_owned(self.weight);
        Some(Permit {
            _room: Some(room.ok()?),
            waited: Duration::ZERO,
        })
    }

    /// Waits for a permit. Dropping the future leaves the queue.
    ///
    /// # Errors
    /// After [`LEADER_WAIT_MAX`]: [`NodeError::NoLeader`] if this node cannot serve requests,
    /// otherwise [`NodeError::TooManyOperations`].
    pub(crate) async fn enter(self, state: &NodeState) -> Result<Permit, NodeError> {
        let since = state.clock.since_boot();
        match timeout(LEADER_WAIT_MAX, self.lane.acquire_many_owned(self.weight)).await {
            Ok(room) => Ok(Permit {
                _room: room.ok(),
                waited: state.clock.since_boot().saturating_sub(since),
            }),
            Err(_) => Err(match state.leader() {
                LeaderHint::None | LeaderHint::NotServing { .. } => NodeError::no_leader(),
                LeaderHint::Local { .. } | LeaderHint::Remote { .. } => {
                    NodeError::TooManyOperations
                }
            }),
        }
    }
}
