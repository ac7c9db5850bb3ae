//! The client: its endpoints, and the operations on locks.

mod accounts;
mod backup;
mod events;
mod lock_admin;
mod majority;
mod members;
mod sessions;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use evermind_protocol::{
    AcquireRequest, Arrivals, ClusterInfo, ExtendRequest, Extended, Grant, LockInfo,
    LockStatistics, LocksPage, ReleaseRequest, Released, RetryCosts,
};
use http::{HeaderValue, Method};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::attempt::{Attempt, classify};
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::{Error, Problem};
use crate::hedged_call::HedgedCall;
use crate::holder::new_uuid;
use crate::node_pool::{NodePool, RELEASE};
use crate::queued_acquire::QueuedAcquire;
use crate::response::Response;
use crate::route::Nearest;
use crate::tls::{Trust, tls_config};
use crate::transport::{Call, Reply};

pub use backup::Backup;
pub use events::{LockEvents, ReceivedEvent, Watch};
pub use lock_admin::LockOf;

/// A client of one cluster. Its connections stay open between calls.
///
/// Every operation fails with [`Error::Refused`] if the cluster refuses it, and with
/// [`Error::Unreachable`] or [`Error::Unavailable`] after 30 s without a usable response. The 30 s
/// do not include the wait of an acquire.
///
/// Dropping the future of an acquire cancels it. If the lock is granted at the same moment, it may
/// stay held until its lease expires.
pub struct Client {
    nodes: NodePool,
    fails_fast: bool,
}

