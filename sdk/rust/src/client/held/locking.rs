//! Acquires locks that renew themselves. An election is such a lock, with a wait that has no limit.

use std::any::type_name;
use std::time::Duration;

use evermind_protocol::{AcquireRequest, Code, Grant, Wait};

use super::extender::Extender;
use super::guard::{HeldLock, LockGuard, Uuid, granted_keys};
use super::lease::{Lease, MAX_HOLD_PASSED};
use super::nested;
use super::release::Holder;
use super::renewal::Renewer;
use crate::client::{Client, Role, normalized};
use crate::clock::{Moment, TRUST_MAX, as_ms};
use crate::error::{Error, Loss};
use crate::holder::new_uuid;
use crate::release_options::ReleaseOptions;

/// The lease of a lock that renews itself, unless the caller has chosen a lease.
const DEFAULT_RENEWED_LEASE_MS: u64 = 30_000;

/// The delay before a candidate retries after a failure, on top of the client's back-off.
const PAUSE: Duration = Duration::from_secs(1);

impl Client {
    /// Acquires a lock, and extends its lease in the background until the guard is released or
    /// dropped. If the lock is held, waits for as long as the request allows.
    ///
    /// Each renewal asks for the request's lease. The default is 30 s, or `max_hold_ms` if that is
    /// less.
    ///
    /// Every call is a holder of its own: a uuid in the request gets a unique suffix of 37
    /// characters. If the future is dropped or the outcome is unknown, the client releases that
    /// uuid in the background, until that is confirmed or the lease has passed.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use evermind_client::{AcquireRequest, Client, Error};
    /// # async fn write_report(fencing_token: u64) {}
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let lock = client.lock(&AcquireRequest::new("report", Duration::from_secs(30))).await?;
    /// tokio::select! {
    ///     () = write_report(lock.fencing_token()) => {}
    ///     loss = lock.lost() => return Err(loss.into()),
    /// }
    /// lock.release().await
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Code::LockHeld`] if the lock is still held after the wait, [`Error::Lost`] if the grant
    /// expired before it arrived, [`Error::Reentrant`] inside [`Client::with_lock`] on the same
    /// key, [`Code::Unauthorized`] if the client's JWT has expired during the wait and cannot be
    /// replaced, and [`Error::Request`] if the request has a session: use
    /// [`Session::lock`](crate::Session::lock).
    pub async fn lock(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        self.lock_once(request, Duration::ZERO).await
    }

    /// Acquires a lock like [`Client::lock`], with a first lease of at least `first`, within the
    /// request's `max_hold_ms`. The lock then stays closed for that time if its holder crashes. If
    /// the cluster refuses more than 24 h, the first lease is 24 h.
    ///
    /// The renewals and the deadline use the request's lease, and a release frees the lock at once.
    /// For a minimum hold time, pass the rest of that time to [`LockGuard::release_after`].
    ///
    /// # Errors
    ///
    /// The errors of [`Client::lock`].
    pub async fn lock_with_first_lease(
        &self,
        request: &AcquireRequest,
        first: Duration,
    ) -> Result<LockGuard, Error> {
        let max_hold = request.max_hold_ms.map(Duration::from_millis);
        let first = first.min(max_hold.unwrap_or(first));
        match self.lock_once(request, first).await {
            Err(error)
                if first > TRUST_MAX
                    && matches!(error.code(), Some(Code::Forbidden | Code::InvalidRequest)) =>
            {
                self.lock_once(request, TRUST_MAX).await
            }
            outcome => outcome,
        }
    }

    async fn lock_once(
        &self,
        request: &AcquireRequest,
        first_lease: Duration,
    ) -> Result<LockGuard, Error> {
        let mut request = as_new_holder(self, leased(request)?)?;
        let limit = self.limit_of(&request);
        let usual_ms = request.lease_ms;
        request.lease_ms = usual_ms.map(|usual_ms| usual_ms.max(as_ms(first_lease)));
        let (holder, grant) = Holder::acquire(self, &request, None).await?;
        let is_longer = std::mem::replace(&mut request.lease_ms, usual_ms) > usual_ms;
        let mut extender = Extender::new(&request, &grant.value);
        if is_longer {
            extender = extender.within_lease();
        }
        if self.nodes.transport.has_expired_token() {
            // A wait outlives its token. The work must not start unless the lock can be renewed.
            let renewed = Box::pin(extender.start(self)).await;
            renewed.map_err(|error| error.or_loss(extender.key()))?;
        }
        let deadline = extender.deadline(grant.received, grant.deadline());
        let holder = (holder, Uuid::Generated);
        self.guard(&request, &grant.value, (extender, deadline), holder, limit)
            .await
    }

    /// Runs `routine` while holding a lock, and then releases the lock. A loss does not cancel the
    /// routine, which should watch [`HeldLock::lost`]. The call returns as soon as the leader has
    /// [accepted](Client::with_async_release) the release. [`Client::close`] signals a loss too,
    /// but the lock stays renewed until the routine has ended.
    ///
    /// The lock's history records whether the routine succeeded. For a failure it has the name of
    /// the type `E`, but not the error's text, which could contain secrets. A routine that
    /// outlasts the request's `max_hold_ms` has [`MAX_HOLD_PASSED`] instead.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::lock`]; then the routine's own error; then [`Error::Lost`] if the
    /// lock was lost, even though the routine succeeded. An unconfirmed release is no error.
    pub async fn with_lock<T, E, F>(
        &self,
        request: &AcquireRequest,
        routine: impl FnOnce(HeldLock) -> F,
    ) -> Result<T, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        run(self, request, self.lock(request).await?, routine).await
    }

    pub(super) fn new_lease(&self, key: Option<String>, deadline: Moment) -> Lease {
        let nodes = &self.nodes;
        Lease::new(key, deadline, &nodes.shared.timer, &nodes.transport.cluster)
    }

    /// Returns the time limit of an acquire that starts now.
    pub(super) fn limit_of(&self, request: &AcquireRequest) -> Moment {
        let wait = request.wait().duration_max();
        Moment::now().plus(wait).plus(self.nodes.timeout)
    }

    /// Starts to renew a grant that lasts until `deadline`.
    pub(super) async fn guard(
        &self,
        request: &AcquireRequest,
        grant: &Grant,
        (extender, deadline): (Extender, Moment),
        holder: (Holder, Uuid),
        limit: Moment,
    ) -> Result<LockGuard, Error> {
        let mut renewer = Renewer::new(self, extender, deadline);
        let deadline = renewer.confirm(&grant.config.key, limit).await?;
        let key = granted_keys(request, grant).first().cloned();
        let lease = self.new_lease(key, deadline);
        let lock = HeldLock::new(request, grant, lease.clone());
        let upkeep = renewer.keep(lease);
        Ok(LockGuard::start(self, lock, holder, upkeep))
    }

    /// Waits until this candidate is the leader, through outages of any length. The request's key
    /// names the election, its `owner` is shown to observers, and its wait is ignored. The call adds
    /// `"election": true` (16 bytes) to the metadata, unless that has such a member. Alerts and the
    /// console then take the wait for a standby, and not for a stuck job.
    ///
    /// The term lasts until the guard is [lost](crate::HeldLock::lost), released or dropped.
    /// Dropping the future withdraws the candidate.
    ///
    /// # Errors
    ///
    /// Only errors that a retry would not fix, such as [`Code::Unauthorized`], or
    /// [`Code::Evicted`] if an operator removed the candidate.
    pub async fn campaign(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        self.campaign_with(request, |_| {}).await
    }

    /// Like [`Client::campaign`], and calls `on_retry` with each error that the candidate outlasts.
    pub async fn campaign_with(
        &self,
        request: &AcquireRequest,
        mut on_retry: impl FnMut(&Error),
    ) -> Result<LockGuard, Error> {
        let mut request = request.clone().with_wait(Wait::lasting(Duration::MAX));
        let metadata = request.metadata.get_or_insert_default();
        metadata.entry("election").or_insert(true.into());
        let candidate = Self {
            role: Role::Candidate,
            ..self.clone()
        };
        loop {
            match candidate.lock(&request).await {
                Err(error) if error.code() == Some(&Code::LockHeld) => {}
                Err(error) if is_transient(&error) => on_retry(&error),
                outcome => return outcome,
            }
            tokio::select! {
                () = tokio::time::sleep(PAUSE) => {}
                () = self.until_closed() => return Err(Error::Closed),
            }
        }
    }
}

