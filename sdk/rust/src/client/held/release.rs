//! Releases a lock or closes a session, and repeats that until the cluster confirms it.
//!
//! A [`Release`] returns to its caller within the release timeout, and then continues in the
//! background. A [`Holder`] owns the release of a uuid from before its acquire is sent. If that
//! acquire is cancelled, it may have been granted anyway, so dropping the holder releases the uuid.
//! See rule 6 in `docs/reference/clients.md`.

use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use evermind_protocol::{AcquireRequest, Code, Grant, Released};
use http::HeaderValue;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::sleep;

use super::extender::Extender;
use super::lease::Lease;
use super::stage::Stage;
use super::warn;
use crate::acceptance::{Acceptance, PendingRelease};
use crate::client::{Client, parse};
use crate::clock::Moment;
use crate::error::Error;
use crate::operations::CleanupClientId;
use crate::release_options::ReleaseOptions;
use crate::response::Response;
use crate::telemetry::TelemetryEvent;
use crate::time_limit::within;

/// The delay after a failed release.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The time for which even the release of a very short lease is tried.
const TRY_MIN: Duration = Duration::from_secs(2);
/// The longest time for which a call repeats the end of a stage, unless its timeout is longer.
const STAGE_END_MAX: Duration = Duration::from_mins(1);

/// The server's default for a request without a lease.
const LEASE_DEFAULT: Duration = Duration::from_secs(10);
/// The longest time to live of a session, for a lock whose session the client does not follow.
const TTL_MAX: Duration = Duration::from_hours(24);
/// The interval at which a clean-up checks whether the batch of its acquire has ended.
const BATCH_POLL: Duration = Duration::from_millis(100);

/// The outcome of a release, with the time for which the lock stays closed if the response has one.
pub(super) type ReleaseResult = Result<Option<Duration>, Error>;
type Releasing = Pin<Box<dyn Future<Output = ReleaseResult> + Send>>;

pub(super) enum Target {
    /// One key is enough to release a multi-key lock, or any member of a pool.
    Lock {
        key: String,
        uuid: String,
    },
    Session {
        id: String,
        is_supervised: bool,
    },
}

/// The time for which an unconfirmed release continues after its call.
pub(in crate::client) enum RetryPeriod {
    /// Not at all. The caller may use its uuid again, and a late release would end that grant.
    None,
    /// Until a lease of this length has expired.
    Lease(Duration),
    /// Until the session ends, because its locks do not expire.
    Session {
        lease: Lease,
        /// Makes [`Session::released`](super::Session::released) wait for the release.
        _pending: watch::Receiver<()>,
    },
}

/// The holder's choices for the release of a lock.
#[derive(Default)]
pub(super) struct ReleasePlan {
    pub(super) options: ReleaseOptions,
    /// Set if the leader may accept the release before its commit.
    pub(super) pending: Option<PendingRelease>,
    /// The holder's stage, which ends with the release.
    pub(super) stage: Option<Arc<Stage>>,
    /// The deadline of a confirmed stage, until which the call repeats the request.
    pub(super) stage_deadline: Option<Moment>,
    /// Set if only the stage ends: the lease that the grant keeps.
    pub(super) keep: Option<Duration>,
}

impl ReleasePlan {
    pub(super) fn with(options: ReleaseOptions) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }

    pub(super) fn acceptance(&self) -> Option<Acceptance> {
        Some(self.pending.as_ref()?.acceptance.clone())
    }
}

/// The release of a lock, or the close of a session.
pub(super) struct Release {
    client: Client,
    plan: ReleasePlan,
    target: Target,
    retry_period: RetryPeriod,
    /// The holder's trace, which the task that sends the release does not inherit.
    traceparent: Option<HeaderValue>,
    /// Makes [`Client::close`] wait for the release.
    _pending: watch::Receiver<Option<Moment>>,
}

impl Release {
    pub(super) fn new(client: &Client, target: Target, retry_period: RetryPeriod) -> Self {
        Self {
            client: client.for_cleanup(),
            plan: ReleasePlan::default(),
            target,
            retry_period,
            traceparent: client.nodes.hook.traceparent(),
            _pending: client.closed.subscribe(),
        }
    }

