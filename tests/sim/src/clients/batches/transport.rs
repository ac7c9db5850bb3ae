//! Sends one batch, and gives each operation its part of the response.

use std::time::Duration;

use evermind_api::Limits;
use evermind_checker::history::{NoReply, Op, Reply};
use http::{HeaderValue, Method};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::clients::exchange::{Answer, Exchange, Parts, Sent, json_request};
use crate::clients::request::ClientRequest;
use crate::net::{CLIENTS, HostId};
use crate::node::HTTP_PORT;

const PATH: &str = "/v1/batch";

/// An operation in an open batch.
pub(super) struct Member {
    operation: Value,
    /// True if the batch must have `Prefer: respond-async`, whatever its other operations are.
    prefers_async: bool,
    /// The client's timeout. The shortest one closes the connection of the whole batch.
    within: Duration,
    result: oneshot::Sender<MemberResult>,
}

impl Member {
    pub(super) fn new(
        operation: Value,
        prefers_async: bool,
        within: Duration,
    ) -> (Self, oneshot::Receiver<MemberResult>) {
        let (result, receiver) = oneshot::channel();
        let member = Self {
            operation,
            prefers_async,
            within,
            result,
        };
        (member, receiver)
    }
}

/// One operation's part of the response to a batch.
#[derive(Clone)]
enum Part {
    /// The operation's element of the array.
    Element(Value),
    /// The problem with which the whole batch failed.
    Failed(Parts, Value),
    Missing(NoReply),
}

/// The result of one operation in a batch.
pub(super) struct MemberResult {
    pub(super) sent: Sent,
    /// The number of well-formed operations in the batch.
    pub(super) members: usize,
    part: Part,
    /// Description of how the rest of the response violates the contract, if it does.
    flaw: Option<String>,
}

impl MemberResult {
    pub(super) fn read(&self, request: &mut ClientRequest) -> Answer {
        let mut answer = match &self.part {
            Part::Element(element) if element["status"] == 202 => {
                let is_valid = matches!(request.op, Op::Acquire { .. })
                    && element["body"] == json!({"queued": true});
                Answer {
                    log_index: element["logIndex"].as_u64(),
                    malformed: (!is_valid).then(|| format!("the result is {element}")),
                    ..Answer::none(NoReply::Queued)
                }
            }
            Part::Element(element) => {
                let status = element["status"].as_u64().unwrap_or_default();
                let parts = Parts {
                    status: u16::try_from(status).unwrap_or_default(),
                    retry_after_s: element["retryAfter"].as_u64(),
                    is_accepted: false,
                    log_index: element["logIndex"].as_u64(),
                };
                Answer::read(request, parts, &element["body"])
            }
            // The problem has none of the fields that describe an operation.
            Part::Failed(parts, body) => {
                match Reply::of(&request.op, parts.status, parts.retry_after_s, body) {
                    Reply::Unknown => Answer::none(NoReply::OutcomeUnknown),
                    reply => Answer {
                        reply,
                        no_reply: None,
                        ..Answer::none(NoReply::OutcomeUnknown)
                    },
                }
            }
            Part::Missing(why) => Answer::none(*why),
        };
        answer.malformed = answer.malformed.or_else(|| self.flaw.clone());
        answer
    }
}

impl Exchange<'_> {
    /// Sends the operations of `members` to `node`, sometimes with a malformed one among them.
    pub(super) async fn send_batch(&mut self, node: HostId, secret: &str, members: Vec<Member>) {
        let (clients, batches) = (self.clients, &*self.clients.batches);
        let mut operations: Vec<Value> = members.iter().map(|m| m.operation.clone()).collect();
        let malformed = batches.draw_malformed(members.len());
        if let Some((at, malformed)) = &malformed {
            operations.insert(*at, malformed.operation.clone());
        }
        let (count, body) = (operations.len(), Value::Array(operations));
        let within = members.iter().map(|member| member.within).min();
        let mut within = within.unwrap_or_default();
        if batches.rng.chance(15) {
            within = Duration::from_millis(batches.rng.between(1, 12));
        }
        let invoked = clients.now();
        let (response, mut sent) = if batches.rng.chance(40) {
            let why = timeout(within, self.half_close(node, secret, &body)).await;
            let sent = Sent {
                silence: None,
                node,
                invoked,
                connected: invoked,
                is_batched: true,
                acceptance: None,
            };
            (Err(why.unwrap_or(NoReply::Disconnected)), sent)
        } else {
            let mut request = json_request(Method::POST, PATH, Some(&body), secret);
            if members.iter().any(|member| member.prefers_async) {
                let preference = HeaderValue::from_static("respond-async");
                request.headers_mut().insert("prefer", preference);
            }
            self.exchange(node, request, within).await
        };
        let mut flaw = None;
        let parts = match response {
            Ok((parts, Value::Array(mut all))) if parts.status == 200 && all.len() == count => {
                if let Some((at, malformed)) = malformed {
                    flaw = malformed.check(all.remove(at));
                    batches.count("malformed operation");
                }
                all.into_iter().map(Part::Element).collect()
            }
            Ok((parts, body)) if parts.status == 200 => {
                flaw = Some(format!("the response to {count} operations is {body}"));
                vec![Part::Missing(NoReply::OutcomeUnknown); count]
            }
            Ok((parts, body)) => {
                // The server may close a connection whose request it has not read.
                self.hang_up();
                batches.count("failed as a whole");
                vec![Part::Failed(parts, body); count]
            }
            Err(why) => {
                batches.count(&format!("without a response: {why:?}"));
                vec![Part::Missing(why); count]
            }
        };
        sent.is_batched = true;
        let member_count = members.len();
        for (member, part) in members.into_iter().zip(parts) {
            let _ = member.result.send(MemberResult {
                sent,
                members: member_count,
                part,
                flaw: flaw.take(),
            });
        }
    }

    /// Sends a batch on a new connection, and disconnects around the time of its decisions. Only the
    /// sending half is closed, so that the client sees whether the node wrote a response.
    async fn half_close(&self, node: HostId, secret: &str, body: &Value) -> NoReply {
        let Ok(mut stream) = self.clients.net.connect(CLIENTS, node, HTTP_PORT).await else {
            return NoReply::ConnectionClosed;
        };
        let body = body.to_string();
        let head = format!(
            "POST {PATH} HTTP/1.1\r\nhost: evermind\r\nauthorization: Bearer {secret}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        // A node cancels only a request that is older than its grace period.
        let grace = Limits::default().half_close_grace;
        let rng = &self.clients.batches.rng;
        let pause = rng.pick(&[Duration::ZERO, grace, grace]);
        let open_ms = rng.between(0, 10);
        let read = async {
            stream.write_all(head.as_bytes()).await?;
            sleep(pause).await;
            stream.write_all(body.as_bytes()).await?;
            sleep(Duration::from_millis(open_ms)).await;
            stream.shutdown().await?;
            stream.read(&mut [0]).await
        };
        match read.await {
            Ok(0) => NoReply::Unwritten,
            _ => NoReply::Disconnected,
        }
    }
}