/// Returns the request with the lease that its acquire and its renewals ask for.
pub(super) fn leased(request: &AcquireRequest) -> Result<AcquireRequest, Error> {
    if request.session.is_some() {
        let why = "the lock of a session has no lease to extend: use `Session::lock`";
        return Err(Error::Request(why.to_owned()));
    }
    let mut request = request.clone();
    if request.lease_ms.is_none() && !request.no_expiry {
        request.lease_ms =
            Some(DEFAULT_RENEWED_LEASE_MS.min(request.max_hold_ms.unwrap_or(u64::MAX)));
    }
    Ok(request)
}

/// Gives a request a uuid that no other request has. Otherwise two callers with the same uuid would
/// count as one holder.
pub(super) fn as_new_holder(
    client: &Client,
    request: AcquireRequest,
) -> Result<AcquireRequest, Error> {
    let mut request = normalized(request);
    nested::check(client, &request)?;
    request.uuid = Some(match &request.uuid {
        Some(own) => format!("{own}.{}", new_uuid()),
        None => new_uuid(),
    });
    Ok(request)
}

/// Runs a routine under the lock that `request` acquired, and releases the lock.
pub(super) async fn run<T, E, F>(
    client: &Client,
    request: &AcquireRequest,
    guard: LockGuard,
    routine: impl FnOnce(HeldLock) -> F,
) -> Result<T, E>
where
    E: From<Error>,
    F: Future<Output = Result<T, E>>,
{
    guard.lease().begin_scope().map_err(Error::from)?;
    let lock = HeldLock::clone(&guard);
    let outcome = nested::under(client, request, lock.clone(), routine(lock)).await;
    let options = match (&outcome, guard.lease().loss()) {
        (_, Some(loss)) if loss.reason == MAX_HOLD_PASSED => ReleaseOptions::failure(loss.reason),
        (Err(_), _) => ReleaseOptions::failure(type_name::<E>()),
        (Ok(_), Some(_)) => ReleaseOptions::failure(type_name::<Loss>()),
        (Ok(_), None) => ReleaseOptions::success(),
    };
    match (outcome, guard.end_scope(client, options).await) {
        (Ok(_), Err(lost @ Error::Lost(_))) => Err(lost.into()),
        (outcome, _) => outcome,
    }
}

fn is_transient(error: &Error) -> bool {
    let has_ended = matches!(error, Error::Lost(_)) || error.code() == Some(&Code::GrantEnded);
    has_ended || error.is_temporary()
}
