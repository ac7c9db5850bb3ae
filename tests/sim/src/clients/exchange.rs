//! The HTTP connection of a client. Each request is recorded with its reply.

use std::time::Duration;

use bytes::Bytes;
use evermind_checker::history::acceptance::Acceptance;
use evermind_checker::history::numbering::numbered;
use evermind_checker::history::{Details, HolderView, Moment, NoReply, Op, Record, Reply};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Clients;
use super::operator::ApiKey;
use super::request::ClientRequest;
use crate::net::{CLIENTS, HostId};
use crate::node::HTTP_PORT;
use crate::trace;

/// A connection that was idle for this long is replaced, in ns. A node closes it after 5 s if it has
/// refused the last API key.
const IDLE_NS_MAX: u64 = 4_000_000_000;

pub(super) fn get(path: &str, secret: &str) -> Request<Full<Bytes>> {
    Request::builder()
        .uri(path)
        .header(header::HOST, "evermind")
        .header(header::AUTHORIZATION, format!("Bearer {secret}"))
        .body(Full::default())
        .expect("a valid request")
}

pub(super) fn json_request(
    method: Method,
    path: &str,
    body: Option<&Value>,
    secret: &str,
) -> Request<Full<Bytes>> {
    let bytes = body.map_or_else(Bytes::new, |body| body.to_string().into());
    Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, "evermind")
        .header(header::AUTHORIZATION, format!("Bearer {secret}"))
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(bytes))
        .expect("a valid request")
}

/// The status of a response, and the headers that are checked.
#[derive(Clone, Copy)]
pub(super) struct Parts {
    pub(super) status: u16,
    pub(super) retry_after_s: Option<u64>,
    pub(super) log_index: Option<u64>,
    /// True if the head preceded the outcome. `status` then comes from its body.
    pub(super) is_accepted: bool,
}

impl Parts {
    /// Reads the head of a response, or its trailers.
    fn of(status: StatusCode, fields: &HeaderMap) -> Self {
        let number = |name: HeaderName| fields.get(name)?.to_str().ok()?.parse().ok();
        Self {
            status: status.as_u16(),
            retry_after_s: number(header::RETRY_AFTER),
            log_index: number(HeaderName::from_static("evermind-log-index")),
            is_accepted: false,
        }
    }
}

/// The circumstances in which an operation was sent.
#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) node: HostId,
    pub(super) invoked: Moment,
    /// Time at which the connection was opened.
    pub(super) connected: Moment,
    pub(super) is_batched: bool,
    pub(super) acceptance: Option<Acceptance>,
    /// The longest time without a byte, if an acquire asked for heartbeats.
    pub(super) silence: Option<(Moment, Moment)>,
}

/// A client's reaction to the next acceptance.
pub(super) struct OnAcceptance {
    pub(super) notify: oneshot::Sender<()>,
    /// True if the client closes the connection instead of reading the body.
    pub(super) disconnects: bool,
}

pub(super) struct Answer {
    pub(super) reply: Reply,
    pub(super) log_index: Option<u64>,
    pub(super) no_reply: Option<NoReply>,
    pub(super) malformed: Option<String>,
    pub(super) holder: Option<HolderView>,
    pub(super) freeze: Option<Value>,
    pub(super) closed_for_ms: Option<u64>,
}

impl Answer {
    pub(super) fn none(why: NoReply) -> Self {
        Self {
            reply: Reply::Unknown,
            log_index: None,
            no_reply: Some(why),
            malformed: None,
            holder: None,
            freeze: None,
            closed_for_ms: None,
        }
    }

    pub(super) fn read(request: &mut ClientRequest, parts: Parts, body: &Value) -> Self {
        let (reply, malformed) =
            request.read(parts.status, parts.retry_after_s, parts.is_accepted, body);
        Self {
            no_reply: (reply == Reply::Unknown).then_some(NoReply::OutcomeUnknown),
            holder: matches!(reply, Reply::Held(_)).then(|| HolderView::of(body)),
            freeze: body.get("freeze").cloned(),
            closed_for_ms: body["closedFor"].as_u64(),
            reply,
            log_index: parts.log_index,
            malformed,
        }
    }
}

struct Open {
    node: HostId,
    since: Moment,
    /// Time at which the last response began.
    used: Moment,
    sender: SendRequest<Full<Bytes>>,
    task: JoinHandle<()>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A client's connection. It is opened again after it was closed.
pub(super) struct Exchange<'a> {
    pub(super) clients: &'a Clients,
    number: u64,
    open: Option<Open>,
    is_nearby: bool,
    /// True if the last request was answered with `Evermind-Prefer`.
    pub(super) is_preferred: bool,
    pub(super) on_acceptance: Option<OnAcceptance>,
}