    pub(super) fn with_options(self, options: ReleaseOptions) -> Self {
        let plan = ReleasePlan::with(options);
        Self { plan, ..self }
    }

    /// Returns the outcome within the release timeout. If the release is still unconfirmed, it
    /// continues in the background.
    pub(super) async fn send(self: Arc<Self>) -> ReleaseResult {
        let timeout = self.client.release_timeout();
        let until = Moment::now().plus(match self.retry_period {
            RetryPeriod::None => timeout,
            RetryPeriod::Lease(length) => length.max(TRY_MIN),
            RetryPeriod::Session { .. } => Duration::MAX,
        });
        let acceptance = self.plan.acceptance();
        let mut attempt: Releasing = Box::pin(Arc::clone(&self).attempt(until, acceptance));
        let (outcome, running) = match within(timeout, &mut attempt).await {
            Some(outcome) => (outcome, None),
            None => (Err(self.unconfirmed()), Some(attempt)),
        };
        self.warn(&outcome);
        if is_final(&outcome) || matches!(self.retry_period, RetryPeriod::None) {
            self.record(&outcome);
        } else {
            tokio::spawn(async move {
                let outcome = self.retry_in_background(running, until).await;
                // The caller has returned, and would not learn that its `after` was refused.
                if is_final(&outcome) {
                    self.warn(&outcome);
                }
                self.record(&outcome);
            });
        }
        outcome
    }

    /// Repeats the release of a confirmed stage until its `deadline`. The caller waits for that,
    /// because the process of a stage usually exits next.
    async fn send_for_stage(self: Arc<Self>, deadline: Moment) -> ReleaseResult {
        let until = self.stage_limit(deadline);
        let attempt = || Box::pin(Arc::clone(&self).attempt(until, None));
        // A repetition is a new operation, and an earlier attempt may have released the grant.
        let again = || async {
            attempt().await.or_else(|error| match error.code() {
                Some(Code::GrantEnded | Code::LockNotFound | Code::NotOwner) => Ok(None),
                _ => Err(error),
            })
        };
        let outcome = tokio::select! {
            outcome = async { repeat(attempt().await, until, again).await } => outcome,
            () = self.client.until_close_ends() => Err(Error::Closed),
        };
        self.warn(&outcome);
        self.record(&outcome);
        outcome
    }

    /// Returns the time limit for the end or the release of a stage that has this `deadline`.
    fn stage_limit(&self, deadline: Moment) -> Moment {
        let left = deadline.left().min(STAGE_END_MAX);
        Moment::now().plus(left.max(self.client.release_timeout()))
    }

    async fn attempt(
        self: Arc<Self>,
        until: Moment,
        acceptance: Option<Acceptance>,
    ) -> ReleaseResult {
        let client = &self.client;
        match &self.target {
            Target::Lock { key, uuid } => {
                let send = |stage: Option<&Stage>| {
                    let stage = stage.map(Stage::name);
                    let mut spec = client.release_call(key, uuid, &self.plan.options, stage);
                    spec.acceptances.extend(acceptance.clone());
                    spec.traceparent.clone_from(&self.traceparent);
                    client.send_until(spec, None, until)
                };
                let stage = self.plan.stage.as_deref();
                let mut reply = send(stage).await?;
                if stage.is_some_and(|stage| stage.falls_back(&reply)) {
                    reply = send(None).await?;
                }
                let released = parse::<Released>(reply);
                let released = released.map_err(|error| error.about(&[key]))?;
                Ok(released.value.closed_for_ms.map(Duration::from_millis))
            }
            Target::Session { id, is_supervised } => {
                let client = client.limited_to(until);
                let closed = client.send_close(id, *is_supervised, &self.plan.options);
                closed.await.map(|_| None)
            }
        }
    }

