//! Limits the operations that each licence has on their way to the log.
//!
//! An operation takes a permit before it is submitted, and returns it at its first decision: an
//! acquire holds none while it waits for a lock. An operation that waits for a permit has no
//! sequence number yet, so it does not hold back `answered_below`.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_admission::limits::{ACQUIRES, DISTANT_SCALE, FORCED_CHANGES, KEEP_ALIVES, RELEASES};
use evermind_admission::{KeyedSemaphore, Permit, Refusal, SemaphoreLimit};
use evermind_lock::command::{Action, Conditional, KeyId, LicenceId};

/// A class of operations, and the index of its semaphore in [`WriteLimits`].
#[derive(Clone, Copy)]
enum Class {
    Acquire,
    Release,
    KeepAlive,
    Forced,
}

/// The concurrency limits of all licences on this node.
#[derive(Clone)]
pub(crate) struct WriteLimits(Arc<Shared>);

struct Shared {
    /// Their capacities are for distant commits.
    semaphores: [KeyedSemaphore; 4],
    is_distant: Arc<AtomicBool>,
}

/// The limit that one operation must pass, and the number of units that the operation takes.
#[derive(Clone)]
pub(crate) struct ConcurrencyLimit {
    limits: WriteLimits,
    licence: LicenceId,
    class: Class,
    units: usize,
}

/// The result of passing a [`ConcurrencyLimit`]. The default is for the operator's and the node's
/// own operations, which are not limited.
#[derive(Default)]
pub(crate) struct Reservation {
    pub(crate) permit: Permit,
    /// The time that the operation waited for the permit. It counts towards the operation's
    /// timeouts.
    pub(crate) waited: Duration,
}

impl WriteLimits {
    /// Creates the limits. They are higher while `is_distant` is true.
    pub(crate) fn new(is_distant: Arc<AtomicBool>) -> Self {
        let semaphores = [ACQUIRES, RELEASES, KEEP_ALIVES, FORCED_CHANGES].map(|limit| {
            let capacity = limit.capacity * DISTANT_SCALE;
            KeyedSemaphore::new(SemaphoreLimit { capacity, ..limit })
        });
        Self(Arc::new(Shared {
            semaphores,
            is_distant,
        }))
    }

    pub(crate) fn for_acquire(&self, licence: LicenceId, key_count: u32) -> ConcurrencyLimit {
        self.limit(licence, Class::Acquire, key_count as usize)
    }

    /// Returns the limit for any action but an acquire.
    pub(crate) fn for_action(&self, licence: LicenceId, action: &Action) -> ConcurrencyLimit {
        let (class, units) = match action {
            Action::Extend(extend) => (Class::Release, extend.keys.count() as usize),
            Action::Release(release) => (Class::Release, release.keys.count() as usize),
            // Clients poll with tries and reads, which must not delay releases.
            Action::Conditional(Conditional { steps, .. }) => {
                let is_by_holder = steps.has_writes() && !steps.may_grant();
                let class = if is_by_holder {
                    Class::Release
                } else {
                    Class::Acquire
                };
                (class, steps.as_slice().len())
            }
            Action::Session(command) if command.step.is_keep_alive() => (Class::KeepAlive, 1),
            Action::Session(_) => (Class::Release, 1),
            // A new limit may process every request that waits for the lock.
            Action::SetLimit(_) => (Class::Forced, FORCED_CHANGES.capacity),
            _ => (Class::Forced, 1),
        };
        self.limit(licence, class, units)
    }

    fn limit(&self, licence: LicenceId, class: Class, units: usize) -> ConcurrencyLimit {
        let units = if self.0.is_distant.load(Ordering::Relaxed) {
            units
        } else {
            units * DISTANT_SCALE
        };
        ConcurrencyLimit {
            limits: self.clone(),
            licence,
            class,
            units,
        }
    }
}

/// Returns the API key that has requested an administrative action, such as a forced release.
pub(crate) fn forcing_key(action: &Action) -> Option<KeyId> {
    match action {
        Action::ForceRelease(force) | Action::ForceReleaseBy(force, _) => force.caller,
        Action::EvictWaiter(evict) => evict.caller,
        Action::SetLimit(set) => set.caller,
        Action::AddFreeze(add) => add.caller,
        Action::ChangeFreeze(change) => change.caller,
        Action::AdmitWaiter(admit) => admit.caller,
        Action::RemoveFreeze(remove) => remove.caller,
        Action::CloseSession(close) | Action::CloseSessionBy(close, _) => close.caller,
        _ => None,
    }
}

impl ConcurrencyLimit {
    /// Returns the limit that applies to cancelling this acquire. Cancellations share a queue with
    /// releases, so that they do not wait behind acquires. A later release can still overtake a
    /// cancellation, and grant the lock to the disconnected client. The node then releases that
    /// grant.
    pub(crate) fn for_cancelling(self) -> Self {
        let class = Class::Release;
        Self { class, ..self }
    }

    /// Takes a permit without waiting. Returns `None` if the licence is at its limit, or if
    /// other operations are already queued for a permit.
    pub(crate) fn try_acquire(&self) -> Option<Reservation> {
        Some(Reservation {
            permit: self.semaphore().try_acquire(&self.licence, self.units)?,
            waited: Duration::ZERO,
        })
    }

    /// Waits up to 5 s for a permit. Dropping the future leaves the queue.
    pub(super) async fn permit(&self) -> Result<Permit, Refusal> {
        self.semaphore().acquire(&self.licence, self.units).await
    }

    /// Waits for a permit without a time limit. Dropping the future leaves the queue.
    pub(super) async fn wait(&self) -> Permit {
        self.semaphore().wait(&self.licence, self.units).await
    }

    fn semaphore(&self) -> &KeyedSemaphore {
        &self.limits.0.semaphores[self.class as usize]
    }
}
