//! The client: its endpoints, and the operations on locks.

mod accounts;
mod backup;
mod console;
mod events;
mod freezes;
mod held;
mod lifecycle;
mod listing;
mod lock_admin;
mod majority;
mod members;
mod node_reads;
mod options;
mod sessions;

use std::collections::HashSet;
use std::pin::pin;
use std::time::Duration;

use evermind_protocol::{
    AcquireRequest, BatchOp, ClusterIdentity, Code, ExtendRequest, Extended, Grant, LockInfo,
    LocksPage, ReleaseRequest, Released, StageName, Wait,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use self::held::{Holder, LocksInUse};
use crate::acceptance::Acceptance;
use crate::call::{Call, token_limit};
use crate::clock::{Moment, as_ms};
use crate::endpoint::Endpoint;
use crate::error::{Error, Problem};
use crate::holder::new_uuid;
use crate::node_pool::NodePool;
use crate::prefix::Prefix;
use crate::queued_acquire::QueuedAcquire;
use crate::release_options::ReleaseOptions;
use crate::response::Response;
use crate::telemetry::{AcquireOutcome, Hook, TelemetryEvent};
use crate::transport::{CallSpec, Reply, SEARCH_INTERVAL};

pub use backup::Backup;
pub use events::{
    HistoryQuery, Leader, LeaderChange, LeaderObserver, LockEvents, ReceivedEvent, Watch,
};
pub use freezes::new_freeze_id;
pub use held::{HeldLock, Lease, LockGuard, MAX_HOLD_PASSED, Session, StageOptions};
pub use listing::LocksQuery;
pub use lock_admin::LockOf;
pub use sessions::{CloseOutcome, SessionsOf};

/// The first interval at which a call without a wait slot tries its lock. The interval doubles, so
/// that many such calls cause little load.
const POLL_FIRST: Duration = Duration::from_millis(250);
/// Caps the polling interval, so that a long wait still finds a free lock.
const POLL_MAX: Duration = Duration::from_secs(30);

/// After a failover, a client that is in use returns to its region within this time.
const REGION_INTERVAL: Duration = Duration::from_mins(1);

/// A client of one cluster. Its connections stay open between calls. Clones are cheap, and share
/// the connections; any number of tasks can use one client at the same time, and their calls
/// [share requests](Client::with_batching).
///
/// Every operation fails with [`Error::Refused`] if the cluster refuses it, and with
/// [`Error::Unreachable`] or [`Error::Unavailable`] if it has no usable response within its
/// [time limit](Client::with_timeout): by default 5 s, after the wait of an acquire.
///
/// Dropping the future of an acquire cancels it. If the client generated the uuid, it releases that
/// uuid in the background, in case the lock was granted at the same moment.
#[derive(Clone)]
pub struct Client {
    nodes: NodePool,
    fails_fast: bool,
    checks_reentry: bool,
    releases_async: bool,
    prefix: Prefix,
    release_timeout: Option<Duration>,
    role: Role,
    in_use: LocksInUse,
    /// Set by [`Client::close`], which waits until all receivers are dropped, or until this time.
    closed: watch::Sender<Option<Moment>>,
}

/// The purpose of a clone of a client.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Caller,
    /// Waits to become the leader of an election.
    Candidate,
    /// Sends releases, which [`Client::close`] does not cancel.
    Cleanup,
}

impl Client {
    /// Returns the cluster that the client's requests name: the first cluster that did not reject
    /// the credentials, or its latest successor. `None` until such a cluster has responded.
    pub fn cluster_identity(&self) -> Option<ClusterIdentity> {
        self.nodes.transport.cluster.identity()
    }

    /// Returns the text of the latest error that made the current call retry, or `None`.
    pub fn last_error(&self) -> Option<String> {
        self.nodes.last_error()
    }

    /// Returns the endpoints, in the order in which they were given.
    pub fn endpoints(&self) -> &[Endpoint] {
        self.nodes.endpoints()
    }