    async fn retry_in_background(
        self: &Arc<Self>,
        running: Option<Releasing>,
        until: Moment,
    ) -> ReleaseResult {
        let Ok(_slot) = self.client.nodes.shared.release_slots.try_acquire() else {
            // The client cannot repeat this release. A session's lock does not expire, so it would
            // stay held for nobody. Ending the session frees it.
            if let RetryPeriod::Session { lease, .. } = &self.retry_period {
                lease.end(None, "too many releases are unconfirmed");
            }
            return Err(self.unconfirmed());
        };
        let repeated = async {
            let outcome = match running {
                Some(attempt) => attempt.await,
                None => Err(self.unconfirmed()),
            };
            repeat(outcome, until, || Arc::clone(self).attempt(until, None)).await
        };
        let session_ended = async {
            match &self.retry_period {
                RetryPeriod::Session { lease, .. } => lease.lost().await,
                _ => pending().await,
            }
        };
        tokio::select! {
            outcome = repeated => outcome,
            loss = session_ended => Err(loss.into()),
            () = self.client.until_close_ends() => Err(Error::Closed),
        }
    }

    /// Returns the error for a release that got no response within the release timeout.
    fn unconfirmed(&self) -> Error {
        let endpoints: Vec<_> = self
            .client
            .endpoints()
            .iter()
            .map(ToString::to_string)
            .collect();
        let seconds = self.client.release_timeout().as_secs_f64();
        let cause = self.client.last_error().map(|cause| format!(" ({cause})"));
        Error::Unreachable {
            endpoint: endpoints.join(", "),
            why: format!(
                "no response within {seconds} s{}",
                cause.unwrap_or_default()
            ),
            connect_error: None,
        }
    }

    fn warn(&self, outcome: &ReleaseResult) {
        // A lock that is gone needs no release.
        let Some(error) = outcome
            .as_ref()
            .err()
            .filter(|error| error.to_loss(None).is_none())
        else {
            return;
        };
        if let Target::Lock { key, .. } = &self.target {
            warn(&format!(
                "the release of the lock {key:?} is not confirmed: {error}"
            ));
        } else {
            warn(&format!("the close of a session is not confirmed: {error}"));
        }
    }

    fn record(&self, outcome: &ReleaseResult) {
        if let Target::Lock { key, .. } = &self.target {
            let error = outcome.as_ref().err();
            self.client
                .nodes
                .hook
                .record(&TelemetryEvent::Release { key, error });
        }
    }
}

/// Makes another `attempt` after each outcome that is not final, until the time limit `until`.
async fn repeat<F: Future<Output = ReleaseResult>>(
    mut outcome: ReleaseResult,
    until: Moment,
    attempt: impl Fn() -> F,
) -> ReleaseResult {
    while !is_final(&outcome) && until.left() > RETRY_AFTER {
        sleep(RETRY_AFTER).await;
        outcome = attempt().await;
    }
    outcome
}

/// A rejected API key is not final, because its file may be in the middle of a rotation.
fn is_final(outcome: &ReleaseResult) -> bool {
    outcome
        .as_ref()
        .err()
        .is_none_or(|error| error.is_definite() && error.code() != Some(&Code::Unauthorized))
}

/// A uuid that may hold a lock. Dropping it releases the lock in the background.
pub(in crate::client) struct Holder {
    release: Option<Release>,
    /// Runs the clean-up if the holder is dropped outside any runtime.
    runtime: Handle,
}

impl Holder {
    /// Creates the holder of `request`, which must have a uuid.
    pub(super) fn new(
        client: &Client,
        request: &AcquireRequest,
        retry_period: RetryPeriod,
    ) -> Self {
        let target = Target::Lock {
            key: request.all_keys().first().cloned().unwrap_or_default(),
            uuid: request.uuid.clone().unwrap_or_default(),
        };
        Self {
            release: Some(Release::new(client, target, retry_period)),
            runtime: Handle::current(),
        }
    }

