//! Sends one HTTP request and reads its reply.

pub(crate) mod batcher;
mod known_cluster;
pub(crate) mod reserved_names;
pub(crate) mod secrets;

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use evermind_protocol::{BatchOp, CLUSTER_HEADER, ClusterIdentity};
use http::header::{AUTHORIZATION, CONTENT_TYPE, DATE, LOCATION, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;
use serde::Serialize;

use self::known_cluster::{KnownCluster, cluster_of};
use self::secrets::Secrets;
use crate::clock::Moment;
use crate::connect_error::ConnectError;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::operations::Operation;
use crate::resolver::{DnsError, LOOKUP_TIMEOUT, Resolver};

/// The TCP connect timeout, excluding DNS. It is divided equally among a name's addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a reply. It fits a page of 1000 locks with escaped keys of 512 bytes.
const REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// An API request, which may be sent several times as retries or hedged requests.
#[derive(Clone)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Call {
    pub(crate) method: Method,
    pub(crate) path: String,
    pub(crate) body: Option<Bytes>,
    /// The `Content-Type` of the body.
    pub(crate) media_type: &'static str,
    /// True if the call needs a sequence number, so that the cluster can deduplicate its retries.
    pub(crate) is_operation: bool,
    /// The client id and sequence number, by which the cluster deduplicates retries.
    pub(crate) operation: Option<Arc<Operation>>,
    /// The type of the call in a batch. `None` if the call always needs its own request.
    pub(crate) batch_op: Option<BatchOp>,
    /// True if an earlier request of the call is unanswered. That may be a stalled batch, so a
    /// hedged request avoids batches.
    pub(crate) is_hedge: bool,
    /// False if a second request must not be sent while the first is open.
    pub(crate) may_hedge: bool,
    /// The kind of object that the call creates. Set only if a retry would create a duplicate.
    pub(crate) creates: Option<&'static str>,
    pub(crate) authorization: Option<HeaderValue>,
    pub(crate) closes: bool,
    /// True if the call asks about the node itself, whichever cluster that node belongs to.
    pub(crate) is_for_any_cluster: bool,
}

impl Call {
    pub(crate) fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            method,
            path: path.into(),
            body: None,
            media_type: "application/json",
            is_operation: false,
            operation: None,
            batch_op: None,
            is_hedge: false,
            may_hedge: true,
            creates: None,
            authorization: None,
            closes: false,
            is_for_any_cluster: false,
        }
    }

    pub(crate) fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// Creates a call that may share a request with other calls.
    pub(crate) fn batchable(op: BatchOp) -> Self {
        let path = match op {
            BatchOp::Acquire => "/lock/acquire",
            BatchOp::Extend => "/lock/extend",
            BatchOp::Release => "/lock/release",
            BatchOp::KeepAlive => "/v1/sessions/keepalive",
        };
        Self {
            batch_op: Some(op),
            ..Self::new(Method::POST, path)
        }
    }

    pub(crate) fn is_release(&self) -> bool {
        self.batch_op == Some(BatchOp::Release)
    }

    pub(crate) fn json(mut self, body: &impl Serialize) -> Self {
        let body = serde_json::to_vec(body).expect("request types always serialize to JSON");
        self.body = Some(body.into());
        self
    }

    /// Marks the call as a write that needs a sequence number for deduplicating retries.
    pub(crate) fn operation(mut self) -> Self {
        self.is_operation = true;
        self
    }
}

/// A reply, from a node or from a proxy in front of it.
#[derive(Clone)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    /// The server's wall-clock time, from the `Date` header.
    pub(crate) date: Option<SystemTime>,
    pub(crate) location: Option<String>,
    pub(crate) is_admin_route: bool,
    pub(crate) body: Bytes,
    pub(crate) secrets: Secrets,
    pub(crate) endpoint: String,
    pub(crate) sent: Moment,
    pub(crate) received: Moment,
}

pub(crate) struct Download {
    pub(crate) endpoint: Endpoint,
    pub(crate) cluster: Option<ClusterIdentity>,
    pub(crate) secrets: Secrets,
    pub(crate) body: BoxBody<Bytes, TransportError>,
}

pub(crate) struct Probe {
    pub(crate) region: String,
    pub(crate) round_trip: Duration,
}

#[derive(Clone)]
pub(crate) enum TransportError {
    /// No connection was made, so nothing was sent.
    NotConnected(String, Option<ConnectError>),
    /// The connection broke after it was established, so the request may have been sent.
    Broken(String),
    TimedOut,
}