    /// Acquires a lock. If the lock is held, waits for as long as the request allows. Generates a
    /// uuid if the request has none. The lock is guaranteed to be held until the grant's
    /// [deadline](Response::deadline), and is not renewed: see [`Client::lock`]. `keys` and
    /// `any_of` are sets, and may have a single key. The granted member of a pool is `config.key`.
    ///
    /// If the future is dropped or the outcome is unknown, a generated uuid is released in the
    /// background, until that is confirmed or the lease has passed. A uuid from the request is
    /// never released.
    ///
    /// A wait without jitter can have any length, and keeps its position in the queue. With
    /// `Wait::lasting(Duration::MAX)` it has no time limit. At most 1,000 calls of a client wait
    /// at the nodes, or 25 % of the limit on open files. Further calls poll, and have no position.
    ///
    /// # Errors
    ///
    /// [`Code::LockHeld`] if the lock is still held after the wait.
    pub async fn acquire(&self, request: &AcquireRequest) -> Result<Response<Grant>, Error> {
        let mut request = normalized(request.clone());
        if request.uuid.is_some() {
            return self.send_acquire(&request).await;
        }
        request.uuid = Some(new_uuid());
        let (holder, grant) = Holder::acquire(self, &request, None).await?;
        holder.forget();
        Ok(grant)
    }

    /// Adds `extend_by_ms` (at least 1) to the remaining lease, which may not exceed 24 h, or 366
    /// days with the permission `long_lease`. A lease without expiry stays as it is.
    ///
    /// # Errors
    ///
    /// [`Code::LockNotFound`] if the lock is free, [`Code::NotOwner`] if another uuid holds it, and
    /// [`Code::MaxHold`] if the lease cannot be extended that far.
    pub async fn extend(
        &self,
        key: &str,
        uuid: &str,
        extend_by_ms: u64,
    ) -> Result<Response<Extended>, Error> {
        let change = ExtendRequest {
            extend_by_ms: Some(extend_by_ms),
            ..ExtendRequest::default()
        };
        self.change_lease(key, uuid, change).await
    }

    /// Sets the remaining lease, shorter or longer: 1 ms to 366 days, or `Duration::MAX` for no
    /// expiry. The change may take effect without a response, so from the start of the call, rely
    /// only on the shorter of the old and the new time.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::extend`], and [`Code::Forbidden`] for more than 24 h without the
    /// permission `long_lease`. [`Error::Request`] if this client renews the lock, because its
    /// guard would not notice the change.
    pub async fn set_lease(
        &self,
        key: &str,
        uuid: &str,
        lease: Duration,
    ) -> Result<Response<Extended>, Error> {
        let no_expiry = lease == Duration::MAX;
        let change = ExtendRequest {
            lease_ms: (!no_expiry).then(|| as_ms(lease)),
            no_expiry,
            ..ExtendRequest::default()
        };
        self.change_lease(key, uuid, change).await
    }

    /// Makes the remaining lease of the grant with `fencing_token` at least `lease`, as far as its
    /// maximum hold allows. `Duration::MAX` removes the expiry. The lease is never shortened.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::set_lease`], and [`Code::GrantEnded`] if `uuid` holds another grant.
    pub async fn renew(
        &self,
        key: &str,
        uuid: &str,
        fencing_token: u64,
        lease: Duration,
    ) -> Result<Response<Extended>, Error> {
        let no_expiry = lease == Duration::MAX;
        let change = ExtendRequest {
            at_least_ms: (!no_expiry).then(|| as_ms(lease)),
            no_expiry,
            fencing_token: Some(fencing_token),
            ..ExtendRequest::default()
        };
        self.change_lease(key, uuid, change).await
    }

    /// Sends an extend with any fields. `key` and `uuid` replace those of `change`.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::set_lease`] and [`Client::renew`].
    pub async fn change_lease(
        &self,
        key: &str,
        uuid: &str,
        change: ExtendRequest,
    ) -> Result<Response<Extended>, Error> {
        if change.lease_ms.is_some() && self.in_use.is_renewed(uuid) {
            return Err(Error::Request(format!(
                "this client renews the lock {key:?}, so its lease cannot be set; hint: choose the lease in the acquire, or use `Client::acquire` for a lock that is not renewed"
            )));
        }
        let request = ExtendRequest {
            key: Some(self.prefix.key(key)),
            uuid: uuid.to_owned(),
            ..change
        };
        self.operation(CallSpec::batchable(BatchOp::Extend), &request)
            .await
            .map_err(|error| error.about(&[key]))
    }

