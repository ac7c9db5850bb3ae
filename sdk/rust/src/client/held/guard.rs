//! A lock that is held until its guard is released or dropped.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use evermind_protocol::{AcquireRequest, Grant};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use super::extender::Extender;
use super::in_use::InUse;
use super::lease::Lease;
use super::monitor::{CLIENT_CLOSED, Monitor};
use super::release::{Holder, ReleasePlan, ReleaseResult};
use crate::client::Client;
use crate::clock::Moment;
use crate::error::{Error, Loss};
use crate::release_options::ReleaseOptions;

const RELEASED: &str = "it was released";

/// A held lock: its fencing token, deadline and loss signal. Clones can be passed to other tasks,
/// and do not keep the lock held.
#[derive(Clone)]
pub struct HeldLock {
    keys: Vec<String>,
    uuid: String,
    fencing_token: u64,
    fence_from: u64,
    lease: Lease,
}

/// Returns the keys that `grant` holds: the member of a pool, or else all keys of the request.
pub(super) fn granted_keys<'a>(request: &'a AcquireRequest, grant: &'a Grant) -> &'a [String] {
    match request.any_of {
        Some(_) => std::slice::from_ref(&grant.config.key),
        None => request.all_keys(),
    }
}

impl HeldLock {
    pub(super) fn new(request: &AcquireRequest, grant: &Grant, lease: Lease) -> Self {
        // A semaphore's tokens do not order its holders.
        let lowest = request.limit.map_or(grant.fencing_token, |_| 0);
        Self {
            keys: granted_keys(request, grant).to_vec(),
            uuid: request.uuid.clone().unwrap_or_default(),
            fencing_token: grant.fencing_token,
            fence_from: grant.fence_from.unwrap_or(lowest),
            lease,
        }
    }

    /// Returns the key of the lock: the granted member of a pool, or the first of several keys.
    pub fn key(&self) -> &str {
        self.keys.first().map_or("", String::as_str)
    }

    /// Returns the keys that are held, in the order of the request and without duplicates.
    pub fn keys(&self) -> &[String] {
        &self.keys
    }

    /// Returns the holder's id. Keep it secret: it authorizes extending and releasing the lock.
    pub fn uuid(&self) -> &str {
        &self.uuid
    }

    /// Returns the fencing token, which is higher than the token of every earlier grant. Send it to
    /// the protected resource, which should reject tokens below the highest
    /// [`fence_from`](Self::fence_from) that it has seen.
    pub fn fencing_token(&self) -> u64 {
        self.fencing_token
    }

    /// Returns the lowest fencing token that the protected resource should still accept: the own
    /// token for an exclusive lock, the first reader's token for a shared lock, 0 for a semaphore.
    pub fn fence_from(&self) -> u64 {
        self.fence_from
    }

    /// Returns the time until which the lock is guaranteed to be held. Each renewal moves it. After
    /// a loss or a release it is in the past.
    pub fn deadline(&self) -> Moment {
        self.lease.deadline()
    }

    /// Returns the time until the [deadline](Self::deadline); zero after a loss or a release.
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Waits until the lock is lost or released. Stop using the resource then: another client may
    /// hold the lock. Needs no network. Cancel safe.
    pub async fn lost(&self) -> Loss {
        self.lease.lost().await
    }

    /// Returns the lock's lease, to check for a loss without waiting or to follow its renewals.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }
}

impl fmt::Debug for HeldLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldLock")
            .field("keys", &self.keys)
            .field("fencing_token", &self.fencing_token)
            .finish_non_exhaustive()
    }
}

/// A lock that a background task keeps alive. It dereferences to [`HeldLock`].
///
/// Dropping the guard releases the lock in the background. Before the runtime shuts down, call
/// [`release`](Self::release), or drop the guard and call [`Client::close`]; otherwise the lock is
/// held until it expires.
#[must_use = "dropping the guard releases the lock"]
pub struct LockGuard {
    lock: HeldLock,
    /// Sends the options of the release to the task. Dropping it releases with the defaults.
    release: Option<oneshot::Sender<ReleasePlan>>,
    is_adopted: bool,
    has_stage: bool,
    task: JoinHandle<ReleaseResult>,
    in_use: Option<InUse>,
    /// Keeps a closing client from closing the lock's session.
    pub(super) session_in_use: Option<watch::Receiver<()>>,
}