    /// Sends an acquire whose uuid no other request uses. Releases the uuid in the background if
    /// the acquire is cancelled, or its outcome is unknown: by default, for the requested lease.
    pub(in crate::client) async fn acquire(
        client: &Client,
        request: &AcquireRequest,
        retry_period: Option<RetryPeriod>,
    ) -> Result<(Self, Response<Grant>), Error> {
        if client.is_closed() {
            return Err(Error::Closed);
        }
        let lease = match request.lease_ms {
            Some(lease_ms) => Duration::from_millis(lease_ms),
            None if request.session.is_some() => TTL_MAX,
            None if request.no_expiry => Duration::MAX,
            None => LEASE_DEFAULT,
        };
        // With the client id of the acquire, the release tells the cluster that the acquire is
        // settled. A delayed copy of the acquire can then not be granted after the release.
        let mut client = client.clone();
        let cleanup_id = Arc::<CleanupClientId>::default();
        client.nodes.cleanup_id = Some(Arc::clone(&cleanup_id));
        let holder = Self::new(
            &client,
            request,
            retry_period.unwrap_or(RetryPeriod::Lease(lease)),
        );
        match client.send_acquire(request).await {
            Ok(grant) => Ok((holder, grant)),
            Err(error) => {
                // An error such as a 401 says nothing about earlier attempts, which may have been
                // granted. The clean-up is skipped only after a decision about the lock, or if
                // there was no other attempt.
                let is_decision =
                    matches!(&error, Error::Refused(it) if matches!(it.status, 404 | 409 | 423));
                if error.is_definite() && (is_decision || cleanup_id.requests() <= 1) {
                    holder.forget();
                }
                Err(error)
            }
        }
    }

    /// Leaves the lock as it is.
    pub(in crate::client) fn forget(mut self) {
        self.release = None;
    }

    /// Ends the stage of `extender`, and leaves the lock held for at least `lease`. The end of a
    /// confirmed stage is repeated until its deadline.
    pub(super) async fn keep(
        mut self,
        extender: &Extender,
        lease: Duration,
        plan: ReleasePlan,
    ) -> ReleaseResult {
        let Some(release) = self.release.take() else {
            return Ok(None);
        };
        let (client, deadline) = (&release.client, plan.stage_deadline);
        let until = release.stage_limit(deadline.unwrap_or_else(Moment::now));
        let end = || Box::pin(extender.end(client, lease, &plan.options, until));
        let attempt = || async { end().await.map(Some) };
        let ended = async {
            let outcome = attempt().await;
            match deadline {
                Some(_) => repeat(outcome, until, attempt).await,
                None => outcome,
            }
        };
        tokio::select! {
            left = ended => left,
            () = client.until_close_ends() => Err(Error::Closed),
        }
    }

    /// Releases the lock, whose key is `granted`: see [`Release::send`].
    pub(super) async fn release(mut self, granted: &str, plan: ReleasePlan) -> ReleaseResult {
        let Some(mut release) = self.release.take() else {
            return Ok(None);
        };
        release.plan = plan;
        if let Target::Lock { key, .. } = &mut release.target {
            granted.clone_into(key);
        }
        // The acquire was answered, and its client id may have been idle for too long since.
        release.client.nodes.cleanup_id = None;
        match release.plan.stage_deadline {
            Some(deadline) => Box::pin(Arc::new(release).send_for_stage(deadline)).await,
            None => Arc::new(release).send().await,
        }
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        if let Some(release) = self.release.take() {
            // If the runtime has shut down, the lock expires with its lease or its session.
            let runtime = Handle::try_current().unwrap_or_else(|_| self.runtime.clone());
            runtime.spawn(clean_up(Arc::new(release)));
        }
    }
}

async fn clean_up(release: Arc<Release>) {
    let client = &release.client;
    let Some(acquire) = client
        .nodes
        .cleanup_id
        .as_ref()
        .filter(|acquire| acquire.requests() > 0)
    else {
        return;
    };
    // A cancelled acquire stays in a batch that was sent, and this release may arrive first. If the
    // release is refused and the batch then reports a grant, the release is sent again.
    let may_overtake = acquire.is_in_batch();
    let outcome = Arc::clone(&release).send().await;
    if may_overtake && outcome.is_err() {
        while acquire.is_in_batch() && !client.is_closed() {
            tokio::time::sleep(BATCH_POLL).await;
        }
        if acquire.was_granted() {
            let _ = release.send().await;
        }
    }
}