    /// Releases a lock, or cancels the wait of `uuid`. Internal retries take effect only once.
    /// Unlike the release of a guard, it does not continue after the call has failed.
    ///
    /// # Errors
    ///
    /// [`Code::LockNotFound`] if the lock is free, [`Code::NotOwner`] if another uuid holds it.
    pub async fn release(&self, key: &str, uuid: &str) -> Result<Response<Released>, Error> {
        self.release_after(key, uuid, Duration::ZERO).await
    }

    /// Releases a lock, but keeps it closed to all clients for `after` (up to 366 days), whatever
    /// its lease was. The time ends early with the lock's maximum hold or its session, and the
    /// response has it in `closed_for_ms`. Returns immediately; `uuid` no longer holds the lock.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::release`]. More than 24 h fails with [`Code::Forbidden`] without the
    /// permission `long_lease`, and with [`Code::InvalidRequest`] unless the lock is exclusive and
    /// has no session. `uuid` then still holds the lock.
    pub async fn release_after(
        &self,
        key: &str,
        uuid: &str,
        after: Duration,
    ) -> Result<Response<Released>, Error> {
        let options = ReleaseOptions::default().with_after(after);
        self.release_with(key, uuid, &options).await
    }

    /// Releases a lock, and records the outcome in `options` in the lock's history.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::release`].
    pub async fn release_with(
        &self,
        key: &str,
        uuid: &str,
        options: &ReleaseOptions,
    ) -> Result<Response<Released>, Error> {
        let reply = self.send(self.release_call(key, uuid, options, None)).await;
        let released = reply.and_then(parse).map_err(|error| error.about(&[key]));
        let error = released.as_ref().err();
        self.nodes
            .hook
            .record(&TelemetryEvent::Release { key, error });
        released
    }

    fn release_call(
        &self,
        key: &str,
        uuid: &str,
        options: &ReleaseOptions,
        stage: Option<StageName>,
    ) -> CallSpec {
        let request = ReleaseRequest {
            stage,
            ..options.request(self.prefix.key(key), uuid)
        };
        CallSpec::batchable(BatchOp::Release)
            .json(&request)
            .operation()
    }

    /// Reads a held lock. The read is linearizable unless `stale` is set.
    ///
    /// # Errors
    ///
    /// [`Code::LockNotFound`] if the lock is free.
    pub async fn show(&self, key: &str, stale: bool) -> Result<Response<LockInfo>, Error> {
        let consistency = if stale { "&consistency=stale" } else { "" };
        self.read(format!(
            "/v1/locks?key={}{consistency}",
            encode(&self.prefix.key(key))
        ))
        .await
        .map_err(|error| error.about(&[key]))
    }

    /// Returns a page of the held locks whose keys start with `prefix`. `cursor` comes from the
    /// previous page. `limit` is 1 to 1000 (default 100). The read is linearizable unless `stale`
    /// is set. Fails if a parameter is invalid, the API key is rejected, or no node answers in
    /// time.
    pub async fn list(
        &self,
        prefix: &str,
        cursor: Option<&str>,
        limit: Option<u32>,
        stale: bool,
    ) -> Result<Response<LocksPage>, Error> {
        self.list_of(None, prefix, cursor, limit, stale).await
    }

    /// Like [`Client::list`], for the locks of `identity`, which needs an
    /// [admin client](Client::admin). `None` selects the API key's own tenant.
    pub async fn list_of(
        &self,
        identity: Option<&str>,
        prefix: &str,
        cursor: Option<&str>,
        limit: Option<u32>,
        stale: bool,
    ) -> Result<Response<LocksPage>, Error> {
        let query = LocksQuery {
            identity,
            prefix,
            cursor,
            limit,
            stale,
            ..LocksQuery::default()
        };
        self.search_locks(&query).await
    }

    /// Returns a clone for requests that give a lock up, which [`Client::close`] does not cancel.
    fn for_cleanup(&self) -> Self {
        Self {
            fails_fast: false,
            role: Role::Cleanup,
            ..self.clone()
        }
    }