impl<'a> Exchange<'a> {
    pub(super) fn new(clients: &'a Clients, number: u64) -> Self {
        Self {
            clients,
            number,
            open: None,
            is_nearby: false,
            is_preferred: false,
            on_acceptance: None,
        }
    }

    /// Creates an exchange whose connections are [nearby](crate::net::SimStream::make_nearby).
    pub(super) fn nearby(clients: &'a Clients, number: u64) -> Self {
        Self {
            is_nearby: true,
            ..Self::new(clients, number)
        }
    }

    /// Sends a request to one node. The client disconnects if there is no reply within this time.
    pub(super) async fn invoke(
        &mut self,
        node: HostId,
        request: &mut ClientRequest,
        within: Duration,
    ) -> Reply {
        let clients = self.clients;
        let api_key = clients.issued.api_key_of(request.tenant, clients.now());
        let mut http_request = request.to_http(&api_key.secret, &self.clients.numbering);
        // One client in four waits like a plain HTTP client.
        let is_acquire = matches!(request.op, Op::Acquire { .. });
        if is_acquire && clients.has_heartbeats && !self.number.is_multiple_of(4) {
            let headers = http_request.headers_mut();
            headers.insert("prefer", HeaderValue::from_static("respond-async"));
            headers.insert(header::TE, HeaderValue::from_static("trailers"));
        }
        let (response, sent) = self.exchange(node, http_request, within).await;
        let answer = response.map_or_else(Answer::none, |(parts, body)| {
            Answer::read(request, parts, &body)
        });
        self.record(sent, request, api_key, answer)
    }

    /// Adds an operation that has just been answered to the history, and returns its reply.
    pub(super) fn record(
        &self,
        sent: Sent,
        request: &ClientRequest,
        api_key: ApiKey,
        answer: Answer,
    ) -> Reply {
        let record = Record {
            client: self.number,
            // A node that joins has no id yet when the request is sent.
            node: self.clients.nodes.of(sent.node),
            key: request.lock_name(&request.key),
            uuid: request.uuid.clone(),
            idempotency: request.idempotency.clone(),
            op: request.op.clone(),
            invoked: sent.invoked,
            returned: self.clients.now(),
            reply: answer.reply.clone(),
            log_index: answer.log_index,
            details: Details {
                no_reply: answer.no_reply,
                connected: sent.connected,
                is_batched: sent.is_batched,
                server_uuid: request.server_uuid,
                malformed: answer.malformed,
                options: request.recorded_options(),
                api_key: Some(api_key.id),
                has_token: api_key.rule.is_some(),
                prefix: api_key.prefix,
                settles: request.settles.clone(),
                fence_from: request.fence_from,
                holder: answer.holder,
                freeze: answer.freeze,
                closed_for_ms: answer.closed_for_ms,
                acceptance: sent.acceptance,
                silence: sent.silence,
            },
        };
        trace!(
            self.clients.trace,
            "client {} at node {}{}: {:?} {} {} {:?} {:?} -> {:?} {:?} {:?} {:?}",
            self.number,
            sent.node,
            if sent.is_batched { " in a batch" } else { "" },
            record.op,
            record.key,
            record.uuid,
            record.idempotency,
            record.details.options,
            record.reply,
            record.log_index,
            record.details.no_reply,
            sent.acceptance
        );
        // Other replies may be sent before the cluster has registered the client.
        if matches!(
            record.reply,
            Reply::Granted { .. } | Reply::Extended { .. } | Reply::Released
        ) && let Some((client, _)) = record.idempotency.as_deref().and_then(numbered)
        {
            self.clients.numbering.know(client);
        }
        if request.server_uuid && matches!(record.reply, Reply::Granted { .. }) {
            self.name_earlier(&record);
        }
        if api_key.rule.is_some() {
            self.clients.issued.count_token(&record);
        }
        self.clients.recorder.record(record);
        answer.reply
    }

    /// Fills in the server-generated uuid on earlier requests with the same `Idempotency-Key`.
    fn name_earlier(&self, granted: &Record) {
        if granted.idempotency.is_none() {
            return;
        }
        self.clients.recorder.with(|history| {
            let same = |record: &&mut Record| {
                // A client can misuse a key for another request.
                (record.client, &record.idempotency, &record.key, &record.op)
                    == (
                        granted.client,
                        &granted.idempotency,
                        &granted.key,
                        &granted.op,
                    )
            };
            for record in history.records.iter_mut().filter(same) {
                // A request without a response is recorded with the uuid of an earlier refusal.
                let has_no_response =
                    (record.details.no_reply).is_some_and(|why| why != NoReply::OutcomeUnknown);
                if record.uuid.is_empty() || has_no_response {
                    record.uuid.clone_from(&granted.uuid);
                }
            }
        });
    }

