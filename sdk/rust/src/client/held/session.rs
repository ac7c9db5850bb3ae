//! A session that sends its own keep-alives, and its locks.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_protocol::{AcquireRequest, BatchOp, Code, Session as SessionResponse};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::guard::{HeldLock, LockGuard, Uuid};
use super::lease::Lease;
use super::locking;
use super::monitor::{CLIENT_CLOSED, Monitor};
use super::release::{Holder, Release, RetryPeriod, Target};
use super::renewal::{Renew, Renewed, Renewer};
use crate::client::sessions::session_call;
use crate::client::{Client, needs_upgrade, parse};
use crate::clock::{Moment, deadline};
use crate::error::{Error, Loss};
use crate::release_options::ReleaseOptions;
use crate::response::Response;
use crate::transport::{CallSpec, Reply};

const CLOSED: &str = "it was closed";

/// A session, which keeps any number of locks alive with one keep-alive. A background task sends
/// the keep-alives.
///
/// Dropping the session signals the loss of its locks, and closes it in the background once their
/// guards are gone. Before the runtime shuts down, call [`close`](Self::close) or
/// [`Client::close`]; otherwise the locks are held until the session expires.
#[must_use = "dropping the session closes it"]
pub struct Session {
    client: Client,
    id: String,
    lease: Lease,
    reports: watch::Receiver<Report>,
    /// Has a receiver for each uuid that may hold a lock.
    holders: watch::Sender<()>,
    /// Has a receiver for each guard, and for each call that may return one.
    guards: watch::Sender<()>,
    /// Has a receiver for each scoped call.
    scopes: watch::Sender<()>,
    task: Mutex<Option<Task>>,
}

/// The task that sends the keep-alives, and finally closes the session.
struct Task {
    /// After a message, the task closes the session once its scoped calls have returned. After a
    /// drop, it waits for all guards.
    open: oneshot::Sender<ReleaseOptions>,
    closed: JoinHandle<Result<(), Error>>,
}

/// Only the opener of a session closes it.
#[derive(Clone, Copy)]
enum Role {
    Opener,
    /// An opener that runs a job under the session's locks.
    Supervisor,
    Guest,
}

impl Client {
    /// Opens a session, and keeps it alive until it is closed or dropped. Its locks expire `ttl`
    /// (1 s to 24 h, usually 30 s) after the last keep-alive. `owner` is their default owner label.
    ///
    /// # Errors
    ///
    /// [`Code::LimitReached`] if the tenant has too many sessions.
    pub async fn session(&self, ttl: Duration, owner: Option<&str>) -> Result<Session, Error> {
        let opened = self.open_session(ttl, owner).await?;
        Ok(self.keep_alive(opened, ttl, Role::Opener))
    }

    /// Opens a session like [`Client::session`], for a job that gets the session's id. A close by
    /// another process then leaves the session open, so that it frees no lock under the job. Only
    /// the returned value, a forced close or the expiry ends the session.
    ///
    /// This needs cluster version 6. Until then the session is an ordinary session.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::session`] and [`Client::keep_session`].
    pub async fn supervised_session(
        &self,
        ttl: Duration,
        owner: Option<&str>,
    ) -> Result<Session, Error> {
        let opened = self.open_session(ttl, owner).await?;
        // If the keep-alive fails or is cancelled, dropping the session closes it.
        let session = self.keep_alive(opened, ttl, Role::Supervisor);
        let spec = session_call(CallSpec::batchable(BatchOp::KeepAlive), &session.id, true);
        let reply = self.send(spec).await?;
        if !needs_upgrade(&reply) {
            parse::<SessionResponse>(reply)?;
        }
        Ok(session)
    }

    /// Joins the session `id` that another process opened, and keeps it alive until the returned
    /// value is closed or dropped. That does not close the session: a lock stays held until its
    /// guard releases it, or the session ends. Wait for [`Session::released`] before dropping it.
    ///
    /// # Errors
    ///
    /// [`Code::SessionNotFound`] if the session has expired or was closed.
    pub async fn join_session(&self, id: &str) -> Result<Session, Error> {
        let kept = self.keep_session(id).await?;
        let ttl = Duration::from_millis(kept.value.expires_in_ms);
        Ok(self.keep_alive(kept, ttl, Role::Guest))
    }

