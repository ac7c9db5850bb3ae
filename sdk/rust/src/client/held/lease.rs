//! The deadline and the loss signal of a lock or a session.

use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::{ClusterIdentity, Code};
use tokio::sync::watch;

use crate::clock::Moment;
use crate::error::Loss;
use crate::timer::Timer;
use crate::transport::KnownCluster;

/// The [reason](Loss::reason) for the loss of a lock that was held for all of its `max_hold_ms`.
pub const MAX_HOLD_PASSED: &str = "it has reached its maximum hold time";
const RESTORED: &str = "the cluster was restored from a backup without it";
const NOT_SENT: &str = "the process did not run in time to send a renewal";

pub(super) fn not_renewed(details: &str) -> String {
    format!("it was not renewed before its deadline ({details})")
}

/// The time for which a lock or a session is guaranteed to be held, and the signal of its loss.
/// Clones follow the same lease, and do not keep it alive.
///
/// A loss is final: a renewal that is confirmed after the deadline does not undo it.
#[derive(Debug, Clone)]
pub struct Lease {
    own: watch::Sender<State>,
    /// The state of the session, if this is the lease of one of its locks.
    session: Option<watch::Sender<State>>,
    pub(super) timer: Arc<Timer>,
    cluster: Arc<KnownCluster>,
}

#[derive(Debug)]
struct State {
    key: Option<String>,
    deadline: Moment,
    /// Set if the lease ended before its deadline.
    ended: Option<Loss>,
    /// Set if the holder has ended the lease: the deadline that it had then.
    given_up: Option<Moment>,
    /// True if the routine of a scoped call runs under the lock.
    is_scoped: bool,
    /// The reason to report if the deadline passes. `None` until a renewal is sent.
    cause: Option<String>,
    /// False while `cause` describes only a first attempt that is not late yet.
    is_error: bool,
    stop_time: Duration,
    /// The cluster that has granted or last renewed the lease.
    confirmed_by: Option<ClusterIdentity>,
}

impl State {
    /// Reads the clock while the state is locked, so that no renewal can follow a reported loss.
    fn loss(&self) -> Option<Loss> {
        self.ended.clone().or_else(|| {
            (Moment::now() >= self.deadline).then(|| Loss {
                key: self.key.clone(),
                code: None,
                reason: self.cause.clone().unwrap_or_else(|| not_renewed(NOT_SENT)),
            })
        })
    }
}

impl Lease {
    /// Creates the lease of the lock `key`, or of a session if `key` is `None`.
    pub(super) fn new(
        key: Option<String>,
        deadline: Moment,
        timer: &Arc<Timer>,
        cluster: &Arc<KnownCluster>,
    ) -> Self {
        let own = watch::Sender::new(State {
            key,
            deadline,
            ended: None,
            given_up: None,
            is_scoped: false,
            cause: None,
            is_error: false,
            stop_time: Duration::ZERO,
            confirmed_by: cluster.identity(),
        });
        Self {
            own,
            session: None,
            timer: Arc::clone(timer),
            cluster: Arc::clone(cluster),
        }
    }

    /// Creates the lease of a lock that ends with this session, and at `limit` at the latest.
    pub(super) fn of_lock(&self, key: String, limit: Moment) -> Self {
        let mut lease = Self::new(Some(key), limit, &self.timer, &self.cluster);
        lease.set_cause(MAX_HOLD_PASSED.to_owned(), true);
        lease.session = Some(self.own.clone());
        lease
    }

    /// Returns the time until which the lease is guaranteed to last. Each renewal moves it. After a
    /// loss or a release it is in the past.
    pub fn deadline(&self) -> Moment {
        let own = self.own.borrow().deadline;
        (self.session.as_ref()).map_or(own, |session| own.min(session.borrow().deadline))
    }

    /// Returns the time until the [deadline](Self::deadline); zero after a loss or a release.
    pub fn remaining(&self) -> Duration {
        self.deadline().left()
    }

    /// Returns the loss, or `None` while the lease lasts. Reads the clock, and needs no network.
    pub fn loss(&self) -> Option<Loss> {
        let own = self.own.borrow();
        own.loss().or_else(|| {
            let loss = self.session.as_ref()?.borrow().loss()?;
            Some(Loss {
                key: own.key.clone(),
                code: loss.code,
                reason: format!("its session has ended: {}", loss.reason),
            })
        })
    }

    /// Returns the reason why the deadline does not move: the maximum hold time, or the last
    /// response of each endpoint to a renewal that is failing. `None` while renewals succeed.
    pub fn last_error(&self) -> Option<String> {
        let renewed = self.session.as_ref().unwrap_or(&self.own).borrow();
        renewed.cause.clone().filter(|_| renewed.is_error)
    }

    /// Declares that the holder begins to stop its work this long before the
    /// [deadline](Self::deadline). Later renewals are paced to reach three endpoints before then.
    /// The longest declared time applies, and the deadline itself does not change.
    pub fn reserve_stop_time(&self, time: Duration) {
        let renewed = self.session.as_ref().unwrap_or(&self.own);
        renewed.send_modify(|state| state.stop_time = state.stop_time.max(time));
    }