impl Client {
    /// Creates a client that uses locks. `endpoints` are written `http://host:port` or
    /// `https://host:port`. No connection
    /// is opened before the first call.
    ///
    /// # Errors
    ///
    /// [`Error::NoEndpoint`], [`Error::Endpoint`], or [`Error::ApiKey`] if the key cannot be sent
    /// in a header. Whether the cluster accepts the key is not checked.
    pub fn new<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        api_key: &str,
    ) -> Result<Self, Error> {
        Self::with(endpoints, Some(bearer(api_key).ok_or(Error::ApiKey)?))
    }

    /// Creates a client without an API key. It can create and delete API keys with a licence key,
    /// and check whether nodes are ready.
    pub fn without_key<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
    ) -> Result<Self, Error> {
        Self::with(endpoints, None)
    }

    /// Creates a client with the operator's admin token. It can issue, show and revoke licences.
    pub fn admin<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        admin_token: &str,
    ) -> Result<Self, Error> {
        Self::with(
            endpoints,
            Some(bearer(admin_token).ok_or(Error::AdminToken)?),
        )
    }

    fn with<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        authorization: Option<HeaderValue>,
    ) -> Result<Self, Error> {
        let endpoints: Vec<Endpoint> = endpoints
            .into_iter()
            .map(|text| text.as_ref().parse())
            .collect::<Result<_, _>>()?;
        if endpoints.is_empty() {
            return Err(Error::NoEndpoint);
        }
        let nodes = NodePool::new(endpoints, authorization)?;
        Ok(Self {
            nodes,
            fails_fast: false,
        })
    }

    /// Sets how long to wait for a response, in addition to the wait of an acquire. The default is
    /// 12 s, which is longer than a server takes. Another node gets the same request after half of
    /// this time, and after 1 s (a release: 0.5 s) at the latest. The first DNS look-up of a name
    /// has its own limit, [`LOOKUP_TIMEOUT`](crate::LOOKUP_TIMEOUT).
    #[must_use]
    pub fn with_response_timeout(mut self, timeout: Duration) -> Self {
        self.nodes.response_timeout = timeout;
        self
    }

    /// Trusts the certificate authorities in this PEM text, and no others. By default the client trusts those of its
    /// machine.
    ///
    /// # Errors
    ///
    /// [`Error::Authority`] if there is no certificate in the text, or one that cannot be read.
    pub fn with_ca(self, pem: &[u8]) -> Result<Self, Error> {
        Ok(self.with_tls(tls_config(Trust::Pem(pem))?))
    }

    /// Uses these TLS settings for `https://` endpoints.
    #[must_use]
    pub fn with_tls(mut self, config: rustls::ClientConfig) -> Self {
        self.nodes.transport = Arc::new(self.nodes.transport.with_tls(config));
        self
    }

    /// Makes the client start at the first endpoint. By default it starts at a random one.
    #[must_use]
    pub fn in_order(self) -> Self {
        self.nodes.prefer(0, Moment::now());
        self
    }

    /// Prefers the nodes of this region (their `--region`), and among them the one that answers fastest. The client
    /// asks every endpoint in the background, at its first call and then once a minute while it is used. By default it
    /// stays at a random node until that one fails.
    #[must_use]
    pub fn in_region(mut self, region: &str) -> Self {
        self.nodes.nearest = Some(Nearest::new(region));
        self
    }

    /// Makes a call fail within some 3 s if no node is ready when it begins, with
    /// [`Error::NoMajority`]. By default it is retried for 30 s, which is right for a program that
    /// nobody watches. A failover takes less than a second and does not count.
    #[must_use]
    pub fn fail_fast(mut self) -> Self {
        self.fails_fast = true;
        self
    }

    /// Returns why the call in progress has no response yet, as text for people. `None`: there was
    /// no error so far.
    pub fn last_error(&self) -> Option<String> {
        self.nodes.last_error()
    }

    /// The endpoints, in the given order.
    pub fn endpoints(&self) -> &[Endpoint] {
        self.nodes.endpoints()
    }

    /// Acquires a lock, waiting as long as the request allows if it is held. The grant is certain
    /// to be valid until its [deadline](Response::deadline).
    ///
    /// # Errors
    ///
    /// [`Code::LockHeld`](crate::Code::LockHeld) if the lock is still held after the wait.
    pub async fn acquire(&self, request: &AcquireRequest) -> Result<Response<Grant>, Error> {
        let mut request = request.clone();
        request.uuid.get_or_insert_with(new_uuid);
        let (queued, call) = QueuedAcquire::new(request, Moment::now());
        parse(self.send(call, Some(queued)).await?)
    }

    /// Adds `extend_by_ms` to the remaining lease, 1 to 86,400,000. At most 24 h may remain.
    ///
    /// # Errors
    ///
    /// [`Code::LockNotFound`](crate::Code::LockNotFound) if the lock is free,
    /// [`Code::NotOwner`](crate::Code::NotOwner) if another uuid holds it.
    pub async fn extend(
        &self,
        key: &str,
        uuid: &str,
        extend_by_ms: u64,
    ) -> Result<Response<Extended>, Error> {
        let request = ExtendRequest {
            key: Some(key.to_owned()),
            uuid: uuid.to_owned(),
            extend_by_ms,
            ..ExtendRequest::default()
        };
        self.operation("/lock/extend", &request).await
    }

    /// Releases a lock, or cancels the wait for it.
    ///
    /// # Errors
    ///
    /// Those of [`Client::extend`]. A retry of the same call does not fail because the first
    /// attempt succeeded.
    pub async fn release(&self, key: &str, uuid: &str) -> Result<Response<Released>, Error> {
        let request = ReleaseRequest {
            key: Some(key.to_owned()),
            uuid: uuid.to_owned(),
            ..ReleaseRequest::default()
        };
        self.operation(RELEASE, &request).await
    }

    /// Reads a held lock. `stale` allows an answer from the node's local state, which may be
    /// outdated.
    ///
    /// # Errors
    ///
    /// [`Code::LockNotFound`](crate::Code::LockNotFound) if the lock is free.
    pub async fn show(&self, key: &str, stale: bool) -> Result<Response<LockInfo>, Error> {
        let consistency = if stale { "&consistency=stale" } else { "" };
        self.read(format!("/v1/locks?key={}{consistency}", encode(key)))
            .await
    }

    /// Lists the held locks whose keys start with `prefix`, one page at a time. `cursor` comes from
    /// the previous page. `limit` is 1 to 1000, and 100 by default. `stale` is as in
    /// [`Client::show`].
    pub async fn list(
        &self,
        prefix: &str,
        cursor: Option<&str>,
        limit: Option<u32>,
        stale: bool,
    ) -> Result<Response<LocksPage>, Error> {
        let mut query = Vec::new();
        if !prefix.is_empty() {
            query.push(format!("prefix={}", encode(prefix)));
        }
        query.extend(cursor.map(|cursor| format!("cursor={}", encode(cursor))));
        query.extend(limit.map(|limit| format!("limit={limit}")));
        if stale {
            query.push("consistency=stale".to_owned());
        }
        let mark = if query.is_empty() { "" } else { "?" };
        self.read(format!("/v1/locks{mark}{}", query.join("&")))
            .await
    }

    /// Returns the cluster as one node sees it. The node is asked once, without retries.
    pub async fn cluster(&self, endpoint: &Endpoint) -> Result<Response<ClusterInfo>, Error> {
        parse(self.ask_once(endpoint, "/v1/cluster").await?)
    }

    /// Returns what waiting for the locks that start with `prefix` has cost at one node, with settings that cost less.
    /// The node is asked once, without retries.
    pub async fn retry_costs(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
    ) -> Result<Response<RetryCosts>, Error> {
        let path = format!("/v1/optimize?goal=cost&prefix={}", encode(prefix));
        parse(self.ask_once(endpoint, &path).await?)
    }

    /// Returns how clients use the busiest locks whose keys start with `prefix`, up to 1,000, as one node has counted it. The
    /// node is asked once, without retries.
    pub async fn lock_statistics(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
    ) -> Result<Response<LockStatistics>, Error> {
        let path = format!("/v1/stats/keys?limit=1000&prefix={}", encode(prefix));
        parse(self.ask_once(endpoint, &path).await?)
    }

    /// Returns the newest acquires of a lock, for a replay with other settings. The node is asked once, without retries.
    pub async fn arrivals(
        &self,
        endpoint: &Endpoint,
        key: &str,
    ) -> Result<Response<Arrivals>, Error> {
        let path = format!("/v1/stats/arrivals?key={}", encode(key));
        parse(self.ask_once(endpoint, &path).await?)
    }

    /// Returns whether one node is ready: it has a leader and has applied what is committed. The
    /// node is asked once, without retries.
    pub async fn is_ready(&self, endpoint: &Endpoint) -> Result<bool, Error> {
        match self.ask_once(endpoint, "/readyz").await {
            Ok(reply) => Ok(reply.status == 200),
            Err(Error::Refused(_) | Error::Unavailable { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the wall clock of one node, to the second. The node is asked once, without retries.
    pub async fn clock(&self, endpoint: &Endpoint) -> Result<Option<SystemTime>, Error> {
        Ok(self.ask_once(endpoint, "/livez").await?.date)
    }

    async fn ask_once(&self, endpoint: &Endpoint, path: &str) -> Result<Reply, Error> {
        let mut call = Call::get(path);
        // A load balancer that forwards connections can then choose another node for the next call.
        call.closes = true;
        let timeout = self.nodes.response_timeout;
        let outcome = self.nodes.transport.send(endpoint, &call, timeout);
        match classify(outcome.await?, endpoint) {
            Attempt::Answered(reply) => Ok(reply),
            Attempt::Forgotten(problem) => Err(Error::Refused(Box::new(problem))),
            Attempt::Hopeless(error) => Err(error),
            Attempt::Failed(failure) => Err(failure.error),
        }
    }

    async fn read<T: DeserializeOwned>(&self, path: String) -> Result<Response<T>, Error> {
        parse(self.send(Call::get(path), None).await?)
    }

    /// Sends a call whose successful response has no body.
    async fn execute(&self, call: Call) -> Result<(), Error> {
        let reply = self.send(call, None).await?;
        match reply.status {
            204 => Ok(()),
            _ => Err(refused(&reply)),
        }
    }

    async fn operation<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<Response<T>, Error> {
        let call = Call::new(Method::POST, path).json(body).operation();
        parse(self.send(call, None).await?)
    }

    /// Sends a call to one endpoint after the other until a node answers it.
    async fn send(&self, call: Call, queued: Option<QueuedAcquire>) -> Result<Reply, Error> {
        self.nodes.set_last_error(None);
        self.nodes.measure();
        let is_creation = call.creates.is_some();
        if is_creation && self.fails_fast {
            majority::until_ready(&self.nodes).await?;
        }
        if is_creation && self.endpoints().len() > 1 {
            // A creation goes to one node only. This makes the pool prefer a node that answers.
            HedgedCall::new(&self.nodes, Call::get("/livez"), None)
                .reply()
                .await?;
        }
        let reply = HedgedCall::new(&self.nodes, call, queued).reply();
        // A creation is never abandoned: its secret would be lost.
        if is_creation || !self.fails_fast {
            return reply.await;
        }
        tokio::select! {
            biased;
            reply = reply => reply,
            error = majority::lost(&self.nodes) => Err(error),
        }
    }
}

fn bearer(secret: &str) -> Option<HeaderValue> {
    let text = (!secret.is_empty()).then(|| format!("Bearer {secret}"))?;
    let mut authorization = HeaderValue::from_str(&text).ok()?;
    authorization.set_sensitive(true);
    Some(authorization)
}

fn refused(reply: &Reply) -> Error {
    let problem = Problem::parse(reply.status, reply.retry_after, &reply.body);
    Error::Refused(Box::new(problem.on_admin_route(reply.is_admin_route)))
}

fn parse<T: DeserializeOwned>(reply: Reply) -> Result<Response<T>, Error> {
    if !matches!(reply.status, 200 | 201) {
        return Err(refused(&reply));
    }
    let value = serde_json::from_slice(&reply.body).map_err(|error| Error::UnexpectedResponse {
        endpoint: reply.endpoint,
        status: reply.status,
        why: error.to_string(),
    })?;
    let body = String::from_utf8_lossy(&reply.body).into_owned();
    Ok(Response {
        value,
        body,
        sent: reply.sent,
        received: reply.received,
    })
}

/// Percent-encodes everything except the unreserved characters of RFC 3986, section 2.3.
fn encode(text: &str) -> PercentEncode<'_> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests;
