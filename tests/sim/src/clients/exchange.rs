//! The HTTP connection of a client. Each request is recorded with its reply.

use std::time::Duration;

use bytes::Bytes;
use evermind_checker::history::numbering::numbered;
use evermind_checker::history::{Details, HolderView, Moment, NoReply, Record, Reply};
use http::{HeaderName, Method, Request, Response, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Clients;
use super::question::Question;
use crate::net::{CLIENTS, HostId};
use crate::node::HTTP_PORT;
use crate::trace;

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
    holder: Option<HolderView>,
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
}

impl<'a> Exchange<'a> {
    pub(super) fn new(clients: &'a Clients, number: u64) -> Self {
        Self {
            clients,
            number,
            open: None,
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
        let api_key = self.clients.issued.api_key_of(question.tenant);
        let answered = timeout(within, self.exchange(node, question, &api_key.secret)).await;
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
                    holder: None,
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
                options: question.recorded_options(),
                api_key: Some(api_key.id),
                prefix: api_key.prefix,
                settles: question.settles.clone(),
                fence_from: question.fence_from,
                holder: answer.holder,
            },
        };
        trace!(
            self.clients.trace,
            "client {} at node {node}: {:?} {} {} {:?} {:?} -> {:?} {:?}",
            self.number,
            record.op,
            record.key,
            record.uuid,
            record.idempotency,
            record.details.options,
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

    async fn exchange(
        &mut self,
        node: HostId,
        question: &mut Question,
        api_key: &str,
    ) -> Option<Answer> {
        let upgraded_by = self.clients.recorder.with(|history| history.upgraded_by);
        question.is_early |= self.clients.now() < upgraded_by;
        let request = question.request(api_key, &self.clients.numbering);
        let response = self.send(node, request).await?;
        let parts = Parts::of(&response);
        let body = response.into_body().collect().await.ok()?.to_bytes();
        let body = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let (reply, malformed) = question.read(parts.status, parts.retry_after_s, &body);
        Some(Answer {
            no_reply: (reply == Reply::Unknown).then_some(NoReply::OutcomeUnknown),
            holder: matches!(reply, Reply::Held(_)).then(|| HolderView::of(&body)),
            reply,
            log_index: parts.log_index,
            malformed,
        })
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
        let request = Request::builder()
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
