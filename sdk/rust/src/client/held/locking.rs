//! Acquires locks that renew themselves. An election is such a lock, with a wait that has no limit.

use std::any::type_name;
use std::time::Duration;

use evermind_protocol::{
    AcquireRequest, BatchOp, Code, ExtendRequest, Extended, Grant, Metadata, Wait,
};

use super::guard::{HeldLock, LockGuard, Uuid, granted_keys};
use super::lease::Lease;
use super::nested;
use super::release::{Holder, RetryPeriod};
use super::renewal::{Renew, Renewed, Renewer};
use crate::client::{Client, Role, normalized, parse};
use crate::clock::{Moment, TRUST_MAX, as_ms};
use crate::error::{Error, Loss};
use crate::holder::new_uuid;
use crate::release_options::ReleaseOptions;
use crate::response::Response;
use crate::transport::{CallSpec, Reply};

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
    /// key, and [`Error::Request`] if the request has a session: use
    /// [`Session::lock`](crate::Session::lock).
    pub async fn lock(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        let request = as_new_holder(self, leased(request)?)?;
        let limit = self.limit_of(&request);
        let (holder, grant) = Holder::acquire(self, &request, None).await?;
        self.guard(&request, &grant, Some(holder), limit).await
    }

    /// Continues the grant that the request's uuid already holds, for example from another process,
    /// and renews it like [`Client::lock`]. The call never waits, and never makes a new grant. The
    /// request needs the keys and options of the first acquire. Set its `fencing_token`, or a later
    /// grant to the same uuid is adopted too.
    ///
    /// Two callers that adopt one grant do not exclude each other. The uuid is not released after
    /// a failure, a cancellation or a loss.
    ///
    /// # Errors
    ///
    /// [`Code::GrantEnded`] if the uuid does not hold that grant, [`Code::Restoring`] during the
    /// hold-off of a restore, and [`Error::Request`] if the request has no uuid, or has a session.
    pub async fn adopt(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        let request = normalized(AcquireRequest {
            adopt: true,
            ..leased(request)?
        });
        if request.uuid.is_none() {
            return Err(Error::Request("adopting a lock needs its uuid".to_owned()));
        }
        nested::check(self, &request)?;
        let limit = self.limit_of(&request);
        let grant = self.send_acquire(&request).await?;
        self.guard(&request, &grant, None, limit).await
    }

    /// Runs `routine` while holding a lock, and then releases the lock. A loss does not cancel the
    /// routine, which should watch [`HeldLock::lost`]. The call returns as soon as the leader has
    /// [accepted](Client::with_async_release) the release.
    ///
    /// The lock's history records whether the routine succeeded. For a failure it has the name of
    /// the type `E`, but not the error's text, which could contain secrets.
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
    fn limit_of(&self, request: &AcquireRequest) -> Moment {
        let wait = request.wait().duration_max();
        Moment::now().plus(wait).plus(self.nodes.timeout)
    }

    /// Starts to renew a grant. `holder` is `None` if the uuid is adopted.
    async fn guard(
        &self,
        request: &AcquireRequest,
        grant: &Response<Grant>,
        holder: Option<Holder>,
        limit: Moment,
    ) -> Result<LockGuard, Error> {
        let extender = Extender::new(request, &grant.value);
        let mut renewer = Renewer::new(self, extender, grant.deadline());
        let deadline = renewer.confirm(&grant.value.config.key, limit).await?;
        let key = granted_keys(request, &grant.value).first().cloned();
        let lease = self.new_lease(key, deadline);
        let lock = HeldLock::new(request, &grant.value, lease.clone());
        let holder = match holder {
            Some(holder) => (holder, Uuid::Generated),
            None => (Holder::new(self, request, RetryPeriod::None), Uuid::Adopted),
        };
        let upkeep = renewer.keep(lease);
        Ok(LockGuard::start(self, lock, holder, upkeep))
    }

    /// Waits until this candidate is the leader, through outages of any length. The request's key
    /// names the election, its `owner` is shown to observers, and its wait is ignored. The default
    /// metadata is `{"election": true}`, by which the console tells a standby from a stuck job.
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
        let marker = || Metadata::from_iter([("election".to_owned(), true.into())]);
        request.metadata.get_or_insert_with(marker);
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
fn leased(request: &AcquireRequest) -> Result<AcquireRequest, Error> {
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
    mut guard: LockGuard,
    routine: impl FnOnce(HeldLock) -> F,
) -> Result<T, E>
where
    E: From<Error>,
    F: Future<Output = Result<T, E>>,
{
    guard.is_scoped = true;
    let lock = HeldLock::clone(&guard);
    let outcome = nested::under(client, request, lock.clone(), routine(lock)).await;
    let options = match outcome {
        Err(_) => ReleaseOptions::failure(type_name::<E>()),
        Ok(_) if guard.lease().loss().is_some() => ReleaseOptions::failure(type_name::<Loss>()),
        Ok(_) => ReleaseOptions::success(),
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

/// The request that renews a lock.
struct Extender {
    key: String,
    uuid: String,
    fencing_token: u64,
    /// `None` for a lock without expiry.
    length: Option<Duration>,
}

impl Extender {
    fn new(request: &AcquireRequest, grant: &Grant) -> Self {
        Self {
            key: grant.config.key.clone(),
            uuid: request.uuid.clone().unwrap_or_default(),
            fencing_token: grant.fencing_token,
            length: request.lease_ms.map(Duration::from_millis),
        }
    }
}

impl Renew for Extender {
    fn spec(&self, client: &Client) -> CallSpec {
        CallSpec::batchable(BatchOp::Extend).json(&ExtendRequest {
            key: Some(client.prefix.key(&self.key)),
            uuid: self.uuid.clone(),
            fencing_token: Some(self.fencing_token),
            at_least_ms: Some(as_ms(self.length.unwrap_or(TRUST_MAX))),
            ..ExtendRequest::default()
        })
    }

    fn length(&self) -> Duration {
        self.length.unwrap_or(Duration::MAX)
    }

    fn accept(&self, reply: Reply) -> Option<Result<Renewed, Loss>> {
        let extended = match parse::<Extended>(reply) {
            Ok(extended) if extended.value.fencing_token == self.fencing_token => extended,
            Err(error) if error.code() != Some(&Code::SessionNotFound) => {
                return error.to_loss(Some(&self.key)).map(Err);
            }
            _ => return None,
        };
        Some(Ok(Renewed {
            sent: extended.sent,
            deadline: extended.deadline(),
            // An end that is more than 24 h ahead does not determine the deadline.
            is_at_max_hold: extended.value.expires_in_ms < as_ms(self.length().min(TRUST_MAX)),
            prefers_other_node: false,
        }))
    }
}