    fn keep_alive(&self, opened: Response<SessionResponse>, ttl: Duration, role: Role) -> Session {
        let lease = self.new_lease(None, opened.deadline());
        let id = opened.value.id.clone();
        self.nodes.route.resolve_all();
        let is_supervised = matches!(role, Role::Supervisor);
        let (keep_alive, reports) = KeepAlive::new(opened.value, ttl, is_supervised);
        let (open, dropped) = oneshot::channel();
        let close = (!matches!(role, Role::Guest)).then(|| {
            let id = id.clone();
            let target = Target::Session { id, is_supervised };
            Release::new(self, target, RetryPeriod::Lease(ttl))
        });
        let mut monitor = Monitor::new(self, lease.clone());
        let renewer = Renewer::new(self, keep_alive, lease.deadline());
        let upkeep = Box::pin(renewer.keep(lease.clone()));
        let (guards, scopes) = (watch::Sender::new(()), watch::Sender::new(()));
        let (client, all, routines) = (self.clone(), guards.clone(), scopes.clone());
        let signal = lease.clone();
        let closed = tokio::spawn(async move {
            let finished = async {
                let explicit = tokio::select! {
                    biased;
                    message = dropped => message.ok(),
                    () = client.until_closed() => None,
                };
                signal.give_up(CLIENT_CLOSED);
                // A routine may work on after the signal, and the next holder must not overlap it.
                routines.closed().await;
                explicit
            };
            let explicit = monitor.run(upkeep, finished).await;
            // Closing the session would free the locks of holders that are still at work.
            if explicit.is_none() || client.is_closed() {
                tokio::select! {
                    biased;
                    () = all.closed() => {}
                    () = client.until_close_ends() => return Err(Error::Closed),
                }
            }
            match close.map(|close| close.with_options(explicit.unwrap_or_default())) {
                Some(close) => Arc::new(close).send().await.map(drop),
                None => Ok(()),
            }
        });
        Session {
            client: self.clone(),
            id,
            lease,
            reports,
            holders: watch::Sender::new(()),
            guards,
            scopes,
            task: Mutex::new(Some(Task { open, closed })),
        }
    }
}

impl Session {
    /// Returns the session id. Keep it secret: it authorizes use of the session.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the cluster's latest response, with the session's public name and its force-released
    /// locks.
    pub fn last_response(&self) -> SessionResponse {
        self.reports.borrow().response.clone()
    }

    /// Returns the session's lease, with its deadline and its remaining time.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Waits until the session is lost or closed. The loss of a single lock does not end the
    /// session: watch [`HeldLock::lost`] for that. Needs no network. Cancel safe.
    pub async fn lost(&self) -> Loss {
        self.lease.lost().await
    }

    /// Acquires a lock that is held until its guard is released or dropped, or the session ends.
    /// The request's lease and `session` are ignored, and a uuid gets a unique suffix.
    ///
    /// The guard also signals a loss when `max_hold_ms` has passed, and when a keep-alive reports a
    /// forced release. If the future is dropped or the outcome is unknown, the session releases the
    /// lock in the background until the cluster confirms that.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::lock`]. [`Error::Lost`] if the session ends first.
    pub async fn lock(&self, request: &AcquireRequest) -> Result<LockGuard, Error> {
        let mut request = locking::as_new_holder(&self.client, request.clone())?;
        (request.lease_ms, request.session) = (None, Some(self.id.clone()));
        request.no_expiry = false;
        let (began, in_use) = (Moment::now(), self.guards.subscribe());
        let session = RetryPeriod::Session {
            lease: self.lease.clone(),
            _pending: self.holders.subscribe(),
        };
        let acquire = Holder::acquire(&self.client, &request, Some(session));
        let (holder, grant) = tokio::select! {
            biased;
            loss = self.lost() => return Err(loss.into()),
            outcome = acquire => outcome.inspect_err(|error| {
                if error.code() == Some(&Code::SessionNotFound) {
                    self.lease.end(Some(Code::SessionNotFound), &error.to_string());
                }
            })?,
        };
        if self.client.nodes.transport.has_expired_token() {
            // A wait outlives its token. The work must not start unless the session can be renewed.
            let kept = Box::pin(self.client.keep_session(&self.id)).await;
            kept.map_err(|error| error.or_loss(&grant.value.config.key))?;
        }
        // The earliest possible time of the grant. A request that did not wait may be a retry,
        // which found the grant of an earlier attempt.
        let granted = match grant.value.waited_ms {
            0 => began,
            waited_ms => deadline(grant.sent, Duration::from_millis(waited_ms), Duration::ZERO),
        };
        let max_hold = request
            .max_hold_ms
            .map_or(Duration::MAX, Duration::from_millis);
        let limit = deadline(granted, Duration::ZERO, max_hold).max(grant.deadline());
        let lease = self.lease.of_lock(grant.value.config.key.clone(), limit);
        let token = grant.value.fencing_token;
        let mut reports = self.reports.clone();
        reports.borrow_and_update().apply(&lease, token, granted);
        if let Some(loss) = lease.loss() {
            return Err(loss.into());
        }
        let lock = HeldLock::new(&request, &grant.value, lease.clone());
        let upkeep = async move {
            while reports.changed().await.is_ok() {
                reports.borrow_and_update().apply(&lease, token, granted);
            }
        };
        let holder = (holder, Uuid::Generated);
        let mut guard = LockGuard::start(&self.client, lock, holder, upkeep);
        guard.session_in_use = Some(in_use);
        Ok(guard)
    }