    /// Sends a request and reads its JSON response, or disconnects after this time.
    pub(super) async fn exchange(
        &mut self,
        node: HostId,
        request: Request<Full<Bytes>>,
        within: Duration,
    ) -> (Result<(Parts, Value), NoReply>, Sent) {
        let invoked = self.clients.now();
        let prefers_async = request.headers().contains_key("prefer");
        let asks_for_heartbeats = request.headers().contains_key(header::TE);
        let mut acceptance = None;
        let mut heard = vec![invoked];
        self.is_preferred = false;
        let response = timeout(within, async {
            let response = self.send(node, request).await;
            let response = response.ok_or(NoReply::ConnectionClosed)?;
            let mut parts = Parts::of(response.status(), response.headers());
            let headers = response.headers();
            self.is_preferred = headers.contains_key("evermind-prefer");
            if prefers_async {
                let header = |name: &str| headers.get(name)?.to_str().ok();
                acceptance = Acceptance::of(parts.status, header, self.clients.now());
            }
            if let Some(reaction) = self.on_acceptance.take_if(|_| acceptance.is_some()) {
                let _ = reaction.notify.send(());
                if reaction.disconnects {
                    return Err(NoReply::Disconnected);
                }
            }
            let is_deferred = prefers_async && response.status() == StatusCode::ACCEPTED;
            let body = response.into_body().map_frame(|frame| {
                heard.push(self.clients.now());
                frame
            });
            let body = body.collect().await;
            let body = body.map_err(|_| NoReply::ConnectionClosed)?;
            if let Some(trailers) = body.trailers() {
                parts = Parts::of(StatusCode::ACCEPTED, trailers);
            }
            let body = serde_json::from_slice(&body.to_bytes()).unwrap_or(Value::Null);
            if is_deferred {
                (parts.status, parts.is_accepted) = (Acceptance::status_of(&body), true);
            }
            Ok((parts, body))
        });
        let response = response.await.unwrap_or(Err(NoReply::Disconnected));
        heard.push(self.clients.now());
        let gaps = heard.windows(2).map(|pair| (pair[0], pair[1]));
        let silence = gaps.max_by_key(|(from, until)| until.0 - from.0);
        let sent = Sent {
            silence: silence.filter(|_| asks_for_heartbeats),
            node,
            invoked,
            connected: self.open.as_ref().map_or(invoked, |open| open.since),
            is_batched: false,
            acceptance,
        };
        if response.is_err() {
            self.hang_up();
        }
        (response, sent)
    }

    /// Sends any other request. Returns the status and the body, or `None` on timeout.
    pub(super) async fn call(
        &mut self,
        node: HostId,
        (method, path, body): (Method, &str, Option<&Value>),
        secret: &str,
        within: Duration,
    ) -> Option<(u16, Value)> {
        let request = json_request(method, path, body, secret);
        let (parts, body) = self.exchange(node, request, within).await.0.ok()?;
        Some((parts.status, body))
    }

    pub(super) fn hang_up(&mut self) {
        self.open = None;
    }

    /// Sends a request on the open connection, or a new one. Returns once the headers arrive.
    pub(super) async fn send(
        &mut self,
        node: HostId,
        mut request: Request<Full<Bytes>>,
    ) -> Option<Response<Incoming>> {
        self.clients.cluster.name_in(request.headers_mut());
        let now = self.clients.now();
        let is_usable = |open: &Open| open.node == node && now.0 - open.used.0 < IDLE_NS_MAX;
        if !self.open.as_ref().is_some_and(is_usable) {
            self.open = None;
            let stream = self
                .clients
                .net
                .connect(CLIENTS, node, HTTP_PORT)
                .await
                .ok()?;
            if self.is_nearby {
                stream.make_nearby();
            }
            let (sender, connection) = handshake(TokioIo::new(stream)).await.ok()?;
            let task = tokio::spawn(async move {
                // An error shows in the request that was sent on it.
                let _ = connection.await;
            });
            self.open = Some(Open {
                node,
                since: self.clients.now(),
                used: now,
                sender,
                task,
            });
        }
        let open = self.open.as_mut()?;
        open.sender.ready().await.ok()?;
        let response = open.sender.send_request(request).await.ok();
        open.used = self.clients.now();
        let response = response?;
        let is_wrong_cluster = response.status() == StatusCode::MISDIRECTED_REQUEST;
        (self.clients.cluster.learn(response.headers()) || is_wrong_cluster).then_some(response)
    }
}