impl TransportError {
    pub(crate) fn at(&self, endpoint: &Endpoint) -> Error {
        let (why, connect_error) = match self {
            Self::NotConnected(why, connect_error) => (why.as_str(), *connect_error),
            Self::Broken(why) => (why.as_str(), None),
            Self::TimedOut => ("no response in time", None),
        };
        Error::Unreachable {
            endpoint: endpoint.to_string(),
            why: why.to_owned(),
            connect_error,
        }
    }
}

/// Adapts a [`Resolver`] for hyper, whose own resolver blocks a runtime thread for each connection.
#[derive(Clone)]
struct Names(Resolver);

impl tower_service::Service<Name> for Names {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = DnsError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, DnsError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DnsError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolver = self.0.clone();
        Box::pin(async move {
            // hyper sets the port.
            let found = resolver.resolve(&format!("{name}:0"), LOOKUP_TIMEOUT).await;
            found.or_else(DnsError::or_last_known).map(Vec::into_iter)
        })
    }
}

/// An HTTP client with a connection pool and a default `Authorization` header.
pub(crate) struct Transport {
    http: HttpClient<HttpsConnector<HttpConnector<Names>>, Full<Bytes>>,
    authorization: Option<HeaderValue>,
    resolver: Resolver,
    pub(crate) cluster: Arc<KnownCluster>,
}

impl Transport {
    pub(crate) fn new(
        authorization: Option<HeaderValue>,
        tls: ClientConfig,
        resolver: Resolver,
    ) -> Self {
        let mut connector = HttpConnector::new_with_resolver(Names(resolver.clone()));
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
        connector.enforce_http(false);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(connector);
        let http = HttpClient::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(Duration::from_secs(30))
            .build(connector);
        Self {
            http,
            authorization,
            resolver,
            cluster: Arc::default(),
        }
    }

    pub(crate) fn with_tls(&self, tls: ClientConfig) -> Self {
        Self {
            cluster: Arc::clone(&self.cluster),
            ..Self::new(self.authorization.clone(), tls, self.resolver.clone())
        }
    }

    /// Waits until the endpoint's host name has been resolved once. This has its own timeout, so
    /// that slow DNS is not mistaken for an unresponsive node.
    pub(crate) async fn resolve(&self, endpoint: &Endpoint) -> Result<(), TransportError> {
        let host = endpoint.host();
        if host.parse::<IpAddr>().is_ok() || self.resolver.has_answer(host) {
            return Ok(());
        }
        let address = endpoint.host_and_port();
        let found = self.resolver.resolve(&address, LOOKUP_TIMEOUT).await;
        found.map(drop).map_err(|error| {
            TransportError::NotConnected(error.to_string(), Some(ConnectError::Dns))
        })
    }

    /// Sends a call once and waits for the reply. The outer error means that the HTTP request could
    /// not be built, so a retry is useless.
    pub(crate) async fn send(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        timeout: Duration,
    ) -> Result<Result<Reply, TransportError>, Error> {
        let request = self.request(endpoint, call)?;
        if let Err(error) = self.resolve(endpoint).await {
            return Ok(Err(error));
        }
        let sent = Moment::now();
        let exchange = async {
            let response = self.exchange(request).await?;
            self.read(response, endpoint, call, sent).await
        };
        Ok(match tokio::time::timeout(timeout, exchange).await {
            Ok(outcome) => outcome,
            Err(_) => Err(TransportError::TimedOut),
        })
    }

    /// Sends a call once. With status 200 the body is streamed; otherwise it is read completely.
    pub(crate) async fn download(
        &self,
        endpoint: &Endpoint,
        call: &Call,
        timeout: Duration,
    ) -> Result<Result<Result<Download, Reply>, TransportError>, Error> {
        let request = self.request(endpoint, call)?;
        if let Err(error) = self.resolve(endpoint).await {
            return Ok(Err(error));
        }
        let sent = Moment::now();
        let begin = async {
            let response = self.exchange(request).await?;
            if response.status() != StatusCode::OK {
                return self.read(response, endpoint, call, sent).await.map(Err);
            }
            let cluster = cluster_of(response.headers());
            let body = response.into_body();
            let body = body.map_err(|error| TransportError::Broken(root_cause(&error)));
            Ok(Ok(Download {
                endpoint: endpoint.clone(),
                cluster,
                secrets: self.secrets(call),
                body: body.boxed(),
            }))
        };
        Ok(match tokio::time::timeout(timeout, begin).await {
            Ok(outcome) => outcome,
            Err(_) => Err(TransportError::TimedOut),
        })
    }

