//! Adopts the grant of another process, and works under it as a stage. See "Stages" in
//! `docs/internals/client-protocol.md`.

use std::time::Duration;

use evermind_protocol::{AcquireRequest, BlockedBy, Code};
use tokio::runtime::Handle;

use super::extender::Extender;
use super::guard::{LockGuard, Uuid};
use super::locking::leased;
use super::release::{Holder, RetryPeriod};
use super::stage::{Stage, StageOptions};
use super::{nested, warn};
use crate::client::{Client, Report, normalized};
use crate::clock::{Moment, TRUST_MAX};
use crate::error::Error;
use crate::release_options::ReleaseOptions;
use crate::telemetry::AcquireOutcome;

/// The delay between two attempts to start. Stages have no queue.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The default wait exceeds the lease and the lock delay by this much, so that it outlasts a crashed
/// stage even if an election stops cluster time meanwhile.
const WAIT_MARGIN: Duration = Duration::from_secs(5);

impl Client {
    /// Continues the grant that the request's uuid already holds, for example from another process,
    /// and renews it like [`Client::lock`]. The call never makes a new grant. The request needs the
    /// keys and options of the first acquire, and its wait is ignored. Set its `fencing_token`, or
    /// a later grant to the same uuid is adopted too.
    ///
    /// The guard is a *stage*: while it lives, no other caller adopts the grant, and only a forced
    /// release ends the grant. The call waits for another stage for the request's lease, plus its
    /// lock delay, plus 5 s. Release the guard to end the grant, or [keep](LockGuard::keep) the
    /// grant for the next stage. The uuid is not released after a failure, a cancellation or a loss.
    ///
    /// Stages need cluster version 6. Until then the guard has no stage, and logs a warning.
    ///
    /// # Errors
    ///
    /// [`Code::LockHeld`] if another stage outlasts the wait, or the lock is
    /// [frozen](Error::freeze). [`Code::GrantEnded`] if the uuid does not hold that grant,
    /// [`Code::Restoring`] during the hold-off of a restore, and [`Error::Request`] if the request
    /// has no uuid, or has a session.
    pub async fn adopt(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        self.adopt_with(request, &StageOptions::default()).await
    }

    /// Continues a grant like [`Client::adopt`], with `options` for the stage. Each renewal renews
    /// the grant to the request's lease, which can be longer than the stage's lease. The grant then
    /// outlasts a crashed stage, and a retry can continue it.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::adopt`].
    pub async fn adopt_with(
        &self,
        request: &AcquireRequest,
        options: &StageOptions,
    ) -> Result<LockGuard, Error> {
        let request = normalized(AcquireRequest {
            adopt: true,
            ..leased(request)?
        });
        if request.uuid.is_none() {
            return Err(Error::Request("adopting a lock needs its uuid".to_owned()));
        }
        nested::check(self, &request)?;
        let lease = request.lease_ms.map(Duration::from_millis);
        let lease = options.lease.or(lease).unwrap_or(Duration::MAX);
        let wait = (options.wait).unwrap_or_else(|| default_wait(&request, lease));
        let mut report = Report::new(self, &request);
        let until = Moment::now().plus(wait);
        let outcome = loop {
            // On the heap, to keep the future of every caller small.
            match Box::pin(self.start_stage(&request, options, lease)).await {
                Err(error) if Moment::now() < until && options.waits_for(&error) => {}
                outcome => break outcome,
            }
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL.min(until.left())) => {}
                () = self.until_closed() => break Err(Error::Closed),
            }
        };
        if let Ok(guard) = &outcome {
            report.name_member(&request, guard.key());
        }
        report.finish(AcquireOutcome::of(&outcome));
        outcome
    }

    async fn start_stage(
        &self,
        request: &AcquireRequest,
        options: &StageOptions,
        lease: Duration,
    ) -> Result<LockGuard, Error> {
        let grant = self.request_grant(request).await?.value;
        let stage = Stage::new(request, &grant, options, lease);
        let extender = Extender::new(request, &grant).with_stage(stage, lease);
        let unconfirmed = Unconfirmed::new(self, &extender);
        let limit = self.limit_of(request);
        let started = match extender.start(self).await {
            Ok(started) => started,
            Err(error) => {
                if error.is_definite() {
                    unconfirmed.forget();
                }
                return Err(as_adoption_error(error));
            }
        };
        if !extender.has_stage() {
            warn(&format!(
                "the lock {:?} is adopted without a stage, so other adopters are not excluded; hint: upgrade the cluster to version 6",
                extender.key()
            ));
        }
        let deadline = extender.deadline(started.sent, started.deadline());
        let holder = Holder::new(self, request, RetryPeriod::None);
        let holder = (holder, Uuid::Adopted(Box::new(extender.clone())));
        let guard = self.guard(request, &grant, (extender, deadline), holder, limit);
        guard.await.inspect(|_| unconfirmed.forget())
    }
}

/// Converts the error of a start. A grant that has ended since the adoption fails the call with the
/// code that the adoption itself would have got.
fn as_adoption_error(mut error: Error) -> Error {
    if let Error::Refused(problem) = &mut error
        && matches!(
            problem.code,
            Code::LockNotFound | Code::NotOwner | Code::ForceReleased
        )
    {
        (problem.status, problem.code) = (409, Code::GrantEnded);
        "grant_ended".clone_into(&mut problem.code_text);
    }
    error
}

/// Returns the time for which a crashed stage with this `lease` may keep its successor out.
fn default_wait(request: &AcquireRequest, lease: Duration) -> Duration {
    let delay = Duration::from_millis(request.lock_delay_ms.unwrap_or(0));
    lease.min(TRUST_MAX) + delay + WAIT_MARGIN
}

impl StageOptions {
    fn waits_for(&self, error: &Error) -> bool {
        let Error::Refused(problem) = error else {
            return false;
        };
        match problem.blocked_by {
            Some(BlockedBy::Stage) => true,
            Some(BlockedBy::Freeze) => self.wait.is_some(),
            _ => false,
        }
    }
}

/// A stage that may have started, but has no guard yet. Dropping it ends the stage in the
/// background, so that the next stage need not wait for its lease.
struct Unconfirmed {
    end: Option<(Client, Extender)>,
    /// Runs the end if this is dropped outside any runtime.
    runtime: Handle,
}

impl Unconfirmed {
    fn new(client: &Client, extender: &Extender) -> Self {
        Self {
            end: Some((client.for_cleanup(), extender.clone())),
            runtime: Handle::current(),
        }
    }

    fn forget(mut self) {
        self.end = None;
    }
}

impl Drop for Unconfirmed {
    fn drop(&mut self) {
        let Some((client, extender)) = self.end.take() else {
            return;
        };
        // Makes `Client::close` wait for the end.
        let pending = client.closed.subscribe();
        let runtime = Handle::try_current().unwrap_or_else(|_| self.runtime.clone());
        let until = Moment::now().plus(client.nodes.timeout);
        runtime.spawn(async move {
            let no_outcome = ReleaseOptions::default();
            tokio::select! {
                _ = extender.end(&client, Duration::ZERO, &no_outcome, until) => {}
                () = client.until_close_ends() => {}
            }
            drop(pending);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_wait_covers_the_lease_the_lock_delay_and_an_election() {
        let lease = Duration::from_secs(30);
        let mut request = AcquireRequest::new("k", lease);
        assert_eq!(default_wait(&request, lease), Duration::from_secs(35));
        request.lock_delay_ms = Some(20_000);
        assert_eq!(default_wait(&request, lease), Duration::from_secs(55));
    }
}