    /// Runs `routine` while holding a [lock](Self::lock) of this session, and then releases the
    /// lock. Fails like [`Client::with_lock`].
    pub async fn with_lock<T, E, F>(
        &self,
        request: &AcquireRequest,
        routine: impl FnOnce(HeldLock) -> F,
    ) -> Result<T, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        let _scope = self.scopes.subscribe();
        locking::run(&self.client, request, self.lock(request).await?, routine).await
    }

    /// Waits until the cluster has answered the release of every lock that was acquired through
    /// this value, including acquires that were cancelled or whose outcome is unknown. Cancel safe.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if the session's deadline passes first. Another process may still keep the
    /// session, and so its locks, alive.
    pub async fn released(&self) -> Result<(), Error> {
        tokio::select! {
            () = self.holders.closed() => {}
            _ = self.lost() => {}
        }
        // A release is not repeated after a loss. If the cluster reported it, the locks are free.
        let loss = self.lease.loss().filter(|loss| loss.code.is_none());
        loss.map_or(Ok(()), |loss| Err(loss.into()))
    }

    /// Closes the session, which releases its locks. Succeeds if the session has already ended.
    /// It signals a loss to every holder, and first waits for the routines of
    /// [`with_lock`](Self::with_lock) to return. The keep-alives continue until then. A second call
    /// returns at once. For a [joined](Client::join_session) session, this only stops the
    /// keep-alives.
    ///
    /// # Errors
    ///
    /// Fails if a routine still runs after the [release timeout](Client::with_release_timeout) (5 s
    /// by default), or if no node confirms the close within that time. The close then continues in
    /// the background until the session has expired.
    pub async fn close(&self) -> Result<(), Error> {
        self.close_with(ReleaseOptions::default()).await
    }

    /// Closes the session like [`close`](Self::close). For a [supervised](Client::supervised_session)
    /// session, this records the outcome and the message of `result` in the history of each lock
    /// that the close releases, from cluster version 6. The other fields of `result` are ignored.
    ///
    /// # Errors
    ///
    /// The errors of [`Session::close`].
    pub async fn close_with(&self, result: ReleaseOptions) -> Result<(), Error> {
        self.lease.give_up(CLOSED);
        let Some(Task { open, closed }) = self.task.lock().take() else {
            return Ok(());
        };
        let _ = open.send(result);
        let routines = tokio::time::timeout(self.client.release_timeout(), self.scopes.closed());
        if routines.await.is_err() {
            let why = "a routine still uses a lock of the session, so the close waits for it";
            return Err(Error::Request(why.to_owned()));
        }
        closed.await.unwrap_or(Err(Error::Closed))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.lease.give_up(CLOSED);
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.last_response().name;
        let mut debug = f.debug_struct("Session");
        debug.field("name", &name).finish_non_exhaustive()
    }
}

/// The latest response to a keep-alive.
struct Report {
    response: SessionResponse,
    /// The arrival of the latest response that counted a forced release without listing it. Any
    /// lock that was granted earlier may be the released lock.
    unlisted_at: Option<Moment>,
}