    /// Returns a clone whose next call lasts until `limit`, with the usual limit for each request.
    fn limited_to(&self, limit: Moment) -> Self {
        let mut client = self.clone();
        client.nodes.response_timeout = Some(self.nodes.response_timeout());
        client.nodes.timeout = limit.left();
        client
    }

    async fn read<T: DeserializeOwned>(&self, path: String) -> Result<Response<T>, Error> {
        parse(self.send(CallSpec::get(path)).await?)
    }

    async fn execute(&self, spec: CallSpec) -> Result<(), Error> {
        let reply = self.send(spec).await?;
        match reply.status {
            204 => Ok(()),
            _ => Err(refused(&reply)),
        }
    }

    async fn operation<T: DeserializeOwned>(
        &self,
        spec: CallSpec,
        body: &impl Serialize,
    ) -> Result<Response<T>, Error> {
        parse(self.send(spec.json(body).operation()).await?)
    }

    /// Sends a call, with retries and failover, until a node answers it or the client is closed.
    async fn send(&self, spec: CallSpec) -> Result<Reply, Error> {
        self.send_until(spec, None, Moment::now().plus(self.nodes.timeout))
            .await
    }

    async fn send_until(
        &self,
        mut spec: CallSpec,
        queued: Option<QueuedAcquire>,
        limit: Moment,
    ) -> Result<Reply, Error> {
        if self.role != Role::Cleanup {
            self.nodes.check_timeout()?;
        }
        spec.traceparent = spec.traceparent.or_else(|| self.nodes.hook.traceparent());
        let is_acquire = spec.is_acquire();
        // On the heap, to keep the future of every caller small. So are the readiness probes below.
        let exchange = Box::pin(self.exchange(spec, queued, limit));
        let mut reply = tokio::select! {
            biased;
            () = self.until_closed(), if self.role != Role::Cleanup => return Err(Error::Closed),
            reply = exchange => reply?,
        };
        if is_acquire {
            self.nodes.route.resolve_all();
            self.seek_leader();
        }
        reply.body = self.prefix.strip(reply.body);
        Ok(reply)
    }

    async fn exchange(
        &self,
        spec: CallSpec,
        queued: Option<QueuedAcquire>,
        limit: Moment,
    ) -> Result<Reply, Error> {
        self.nodes.set_last_error(None);
        let token_limit = token_limit(queued.as_ref(), limit);
        self.nodes.await_token(&spec, None, token_limit).await?;
        self.seek_region();
        let is_creation = spec.creates.is_some();
        if is_creation && self.fails_fast {
            Box::pin(majority::until_ready(&self.nodes)).await?;
        }
        if !spec.is_hedged() && self.nodes.route.len() > 1 {
            // A call that is never hedged, such as the creation of an API key, would be stuck at an
            // unresponsive node. A health check, which is hedged, first moves the route to a live
            // node.
            let check = Call::new(&self.nodes, CallSpec::get("/livez"), None, limit);
            // A proxy may hide the health check, and still pass the call on.
            if let Err(error) = check.reply().await
                && !error.is_foreign()
            {
                return Err(error);
            }
        }
        let reply = Call::new(&self.nodes, spec, queued, limit).reply();
        // Never cancel the creation of a key or licence: its secret would be lost.
        if is_creation || !self.fails_fast {
            return reply.await;
        }
        tokio::select! {
            biased;
            reply = reply => reply,
            error = Box::pin(majority::lost(&self.nodes)) => Err(error),
        }
    }

    /// Sends an acquire, and reports it to the telemetry hook.
    async fn send_acquire(&self, request: &AcquireRequest) -> Result<Response<Grant>, Error> {
        let mut report = Report::new(self, request);
        let grant = self.request_grant(request).await;
        if let Ok(grant) = &grant {
            report.name_member(request, &grant.value.config.key);
        }
        report.finish(AcquireOutcome::of(&grant));
        grant
    }

