//! The state shared by all calls of a client.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::HeaderValue;
use parking_lot::Mutex;

use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::operations::{Counters, Operation, Pinned};
use crate::resolver::Resolver;
use crate::route::{Nearest, Route};
use crate::tls::{Trust, tls_config};
use crate::transport::batcher::Batcher;
use crate::transport::{Call, Reply, Transport, TransportError};

/// The default response timeout: the server's 10 s request timeout, plus 2 s for the network. Time
/// spent waiting for a lock is not counted.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);
/// The time without a response after which a request is also sent to another node (hedged). It is
/// 10 % of the default lease, so a lease can still be extended in time if two nodes hang.
const HEDGE_AFTER: Duration = Duration::from_secs(1);
/// The time after which an unanswered release is also sent to another node. It is short, because
/// other clients may be waiting for the lock.
const HEDGE_RELEASE_AFTER: Duration = Duration::from_millis(400);

/// When its node is busy, the client switches to the next endpoint at most once in this interval.
const MOVE_EVERY: Duration = Duration::from_mins(1);

/// The endpoints and connections of a client, and its sequence counters for deduplicating retries.
/// Clones share all of these, but not the settings.
#[derive(Clone)]
pub(crate) struct NodePool {
    endpoints: Arc<[Endpoint]>,
    /// The order in which endpoints are tried, starting with the last one that answered.
    pub(crate) route: Route,
    /// The latency prober. Set if the client prefers a region.
    pub(crate) nearest: Option<Arc<Nearest>>,
    pub(crate) transport: Arc<Transport>,
    /// The batcher of each endpoint, or `None` if this clone sends only single requests.
    batchers: Option<Arc<[Arc<Batcher>]>>,
    pub(crate) counters: Arc<Counters>,
    /// Set if all operations of this clone must have the same client id.
    pub(crate) pinned: Option<Arc<Pinned>>,
    /// Set if this clone renews a lease: the delay before an unanswered request is sent again.
    pub(crate) hedge_renewal_after: Option<Duration>,
    /// The response timeout, excluding the time that an acquire waits for its lock.
    pub(crate) response_timeout: Duration,
    last_error: Arc<Mutex<Option<String>>>,
    moved: Arc<Mutex<Option<Instant>>>,
}

impl NodePool {
    /// Creates the pool. `endpoints` must not be empty.
    pub(crate) fn new(
        endpoints: Vec<Endpoint>,
        authorization: Option<HeaderValue>,
    ) -> Result<Self, Error> {
        // Start anywhere, so that clients with the same list are spread over the nodes.
        let random = getrandom::u64().map_err(|error| Error::Request(error.to_string()))?;
        let first = usize::try_from(random % endpoints.len() as u64).unwrap_or(0);
        // Load the system's trust store only if it is needed.
        let trust = if endpoints.iter().any(Endpoint::is_https) {
            Trust::Machine
        } else {
            Trust::NoAuthority
        };
        Ok(Self {
            route: Route::new(endpoints.len(), first),
            nearest: None,
            batchers: Some(batchers(&endpoints)),
            endpoints: endpoints.into(),
            transport: Arc::new(Transport::new(
                authorization,
                tls_config(trust)?,
                Resolver::system(),
            )),
            counters: Arc::default(),
            pinned: None,
            hedge_renewal_after: None,
            response_timeout: RESPONSE_TIMEOUT,
            last_error: Arc::default(),
            moved: Arc::default(),
        })
    }

    pub(crate) fn endpoints(&self) -> &[Endpoint] {
        &self.endpoints
    }

    pub(crate) fn set_batching(&mut self, is_enabled: bool) {
        let shared = self.batchers.take();
        self.batchers = is_enabled.then(|| shared.unwrap_or_else(|| batchers(&self.endpoints)));
    }

    /// Gives this clone its own connections, and so its own batches.
    pub(crate) fn set_tls(&mut self, config: rustls::ClientConfig) {
        self.transport = Arc::new(self.transport.with_tls(config));
        self.batchers = self.batchers.is_some().then(|| batchers(&self.endpoints));
    }

    /// Sends a call once to the endpoint with this index, alone or in a batch. See
    /// [`Transport::send`].
    pub(crate) async fn send(
        &self,
        endpoint: usize,
        call: Call,
        timeout: Duration,
    ) -> Result<Result<Reply, TransportError>, Error> {
        let (transport, pinned) = (&self.transport, self.pinned.as_ref());
        match &self.batchers {
            Some(all) => all[endpoint].send(transport, call, pinned, timeout).await,
            None => (transport.send(&self.endpoints[endpoint], &call, timeout)).await,
        }
    }

    /// Makes the operations of this clone, and of its own clones, share one client id.
    pub(crate) fn pin_client_id(&mut self) {
        self.pinned = Some(Arc::default());
    }

    pub(crate) fn begin_operation(&self) -> Result<Operation, Error> {
        match &self.pinned {
            Some(pinned) => pinned.begin(&self.counters, Moment::now()),
            None => self.counters.begin(Moment::now()),
        }
    }

    /// Starts a background latency probe, if the client prefers a region and a probe is due.
    pub(crate) fn measure(&self) {
        if let Some(nearest) = &self.nearest {
            nearest.measure(&self.transport, &self.endpoints, &self.route);
        }
    }

    /// Makes later calls start at this endpoint, because it answered.
    pub(crate) fn prefer(&self, endpoint: usize, sent: Moment) {
        self.route.prefer(endpoint, sent);
        self.set_last_error(None);
    }

    /// Makes later calls start at the next endpoint, because the current node is busy. Switches at
    /// most once a minute, as the other nodes may be unreachable. Does nothing if the client
    /// prefers a region.
    pub(crate) fn move_on(&self) {
        let mut moved = self.moved.lock();
        if self.nearest.is_none() && moved.is_none_or(|at| at.elapsed() >= MOVE_EVERY) {
            *moved = Some(Instant::now());
            self.route.advance();
        }
    }

    pub(crate) fn hedge_after(&self, call: &Call) -> Duration {
        let usual = if call.is_release() {
            HEDGE_RELEASE_AFTER
        } else {
            self.hedge_renewal_after.unwrap_or(HEDGE_AFTER)
        };
        usual.min(self.response_timeout / 2)
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    pub(crate) fn set_last_error(&self, error: Option<&Error>) {
        *self.last_error.lock() = error.map(Error::to_string);
    }
}

fn batchers(endpoints: &[Endpoint]) -> Arc<[Arc<Batcher>]> {
    endpoints.iter().cloned().map(Batcher::new).collect()
}