impl Report {
    /// Ends the lease of a lock that was force-released, or may have been.
    fn apply(&self, lease: &Lease, fencing_token: u64, granted: Moment) {
        let mut listed = self.response.force_released.iter();
        let reason = match listed.find(|lock| lock.fencing_token == fencing_token) {
            Some(lock) => format!("it was force-released: {}", lock.reason),
            None if self.unlisted_at.is_some_and(|at| granted <= at) => {
                "more locks of its session were force-released than the cluster lists".to_owned()
            }
            None => return,
        };
        lease.end(Some(Code::ForceReleased), &reason);
    }

    /// Stores a response, and returns `true` if it reports a new forced release.
    fn update(&mut self, response: SessionResponse, received: Moment) -> bool {
        let old = std::mem::replace(&mut self.response, response);
        let added = (self.response.force_release_count).saturating_sub(old.force_release_count);
        let listed = self.response.force_released.iter();
        let listed = listed.filter(|lock| !old.force_released.contains(lock));
        if added > listed.count() as u64 {
            self.unlisted_at = Some(received);
        }
        added > 0
    }
}

struct KeepAlive {
    id: String,
    ttl: Duration,
    /// True until a keep-alive has marked a supervised session, which needs cluster version 6.
    marks: AtomicBool,
    reports: watch::Sender<Report>,
}

impl KeepAlive {
    /// Returns the sender of keep-alives, and a receiver that is notified of forced releases.
    fn new(
        opened: SessionResponse,
        ttl: Duration,
        is_supervised: bool,
    ) -> (Self, watch::Receiver<Report>) {
        let id = opened.id.clone();
        let (reports, receiver) = watch::channel(Report {
            response: opened,
            unlisted_at: None,
        });
        let keep_alive = Self {
            id,
            ttl,
            marks: AtomicBool::new(is_supervised),
            reports,
        };
        (keep_alive, receiver)
    }
}

impl Renew for KeepAlive {
    fn spec(&self, _: &Client, is_fallback: bool) -> CallSpec {
        let marks = !is_fallback && self.marks.load(Ordering::Relaxed);
        session_call(CallSpec::batchable(BatchOp::KeepAlive), &self.id, marks)
    }

    fn falls_back(&self, reply: &Reply) -> bool {
        self.marks.load(Ordering::Relaxed) && needs_upgrade(reply)
    }

    fn length(&self) -> Duration {
        self.ttl
    }

    fn accept(&self, reply: Reply, is_fallback: bool) -> Option<Result<Renewed, Loss>> {
        let kept = match parse::<SessionResponse>(reply) {
            Ok(kept) if kept.value.id == self.id => kept,
            Err(error) if error.code() == Some(&Code::SessionNotFound) => {
                return error.to_loss(None).map(Err);
            }
            _ => return None,
        };
        self.marks.fetch_and(is_fallback, Ordering::Relaxed);
        let renewed = Renewed {
            sent: kept.sent,
            deadline: kept.deadline(),
            is_at_max_hold: false,
            prefers_other_node: kept.value.prefer_other_node,
        };
        (self.reports).send_if_modified(|report| report.update(kept.value, kept.received));
        Some(Ok(renewed))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;

    fn response(count: u64, tokens: &[u64]) -> SessionResponse {
        let lock = |token| json!({ "key": "k", "fencingToken": token, "reason": "stuck" });
        let listed: Vec<_> = tokens.iter().map(lock).collect();
        let body = json!({ "id": "", "expiresIn": 1, "forceReleaseCount": count,
            "forceReleased": listed });
        serde_json::from_value(body).expect("a response")
    }

    #[test]
    fn an_unlisted_forced_release_ends_every_earlier_lock() {
        let now = Moment::now();
        let later = now.plus(Duration::from_hours(1));
        let is_lost = |report: &Report, token, granted| {
            let lease = Lease::new(None, later, &Arc::default(), &Arc::default());
            report.apply(&lease, token, granted);
            lease.loss().is_some()
        };
        let mut report = Report {
            response: response(0, &[]),
            unlisted_at: None,
        };
        assert!(report.update(response(1, &[7]), now));
        assert!(!report.update(response(1, &[7]), now));
        assert!(is_lost(&report, 7, now) && !is_lost(&report, 8, now));
        assert!(report.update(response(3, &[7, 9]), now));
        assert!(is_lost(&report, 8, now) && !is_lost(&report, 10, later));
    }
}
