//! The HTTP connection of a client. Each request is recorded with its reply.

use std::time::Duration;

use bytes::Bytes;
use evermind_checker::history::numbering::{Numbering, numbered};
use evermind_checker::history::reply_format::{self, Sent};
use evermind_checker::history::{Details, Moment, NoReply, Op, Record, Reply};
use http::{HeaderName, Method, Request, Response, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Clients;
use super::operator::TENANT;
use crate::net::{CLIENTS, HostId};
use crate::node::{API_KEY, HTTP_PORT};
use crate::trace;

#[derive(Debug, Clone)]
pub(super) struct Question {
    /// The key, or the prefix of a list.
    pub(super) key: String,
    /// Empty until the server has chosen one.
    pub(super) uuid: String,
    /// True if the `uuid` field is omitted.
    pub(super) server_uuid: bool,
    pub(super) idempotency: Option<String>,
    pub(super) op: Op,
    /// True if the request uses a tenant's API key, and so another identity.
    pub(super) tenant: bool,
    pub(super) soft_fail: bool,
}

impl Question {
    fn body(&self) -> Option<(&'static str, Value)> {
        let (path, mut body) = match &self.op {
            Op::Acquire {
                lease_ms,
                retry_attempts,
                retry_delay_ms,
                retry_jitter_ms,
                fifo,
            } => (
                "/lock/acquire",
                json!({
                    "lease": lease_ms, "fifo": fifo, "retryAttempts": retry_attempts,
                    "retryDelay": retry_delay_ms, "retryJitter": retry_jitter_ms,
                }),
            ),
            Op::Extend { extend_by_ms } => ("/lock/extend", json!({"extendBy": extend_by_ms})),
            Op::Release => ("/lock/release", json!({})),
            Op::Read | Op::List => return None,
        };
        body["key"] = json!(self.key);
        if !self.server_uuid {
            body["uuid"] = json!(self.uuid);
        }
        if self.soft_fail {
            body["softFail"] = json!(true);
        }
        if let (Op::Acquire { .. }, Some(owner)) = (&self.op, self.owner()) {
            body["owner"] = json!(owner);
            body["metadata"] = json!({ "key": self.key });
        }
        Some((path, body))
    }

    /// Half of the uuids send an owner label.
    fn owner(&self) -> Option<&str> {
        let digits = self.uuid.trim_end_matches(['0', '2', '4', '6', '8']);
        (digits.len() < self.uuid.len()).then_some(&self.uuid)
    }

    fn request(&self, api_key: &str, numbering: &Numbering) -> Request<Full<Bytes>> {
        let (method, path, body) = match (self.body(), &self.op) {
            (Some((path, body)), _) => (Method::POST, path.to_owned(), body.to_string().into()),
            (None, Op::List) => {
                let path = format!("/v1/locks?limit=1000&prefix={}", self.key);
                (Method::GET, path, Bytes::new())
            }
            (None, _) => (Method::GET, format!("/v1/locks/{}", self.key), Bytes::new()),
        };
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "evermind")
            .header(header::AUTHORIZATION, format!("Bearer {api_key}"))
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(name) = &self.idempotency {
            request = match numbered(name) {
                Some((client, sequence)) => request
                    .header("evermind-client", client)
                    .header("evermind-operation", numbering.header(client, sequence)),
                None => request.header("idempotency-key", name),
            };
        }
        request.body(Full::new(body)).expect("a valid request")
    }

    /// The name of one of the client's locks in the history.
    pub(super) fn lock_name(&self, key: &str) -> String {
        if self.tenant {
            format!("{TENANT}:{key}")
        } else {
            key.to_owned()
        }
    }

    /// Reads a response. Updates the uuid if the server chose it.
    fn read(&mut self, response: &Parts, body: &Value) -> Answer {
        let sent = Sent {
            op: &self.op,
            key: &self.key,
            uuid: (!self.server_uuid).then_some(&self.uuid),
            soft_fail: self.soft_fail && !self.op.is_read(),
            owner: self.owner(),
        };
        let (status, malformed) = match reply_format::check(&sent, response.status, body) {
            Ok(status) => (status, None),
            Err(why) => (response.status, Some(why)),
        };
        let mut reply = Reply::of(&self.op, status, response.retry_after_s, body);
        if let Reply::Listed(locks) = reply {
            let named = locks
                .into_iter()
                .map(|(key, lock)| (self.lock_name(&key), lock));
            reply = Reply::Listed(named.collect());
        }
        if self.server_uuid
            && let Some(uuid) = body["config"]["uuid"].as_str()
        {
            uuid.clone_into(&mut self.uuid);
        }
        Answer {
            no_reply: (reply == Reply::Unknown).then_some(NoReply::OutcomeUnknown),
            reply,
            log_index: response.log_index,
            malformed,
        }
    }
}

pub(super) fn get(path: &str, secret: &str) -> Request<Full<Bytes>> {
    Request::builder()
        .uri(path)
        .header(header::HOST, "evermind")
        .header(header::AUTHORIZATION, format!("Bearer {secret}"))
        .body(Full::default())
        .expect("a valid request")
}

struct Parts {
    status: u16,
    retry_after_s: Option<u64>,
    log_index: Option<u64>,
}

impl Parts {
    fn of<B>(response: &Response<B>) -> Self {
        let number = |name: HeaderName| {
            let value = response.headers().get(name)?;
            value.to_str().ok()?.parse().ok()
        };
        Self {
            status: response.status().as_u16(),
            retry_after_s: number(header::RETRY_AFTER),
            log_index: number(HeaderName::from_static("evermind-log-index")),
        }
    }
}