    pub(super) fn stop_time(&self) -> Duration {
        self.own.borrow().stop_time
    }

    /// Waits until the deadline passes, the cluster reports that the lease has ended, or the holder
    /// releases it. Needs no network, and is at most 200 ms late after a system suspend. Cancel
    /// safe.
    pub async fn lost(&self) -> Loss {
        loop {
            let deadline = self.deadline();
            if let Some(loss) = self.loss() {
                return loss;
            }
            tokio::select! {
                () = self.timer.sleep_until(deadline) => {}
                () = self.moved(deadline) => {}
            }
        }
    }

    /// Waits until the [deadline](Self::deadline) differs from `known`: the lease was renewed, or
    /// ended early. Use it to pass each deadline on, for example to a watchdog. Cancel safe.
    pub async fn moved(&self, known: Moment) {
        let mut own = self.own.subscribe();
        let mut session = self.session.as_ref().unwrap_or(&self.own).subscribe();
        while self.deadline() == known {
            tokio::select! {
                _ = own.changed() => {}
                _ = session.changed() => {}
            }
        }
    }

    /// Records a successful renewal: sets the new deadline, and forgets the last failure.
    pub(super) fn renewed(&self, deadline: Moment) {
        self.update(|state| {
            state.deadline = deadline;
            state.cause = None;
            state.confirmed_by = self.cluster.identity();
        });
    }

    /// Sets the reason for a loss at the deadline. With `is_error`, it is also the last error.
    pub(super) fn set_cause(&self, cause: String, is_error: bool) {
        self.update(|state| {
            state.cause = Some(cause);
            state.is_error = is_error;
        });
    }

    /// Records that a routine starts under the lock. Fails if the lease has ended: a client that
    /// has begun to close may then have stopped the renewals.
    pub(super) fn begin_scope(&self) -> Result<(), Loss> {
        self.update(|state| state.is_scoped = true);
        self.loss().map_or(Ok(()), Err)
    }

    pub(super) fn is_scoped(&self) -> bool {
        self.own.borrow().is_scoped
    }

    /// Ends the lease at the holder's request, unless it is already lost.
    pub(super) fn give_up(&self, reason: &str) {
        self.finish(None, reason, true);
    }

    /// Returns `true` if the holder has ended the lease, or its session, before any loss.
    pub(super) fn was_given_up(&self) -> bool {
        self.given_up_deadline().is_some()
    }

    /// Returns the deadline that the lease, or its session, had when it was given up.
    pub(super) fn given_up_deadline(&self) -> Option<Moment> {
        let own = self.own.borrow();
        match &self.session {
            Some(session) if own.loss().is_none() => session.borrow().given_up,
            _ => own.given_up,
        }
    }

    /// Corrects the reason of a loss that a successor of the lease's cluster has reported. Such a
    /// cluster never knew the lease, and blames its expiry or another holder.
    pub(super) fn explain(&self, mut loss: Loss) -> Loss {
        let confirmed_by = self.own.borrow().confirmed_by;
        let is_unknown = loss.code.is_some_and(|code| code != Code::ForceReleased);
        if is_unknown && self.cluster.has_left(confirmed_by) {
            RESTORED.clone_into(&mut loss.reason);
        }
        loss
    }

    /// Ends the lease now, unless it is already lost. `code` is the cluster's reason.
    pub(super) fn end(&self, code: Option<Code>, reason: &str) {
        self.finish(code, reason, false);
    }

    fn finish(&self, code: Option<Code>, reason: &str, is_given_up: bool) {
        if self.loss().is_some() {
            return;
        }
        let key = self.own.borrow().key.clone();
        let reason = reason.to_owned();
        let loss = self.explain(Loss { key, code, reason });
        self.update(|state| {
            state.given_up = is_given_up.then_some(state.deadline);
            state.deadline = Moment::now();
            state.ended = Some(loss);
        });
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        self.own.send_if_modified(|state| {
            let is_valid = state.loss().is_none();
            if is_valid {
                change(state);
            }
            is_valid
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn a_renewal_after_the_deadline_does_not_undo_the_loss() {
        let lease = Lease::new(None, Moment::now(), &Arc::default(), &Arc::default());
        lease.renewed(Moment::now().plus(HOUR));
        assert!(lease.loss().is_some() && lease.remaining().is_zero());
    }

    #[test]
    fn the_lock_of_a_session_ends_with_the_session_or_at_its_own_limit() {
        let now = Moment::now();
        let session = Lease::new(None, now.plus(HOUR), &Arc::default(), &Arc::default());
        let lock = session.of_lock("k".to_owned(), now.plus(HOUR * 2));
        assert_eq!(lock.deadline(), now.plus(HOUR));
        session.renewed(now.plus(HOUR * 3));
        assert_eq!(lock.deadline(), now.plus(HOUR * 2));
        session.give_up("it was closed");
        assert_eq!(
            lock.loss().map(|loss| loss.to_string()).as_deref(),
            Some("the lock \"k\" was lost: its session has ended: it was closed")
        );
    }
}
