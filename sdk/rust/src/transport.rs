//! Opens a connection, sends one HTTP request on it, and reads the reply.

mod accepted;
mod authorization;
mod call_spec;
mod connecting;
mod connection;
mod direct;
mod heartbeats;
mod host;
mod known_cluster;
mod leader_search;
mod proxies;
mod proxy;
mod reading;
mod reply;
pub(crate) mod reserved_names;
pub(crate) mod secrets;
mod token_provider;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use evermind_protocol::CLUSTER_HEADER;
use evermind_protocol::headers::{EVERMIND_PREFER, PREFER, RESPOND_ASYNC, THIS_NODE};
use http::header::{ACCEPT_ENCODING, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::Full;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::sync::Semaphore;

use self::leader_search::LeaderSearch;
use self::reading::Head;
use self::secrets::Secrets;
use crate::budget::Budget;
use crate::client_certificate::ClientCertificate;
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::reloaded::Reloaded;
use crate::resolver::Resolver;
use crate::time_limit;

pub(crate) use authorization::{Authorization, REFRESH_PAUSE};
pub(crate) use call_spec::{CallSpec, LaneKind};
pub(crate) use connection::Connection;
pub(crate) use direct::{Download, Probe};
pub(crate) use heartbeats::Heartbeats;
pub(crate) use host::Host;
pub(crate) use known_cluster::KnownCluster;
pub(crate) use leader_search::SEARCH_INTERVAL;
pub(crate) use proxies::Proxies;
pub(crate) use reply::{Reply, TransportError};

/// The maximum number of concurrent [`Transport::send_direct`] requests.
const DIRECT_MAX: usize = 32;
static AGENT: HeaderValue =
    HeaderValue::from_static(concat!("evermind-rust/", env!("CARGO_PKG_VERSION")));

/// The credentials and the state that all requests of a client share.
#[derive(Clone)]
pub(crate) struct Transport {
    authorization: Option<Arc<Authorization>>,
    pub(crate) tls: Arc<Reloaded<Arc<ClientConfig>>>,
    pub(crate) client_certificate: Option<Arc<ClientCertificate>>,
    pub(crate) proxies: Arc<Proxies>,
    pub(crate) resolver: Resolver,
    pub(crate) cluster: Arc<KnownCluster>,
    pub(crate) budget: Arc<Budget>,
    direct_places: Arc<Semaphore>,
    pub(crate) leader_search: Arc<Mutex<LeaderSearch>>,
}

impl Transport {
    pub(crate) fn new(authorization: Option<Authorization>, tls: ClientConfig) -> Self {
        Self {
            authorization: authorization.map(Arc::new),
            tls: Arc::new(Reloaded::fixed(Arc::new(tls))),
            client_certificate: None,
            proxies: Arc::new(Proxies::from_env(|name| std::env::var(name).ok())),
            resolver: Resolver::system(),
            cluster: Arc::default(),
            budget: Arc::new(Budget::new()),
            direct_places: Arc::new(Semaphore::new(DIRECT_MAX)),
            leader_search: Arc::default(),
        }
    }

    /// Sends a call once, and waits for the reply.
    pub(crate) async fn send(
        &self,
        connection: &mut Connection,
        spec: &CallSpec,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        let exchange = async {
            let head = self.exchange(connection, spec).await?;
            self.read(head, &connection.endpoint, spec).await
        };
        within(timeout, exchange).await
    }

    /// Waits until `limit` for a provider's first token, or for its response to the 401 `rejection`.
    pub(crate) async fn await_token(
        &self,
        spec: &CallSpec,
        rejection: Option<&Reply>,
        limit: Moment,
        report: impl Fn(Option<&Error>),
    ) -> Result<(), Error> {
        match self.authorization.as_deref() {
            Some(Authorization::Provided(provider)) if spec.authorization.is_none() => {
                let rejected = rejection.and_then(|reply| reply.secrets.authorization.as_ref());
                // On the heap, to keep the future of every call small.
                Box::pin(provider.replace(rejected, limit, report)).await
            }
            _ => Ok(()),
        }
    }

    /// Returns the failure of the token provider, if its latest call has failed.
    pub(crate) fn provider_error(&self) -> Option<Error> {
        match self.authorization.as_deref()? {
            Authorization::Provided(provider) => provider.error(),
            Authorization::Stored(_) => None,
        }
    }

    /// Returns `true` if `reply` is a 401, and the API key has changed since its request.
    pub(crate) fn has_newer_key(&self, reply: &Reply) -> bool {
        reply.status == 401 && self.authorization() != reply.secrets.authorization
    }

    fn authorization(&self) -> Option<HeaderValue> {
        self.authorization.as_deref()?.get()
    }

    fn request(
        &self,
        endpoint: &Endpoint,
        spec: &CallSpec,
        secrets: &Secrets,
    ) -> Result<Request<Full<Bytes>>, TransportError> {
        let mut request = Request::builder()
            .method(spec.method.clone())
            .uri([endpoint.path(), &spec.path].concat())
            .header(HOST, endpoint.host_header())
            // Without it, a proxy may compress the response in any format.
            .header(ACCEPT_ENCODING, HeaderValue::from_static("identity"))
            .header(USER_AGENT, &AGENT);
        if let Some(authorization) = &secrets.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(traceparent) = &spec.traceparent {
            request = request.header("traceparent", traceparent);
        }
        if let Some(id) = self.cluster.header().filter(|_| !spec.is_for_any_cluster) {
            request = request.header(CLUSTER_HEADER, id);
        }
        if spec.prefers_async() {
            request = request.header(PREFER, RESPOND_ASYNC);
        }
        if spec.body.is_some() {
            request = request.header(CONTENT_TYPE, spec.media_type);
        }
        if let Some(operation) = &spec.operation {
            request = request
                .header("evermind-client", operation.client())
                .header("evermind-operation", operation.header());
        }
        request
            .body(Full::new(spec.body.clone().unwrap_or_default()))
            .map_err(|error| TransportError::Invalid(error.to_string()))
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        spec: &CallSpec,
    ) -> Result<Head, TransportError> {
        let authorization = spec.authorization.clone().or_else(|| self.authorization());
        let secrets = Secrets {
            authorization: authorization.filter(|_| !spec.is_anonymous),
            body: spec.body.clone().filter(|_| spec.path == "/api-key"),
        };
        let request = self.request(&connection.endpoint, spec, &secrets)?;
        let sent = Moment::now();
        let response = connection.send(request).await;
        let response = response.inspect_err(|error| self.reload_refused_certificate(error))?;
        if response.status() != StatusCode::UNAUTHORIZED && !spec.is_health_check() {
            // Any cluster answers a health check, even one that would reject the credentials.
            self.cluster.observe(response.headers());
        }
        // A wait in the queue gains nothing at the leader.
        if spec.is_acquire() && response.status() != StatusCode::ACCEPTED {
            let is_from_leader = is_from_leader(response.headers());
            self.leader_search
                .lock()
                .record(is_from_leader, Moment::now());
        }
        Ok(Head {
            response,
            secrets,
            sent,
        })
    }
}

fn is_from_leader(headers: &HeaderMap) -> bool {
    headers
        .get(EVERMIND_PREFER)
        .is_some_and(|value| value == THIS_NODE)
}

async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, TransportError>>,
) -> Result<T, TransportError> {
    let outcome = time_limit::within(timeout, pin!(request)).await;
    outcome.unwrap_or(Err(TransportError::TimedOut))
}