struct Answer {
    reply: Reply,
    log_index: Option<u64>,
    no_reply: Option<NoReply>,
    malformed: Option<String>,
}

struct Open {
    node: HostId,
    since: Moment,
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
    clients: &'a Clients,
    number: u64,
    open: Option<Open>,
    /// The `Idempotency-Key` of the next [`Exchange::call`].
    pub(super) next_name: Option<String>,
}

impl<'a> Exchange<'a> {
    pub(super) fn new(clients: &'a Clients, number: u64) -> Self {
        Self {
            clients,
            number,
            open: None,
            next_name: None,
        }
    }

    /// Sends a request to one node. The client disconnects if there is no reply within this time.
    pub(super) async fn ask(
        &mut self,
        node: HostId,
        question: &mut Question,
        within: Duration,
    ) -> Reply {
        let invoked = self.clients.now();
        let answered = timeout(within, self.exchange(node, question)).await;
        // A node that joins has no id yet when the request is sent.
        let served_by = self.clients.nodes.of(node);
        let connected = self.open.as_ref().map_or(invoked, |open| open.since);
        let answer = match answered {
            Ok(Some(answer)) => answer,
            nothing => {
                self.open = None;
                let why = nothing.map_or(NoReply::Disconnected, |_| NoReply::ConnectionClosed);
                Answer {
                    reply: Reply::Unknown,
                    log_index: None,
                    no_reply: Some(why),
                    malformed: None,
                }
            }
        };
        let record = Record {
            client: self.number,
            node: served_by,
            key: question.lock_name(&question.key),
            uuid: question.uuid.clone(),
            idempotency: question.idempotency.clone(),
            op: question.op.clone(),
            invoked,
            returned: self.clients.now(),
            reply: answer.reply.clone(),
            log_index: answer.log_index,
            details: Details {
                no_reply: answer.no_reply,
                connected,
                server_uuid: question.server_uuid,
                malformed: answer.malformed,
            },
        };
        trace!(
            self.clients.trace,
            "client {} at node {node}: {:?} {} {} {:?} -> {:?} {:?}",
            self.number,
            record.op,
            record.key,
            record.uuid,
            record.idempotency,
            record.reply,
            record.log_index
        );
        // Other replies may be sent before the cluster has registered the client.
        if matches!(
            record.reply,
            Reply::Granted { .. } | Reply::Extended { .. } | Reply::Released
        ) && let Some((client, _)) = record.idempotency.as_deref().and_then(numbered)
        {
            self.clients.numbering.know(client);
        }
        if question.server_uuid && matches!(record.reply, Reply::Granted { .. }) {
            self.name_earlier(&record);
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
                record.client == granted.client && record.idempotency == granted.idempotency
            };
            for record in history.records.iter_mut().filter(same) {
                if record.uuid.is_empty() {
                    record.uuid.clone_from(&granted.uuid);
                }
            }
        });
    }

    async fn exchange(&mut self, node: HostId, question: &mut Question) -> Option<Answer> {
        let api_key = if question.tenant {
            self.clients.issued.api_key()?
        } else {
            API_KEY.to_owned()
        };
        let response = self
            .send(node, question.request(&api_key, &self.clients.numbering))
            .await?;
        let parts = Parts::of(&response);
        let body = response.into_body().collect().await.ok()?.to_bytes();
        let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
        Some(question.read(&parts, &body))
    }

    /// Sends any other request. Returns the status and the body, or `None` on timeout.
    pub(super) async fn call(
        &mut self,
        node: HostId,
        (method, path, body): (Method, &str, Option<&Value>),
        secret: &str,
        within: Duration,
    ) -> Option<(u16, Value)> {
        let bytes = body.map_or_else(Bytes::new, |body| body.to_string().into());
        let mut request = Request::builder();
        if let Some(name) = self.next_name.take() {
            request = request.header("idempotency-key", name);
        }
        let request = request
            .method(method)
            .uri(path)
            .header(header::HOST, "evermind")
            .header(header::AUTHORIZATION, format!("Bearer {secret}"))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(bytes))
            .expect("a valid request");
        timeout(within, self.call_with(node, request)).await.ok()?
    }

    pub(super) fn hang_up(&mut self) {
        self.open = None;
    }

    async fn call_with(
        &mut self,
        node: HostId,
        request: Request<Full<Bytes>>,
    ) -> Option<(u16, Value)> {
        let response = self.send(node, request).await;
        if response.is_none() {
            self.open = None;
        }
        let response = response?;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.ok()?.to_bytes();
        Some((status, serde_json::from_slice(&body).unwrap_or(Value::Null)))
    }

    /// Sends a request on the open connection, or a new one. Returns once the headers arrive.
    pub(super) async fn send(
        &mut self,
        node: HostId,
        request: Request<Full<Bytes>>,
    ) -> Option<Response<Incoming>> {
        if self.open.as_ref().is_none_or(|open| open.node != node) {
            self.open = None;
            let stream = self
                .clients
                .net
                .connect(CLIENTS, node, HTTP_PORT)
                .await
                .ok()?;
            let (sender, connection) = handshake(TokioIo::new(stream)).await.ok()?;
            let task = tokio::spawn(async move {
                // An error shows in the request that was sent on it.
                let _ = connection.await;
            });
            self.open = Some(Open {
                node,
                since: self.clients.now(),
                sender,
                task,
            });
        }
        let open = self.open.as_mut()?;
        open.sender.ready().await.ok()?;
        open.sender.send_request(request).await.ok()
    }
}