    /// Measures a node's latency and reads its region. `None` if it is not ready. Has no timeout.
    pub(crate) async fn probe(&self, endpoint: &Endpoint) -> Option<Probe> {
        let request = self.request(endpoint, &Call::get("/readyz")).ok()?;
        let sent = Moment::now();
        let response = self.exchange(request).await.ok()?;
        let round_trip = Moment::now().since(sent);
        let (head, body) = response.into_parts();
        // The connection can be used again once the body is read.
        Limited::new(body, REPLY_BYTES_MAX).collect().await.ok()?;
        let region = head.headers.get("evermind-region");
        let region = region.and_then(|region| region.to_str().ok());
        (head.status == StatusCode::OK).then(|| Probe {
            region: region.unwrap_or_default().to_owned(),
            round_trip,
        })
    }

    fn secrets(&self, call: &Call) -> Secrets {
        let authorization = call.authorization.as_ref().or(self.authorization.as_ref());
        Secrets {
            authorization: authorization.cloned(),
            body: call
                .body
                .as_ref()
                .filter(|_| call.path == "/api-key")
                .cloned(),
        }
    }

    fn request(&self, endpoint: &Endpoint, call: &Call) -> Result<Request<Full<Bytes>>, Error> {
        let mut request = Request::builder()
            .method(call.method.clone())
            .uri(endpoint.uri(&call.path)?);
        let authorization = call.authorization.as_ref().or(self.authorization.as_ref());
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization.clone());
        }
        if call.closes {
            request = request.header(http::header::CONNECTION, "close");
        }
        if let Some(id) = self.cluster.header().filter(|_| !call.is_for_any_cluster) {
            request = request.header(CLUSTER_HEADER, id);
        }
        if call.body.is_some() {
            request = request.header(CONTENT_TYPE, call.media_type);
        }
        if let Some(operation) = &call.operation {
            request = request
                .header("evermind-client", operation.client())
                .header("evermind-operation", operation.header());
        }
        request
            .body(Full::new(call.body.clone().unwrap_or_default()))
            .map_err(|error| Error::Request(error.to_string()))
    }

    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, TransportError> {
        // Any cluster answers a health check, even one that would reject the credentials.
        let is_health_check = matches!(request.uri().path(), "/livez" | "/readyz");
        let response = self.http.request(request).await.map_err(|error| {
            let why = root_cause(&error);
            // Nothing was sent, so even a call that creates something can be repeated.
            if error.is_connect() {
                TransportError::NotConnected(why, ConnectError::find(&error))
            } else {
                TransportError::Broken(why)
            }
        })?;
        if !is_health_check && response.status() != StatusCode::UNAUTHORIZED {
            self.cluster.observe(response.headers());
        }
        Ok(response)
    }

    async fn read(
        &self,
        response: Response<Incoming>,
        endpoint: &Endpoint,
        call: &Call,
        sent: Moment,
    ) -> Result<Reply, TransportError> {
        let (head, body) = response.into_parts();
        let body = Limited::new(body, REPLY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| TransportError::Broken(root_cause(error.as_ref())))?;
        let body = body.to_bytes();
        reserved_names::check(&body).map_err(TransportError::Broken)?;
        // The request was sent before the client moved on. A grant would have a lower token.
        if self.cluster.is_foreign(&head.headers)
            && head.status != StatusCode::MISDIRECTED_REQUEST
            && !call.is_for_any_cluster
        {
            let why = "the response is from another cluster";
            return Err(TransportError::Broken(why.to_owned()));
        }
        let secrets = self.secrets(call);
        Ok(Reply {
            status: head.status.as_u16(),
            retry_after: retry_after(&head.headers),
            date: date(&head.headers),
            location: location(&head.headers).map(|target| secrets.redact(&target)),
            is_admin_route: call.path.starts_with("/admin/"),
            body: secrets.redact_body(head.status.as_u16(), body),
            secrets,
            endpoint: endpoint.to_string(),
            sent,
            received: Moment::now(),
        })
    }
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}

fn date(headers: &HeaderMap) -> Option<SystemTime> {
    httpdate::parse_http_date(headers.get(DATE)?.to_str().ok()?).ok()
}

fn location(headers: &HeaderMap) -> Option<String> {
    Some(headers.get(LOCATION)?.to_str().ok()?.to_owned())
}

/// Returns the innermost error, such as "Connection refused". The outer errors only name layers of
/// the HTTP library.
fn root_cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