    /// Sends an acquire.
    ///
    /// The leader may have accepted this client's release of the same key, and a new leader may not
    /// have that release. If the acquire is then refused, it waits for the release and tries again.
    async fn request_grant(&self, request: &AcquireRequest) -> Result<Response<Grant>, Error> {
        let keys = request.all_keys();
        let mut request = request.clone();
        for key in request
            .key
            .iter_mut()
            .chain(request.keys.iter_mut().flatten())
            .chain(request.any_of.iter_mut().flatten())
        {
            *key = self.prefix.key(key);
        }
        let until = Moment::now().plus(request.wait().duration_max());
        let releases = self
            .nodes
            .shared
            .pending_releases
            .accepted(request.all_keys());
        let spare = (!releases.is_empty()).then(|| request.clone());
        // On the heap, to keep the future of every caller small.
        let mut grant = Box::pin(self.wait(request, until)).await;
        if let (Some(request), Err(error)) = (spare, &grant)
            && matches!(error.code(), Some(Code::LockHeld | Code::WouldDeadlock))
            && self.may_have_overtaken(&releases, until).await
        {
            let request = request.with_wait(Wait::lasting(until.left()));
            grant = Box::pin(self.wait(request, until)).await;
        }
        grant.map_err(|error| error.about(keys))
    }

    /// Waits for the client's own accepted releases, within the time limit of the acquire. Returns
    /// `true` if they have ended, and the acquire may have been applied before one of them.
    async fn may_have_overtaken(&self, releases: &[Acceptance], until: Moment) -> bool {
        let all_ended = async {
            let mut any = false;
            for release in releases {
                any |= release.may_be_overtaken().await;
            }
            any
        };
        tokio::select! {
            any = all_ended => any,
            () = tokio::time::sleep(until.plus(self.nodes.timeout).left()) => false,
            () = self.until_closed() => false,
        }
    }

    async fn wait(&self, request: AcquireRequest, until: Moment) -> Result<Response<Grant>, Error> {
        let may_wait = !request.wait().duration_max().is_zero();
        let slot = may_wait.then(|| self.nodes.shared.wait_slots.try_acquire());
        match slot {
            Some(Err(_)) => Box::pin(self.wait_in_client(request, until)).await,
            _ => self.wait_at_node(request, until).await,
        }
    }

    /// Waits for a slot. Polls meanwhile, because all slots may be waiting for other locks.
    async fn wait_in_client(
        &self,
        request: AcquireRequest,
        until: Moment,
    ) -> Result<Response<Grant>, Error> {
        let lasting = |wait| request.clone().with_wait(Wait::lasting(wait));
        let mut slot = pin!(self.nodes.shared.wait_slots.acquire());
        let mut pause = POLL_FIRST;
        loop {
            match self.wait_at_node(lasting(Duration::ZERO), until).await {
                Err(error)
                    if Moment::now() < until
                        && matches!(error.code(), Some(Code::LockHeld | Code::Restoring)) => {}
                outcome => return outcome,
            }
            tokio::select! {
                _slot = &mut slot => return self.wait_at_node(lasting(until.left()), until).await,
                () = tokio::time::sleep(pause.min(until.left())) => pause = POLL_MAX.min(pause * 2),
                () = self.until_closed() => return Err(Error::Closed),
            }
        }
    }

    /// Sends an acquire as it is. The time limit counts from `until`, the end of the caller's wait.
    async fn wait_at_node(
        &self,
        request: AcquireRequest,
        until: Moment,
    ) -> Result<Response<Grant>, Error> {
        let timeout = self.nodes.timeout;
        let pool = request.any_of.clone();
        let (mut queued, spec) = QueuedAcquire::new(request, Moment::now(), timeout);
        if self.role == Role::Candidate {
            queued.set_candidate();
        }
        let reply = self
            .send_until(spec, Some(queued), until.plus(timeout))
            .await?;
        let Some(pool) = pool else {
            return parse(reply);
        };
        let (endpoint, status) = (reply.endpoint.clone(), reply.status);
        let grant = parse::<Grant>(reply)?;
        if pool.contains(&self.prefix.key(&grant.value.config.key)) {
            return Ok(grant);
        }
        let why = "the grant names no member of the pool".to_owned();
        Err(Error::UnexpectedResponse {
            endpoint,
            status,
            why,
        })
    }

    /// Probes for the preferred region if that is due. Only calls and renewals start probes, so an
    /// idle client sends none.
    fn seek_region(&self) {
        let prober = &self.nodes.prober;
        if prober.has_region() && prober.try_start(REGION_INTERVAL) {
            self.probe();
        }
    }