/// The origin of a lock's uuid.
pub(super) enum Uuid {
    Generated,
    /// The caller's own uuid, which may hold a later grant once this grant is lost.
    Adopted(Box<Extender>),
}

impl LockGuard {
    /// Starts the task that runs `upkeep` while the lock is held, and then releases the lock.
    pub(super) fn start(
        client: &Client,
        lock: HeldLock,
        (holder, uuid): (Holder, Uuid),
        upkeep: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let (release, mut released) = oneshot::channel();
        let (lease, closed) = (lock.lease.clone(), client.until_closed());
        let mut monitor = Monitor::new(client, lease.clone());
        let key = lock.key().to_owned();
        let in_use = client.in_use.add(&lock.uuid, &key, lease.clone());
        let close_ends = client.until_close_ends();
        let fencing_token = lock.fencing_token;
        let is_adopted = matches!(uuid, Uuid::Adopted(_));
        let has_stage = matches!(&uuid, Uuid::Adopted(it) if it.has_stage());
        // On the heap, because each future that passes it on would have room for a copy.
        let upkeep = Box::pin(upkeep);
        let task = tokio::spawn(async move {
            let finished = async {
                tokio::select! {
                    biased;
                    plan = &mut released => return Some(plan),
                    () = closed => lease.give_up(CLIENT_CLOSED),
                }
                // A routine may work on after the signal, and the next holder must not overlap it.
                if lease.is_scoped() {
                    return Some((&mut released).await);
                }
                None
            };
            let plan = if let Some(plan) = monitor.run(upkeep, finished).await {
                plan
            } else {
                // The client is closing, but the holder of the guard may still be at work. The lock
                // is freed only if the holder releases it before the close ends.
                tokio::select! {
                    biased;
                    () = close_ends => {
                        holder.forget();
                        return Err(Error::Closed);
                    }
                    plan = released => plan,
                }
            };
            let mut plan: ReleasePlan = plan.unwrap_or_default();
            if let Uuid::Adopted(extender) = uuid {
                plan.stage_deadline = lease.given_up_deadline().filter(|_| extender.has_stage());
                if let Some(lease) = plan.keep {
                    return Box::pin(holder.keep(&extender, lease, plan)).await;
                }
                if !lease.was_given_up() {
                    holder.forget();
                    return Ok(None);
                }
                plan.options.fencing_token = Some(fencing_token);
                plan.stage = extender.stage;
            }
            let outcome = holder.release(&key, plan).await;
            // The cluster may have ended the lock since its last renewal.
            if let Err(error) = &outcome
                && let Some(loss) = error.to_loss(Some(&key))
                && lease.loss().is_some_and(|end| end.reason == RELEASED)
            {
                monitor.report(&lease.explain(loss));
            }
            outcome
        });
        Self {
            lock,
            release: Some(release),
            is_adopted,
            has_stage,
            task,
            in_use: Some(in_use),
            session_in_use: None,
        }
    }

    /// Returns `true` if the guard began as a stage. An [adoption](Client::adopt) has none before
    /// cluster version 6, and then excludes no other adopter.
    pub fn has_stage(&self) -> bool {
        self.has_stage
    }

    /// Releases the lock, and waits for the confirmation for at most the
    /// [release timeout](Client::with_release_timeout) (5 s by default). A [stage](Client::adopt)
    /// waits until its deadline if that is later, for at most 1 minute. The release continues if
    /// this future is dropped.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if the lock was lost before the release. Any other error means that the
    /// release is unconfirmed. The client then repeats it in the background until the lease or
    /// the session has ended, unless the lock was [adopted](Client::adopt).
    pub async fn release(self) -> Result<(), Error> {
        self.release_after(Duration::ZERO).await.map(drop)
    }

    /// Releases the lock, but keeps it closed to all clients for `after` (up to 366 days),
    /// whatever its lease was. Does not wait for that time, which ends early with the lock's
    /// maximum hold or its session. Returns the time that the cluster has confirmed, if any.
    ///
    /// # Errors
    ///
    /// The errors of [`LockGuard::release`], and the refusals of [`Client::release_after`] above
    /// 24 h. After a refusal the lock is not renewed, and stays until its lease or its session ends,
    /// unless you pass its [uuid](HeldLock::uuid) to [`Client::release_after`].
    pub async fn release_after(self, after: Duration) -> Result<Option<Duration>, Error> {
        let options = ReleaseOptions::default().with_after(after);
        self.finish(ReleasePlan::with(options)).await
    }

    /// Releases the lock, and records the outcome in `options` in the lock's history.
    ///
    /// # Errors
    ///
    /// The errors of [`LockGuard::release_after`].
    pub async fn release_with(self, options: ReleaseOptions) -> Result<(), Error> {
        self.finish(ReleasePlan::with(options)).await.map(drop)
    }

    /// Ends the stage of an [adopted](Client::adopt) lock, and leaves the grant to the next stage.
    /// The grant's remaining lease becomes at least `lease`, and `Duration::MAX` removes its expiry.
    /// Returns the remaining lease, which is zero if another process has released the grant during
    /// the stage. Waits for the confirmation as long as [`release`](Self::release) does.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if the lock was lost before, and [`Error::Request`] if it was not adopted:
    /// the guard then releases it. After any other error, the stage lapses with its lease.
    pub async fn keep(self, lease: Duration) -> Result<Duration, Error> {
        self.keep_with(lease, ReleaseOptions::default()).await
    }

    /// Ends the stage like [`keep`](Self::keep), and reports the outcome and the message of `result`,
    /// from cluster version 6. The other fields of `result` are ignored. A failure is the grant's
    /// outcome in the history until a later stage or the release reports another. A success only
    /// clears such a failure, because more stages may be due.
    ///
    /// # Errors
    ///
    /// The errors of [`LockGuard::keep`].
    pub async fn keep_with(
        self,
        lease: Duration,
        result: ReleaseOptions,
    ) -> Result<Duration, Error> {
        if !self.is_adopted {
            let why =
                "only an adopted lock can be kept; hint: use `Client::acquire` for the first stage";
            return Err(Error::Request(why.to_owned()));
        }
        let earlier = self.lock.lease.loss();
        let plan = ReleasePlan {
            keep: Some(lease),
            ..ReleasePlan::with(result)
        };
        let left = self.carry_out(plan).await?.unwrap_or_default();
        earlier.map_or(Ok(left), |loss| Err(loss.into()))
    }

    /// Releases the lock of a scoped call. If the leader accepts the release, the guard's task
    /// waits for the confirmation alone.
    pub(super) async fn end_scope(
        self,
        client: &Client,
        options: ReleaseOptions,
    ) -> Result<(), Error> {
        let may_ask = client.releases_async && self.lock.lease.loss().is_none();
        let keys = self.lock.keys.iter().map(|key| client.prefix.key(key));
        let pending = may_ask.then(|| client.nodes.shared.pending_releases.add(keys.collect()));
        let plan = ReleasePlan {
            pending,
            ..ReleasePlan::with(options)
        };
        self.finish(plan).await.map(drop)
    }

    async fn finish(self, plan: ReleasePlan) -> ReleaseResult {
        let earlier = self.lock.lease.loss();
        let outcome = self.carry_out(plan).await;
        earlier.map_or(outcome, |loss| Err(loss.into()))
    }

    /// Passes `plan` to the guard's task, and returns the cluster's response.
    async fn carry_out(mut self, plan: ReleasePlan) -> ReleaseResult {
        self.lock.lease.give_up(RELEASED);
        self.in_use = None;
        let acceptance = plan.acceptance();
        if let Some(release) = self.release.take() {
            let _ = release.send(plan);
        }
        let accepted = async {
            match acceptance {
                Some(acceptance) => acceptance.accepted().await,
                None => std::future::pending().await,
            }
        };
        let outcome = tokio::select! {
            biased;
            () = accepted => Ok(None),
            outcome = &mut self.task => outcome.unwrap_or(Err(Error::Closed)),
        };
        outcome.map_err(|error| match error.to_loss(Some(self.lock.key())) {
            Some(loss) => self.lock.lease.explain(loss).into(),
            None => error,
        })
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LockGuard").field(&self.lock).finish()
    }
}

impl Deref for LockGuard {
    type Target = HeldLock;

    fn deref(&self) -> &HeldLock {
        &self.lock
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        self.lock.lease.give_up(RELEASED);
        // A scoped call drops its guard only if the routine did not return.
        if self.lock.lease.is_scoped()
            && let Some(release) = self.release.take()
        {
            let cause = if std::thread::panicking() {
                "panic"
            } else {
                "cancelled"
            };
            let _ = release.send(ReleasePlan::with(ReleaseOptions::failure(cause)));
        }
    }
}