    /// Probes for the leader if followers have answered the recent acquires.
    fn seek_leader(&self) {
        let (nodes, now) = (&self.nodes, Moment::now());
        let search = &nodes.transport.leader_search;
        let is_due = search.lock().is_due(now);
        if is_due
            && nodes.route.len() > 1
            && !nodes.has_just_moved_on()
            && nodes.prober.try_start(SEARCH_INTERVAL)
        {
            search.lock().start(now);
            self.probe();
        }
    }

    fn probe(&self) {
        let (nodes, closed) = (self.nodes.clone(), self.until_closed());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = closed => {}
                () = nodes.prober.run(&nodes.transport, &nodes.route) => {}
            }
        });
    }
}

/// Removes duplicate keys, and moves a single key to `key`. The server accepts neither in a list.
/// Clears `soft_fail`, because the client recognizes a refusal by its status.
fn normalized(mut request: AcquireRequest) -> AcquireRequest {
    request.soft_fail = false;
    if request.adopt {
        // An adoption only continues an existing grant. If it had a wait, the call would wait out
        // the hold-off after a restore, and would acquire the lock again after `grant_ended`.
        request = request.with_wait(Wait::lasting(Duration::ZERO));
    }
    if request.no_expiry || request.lease_ms == Some(u64::MAX) {
        (request.lease_ms, request.no_expiry) = (None, true);
    }
    for list in [&mut request.keys, &mut request.any_of] {
        let Some(keys) = list else { continue };
        let mut seen = HashSet::new();
        keys.retain(|key| seen.insert(key.clone()));
        if keys.len() == 1 && request.key.is_none() {
            request.key = keys.pop();
            *list = None;
        }
    }
    request
}

/// Converts an error response into an [`Error`].
fn refused(reply: &Reply) -> Error {
    let problem = Problem::parse(reply.status, reply.retry_after, &reply.body);
    Error::Refused(Box::new(problem.on_admin_route(reply.is_admin_route)))
}

/// Returns `true` if `reply` may refuse a field of cluster version 6: a node of release 0.4.0 does
/// not know the field, and a later node refuses it until the cluster version is raised.
fn needs_upgrade(reply: &Reply) -> bool {
    matches!(reply.status, 400 | 409)
        && matches!(
            refused(reply).code(),
            Some(Code::InvalidRequest | Code::ClusterConflict)
        )
}

fn parse<T: DeserializeOwned>(reply: Reply) -> Result<Response<T>, Error> {
    if !matches!(reply.status, 200 | 201) {
        return Err(refused(&reply));
    }
    let value = serde_json::from_slice(&reply.body).map_err(|error| Error::UnexpectedResponse {
        endpoint: reply.endpoint,
        status: reply.status,
        why: reply.secrets.redact(&error.to_string()),
    })?;
    let body = String::from_utf8_lossy(&reply.body).into_owned();
    Ok(Response {
        value,
        body,
        sent: reply.sent,
        received: reply.received,
    })
}

fn encode(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED)
}

/// Reports the end of an acquire once, also if the acquire is cancelled.
struct Report<'a> {
    hook: Option<&'a Hook>,
    key: &'a str,
    began: Moment,
}

impl<'a> Report<'a> {
    fn new(client: &'a Client, request: &'a AcquireRequest) -> Self {
        Self {
            hook: Some(&client.nodes.hook),
            key: request.all_keys().first().map_or("", String::as_str),
            began: Moment::now(),
        }
    }

    /// Reports the `granted` member in place of the first member, if `request` is for a pool.
    fn name_member(&mut self, request: &'a AcquireRequest, granted: &str) {
        let member = request.any_of.iter().flatten().find(|key| *key == granted);
        self.key = member.map_or(self.key, String::as_str);
    }

    fn finish(&mut self, outcome: AcquireOutcome<'_>) {
        if let Some(hook) = self.hook.take() {
            hook.record(&TelemetryEvent::Acquire {
                key: self.key,
                waited: Moment::now().since(self.began),
                outcome,
            });
        }
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        self.finish(AcquireOutcome::Cancelled);
    }
}

#[cfg(test)]
mod tests;
