//! A client of the cluster. It records every request with its outcome.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::numbering::{Numbering, numbered};
use evermind_checker::history::{Details, NoReply, Op, Record, Reply};
use evermind_harness::history::reply;
use evermind_harness::http::{Connection, Request};
use serde_json::json;

use crate::cluster::Cluster;
use crate::load::Load;

/// Like the SDK, the client retries network errors, 429, 503 and 504 for at most this long.
const GIVES_UP_AFTER: Duration = Duration::from_secs(30);
/// Pause between two tries. Short, because a closed connection shows at once that a node is gone.
const PAUSE: Duration = Duration::from_millis(20);
/// Time for an answer in addition to the waiting window; then the client tries another node.
/// Shorter than the server's 10 s, so that the checker sees more unknown outcomes.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(4);

/// An operation, which a retry repeats unchanged.
#[derive(Debug, Clone)]
pub(crate) struct Operation {
    pub(crate) key: String,
    pub(crate) uuid: String,
    pub(crate) op: Op,
    pub(crate) idempotency: Option<String>,
}

impl Operation {
    fn request(&self, api_key: &str, numbering: &Numbering) -> Request {
        let (key, uuid) = (&self.key, &self.uuid);
        let request = match self.op {
            Op::Acquire {
                lease_ms,
                retry_attempts,
                retry_delay_ms,
                fifo,
                ..
            } => Request::json(
                "/lock/acquire",
                &json!({
                    "key": key, "uuid": uuid, "lease": lease_ms, "retryAttempts": retry_attempts,
                    "retryDelay": retry_delay_ms, "fifo": fifo,
                }),
            ),
            Op::Extend { extend_by_ms } => Request::json(
                "/lock/extend",
                &json!({"key": key, "uuid": uuid, "extendBy": extend_by_ms}),
            ),
            Op::Release => Request::json("/lock/release", &json!({"key": key, "uuid": uuid})),
            Op::Read => Request::get(format!("/v1/locks/{key}")),
            Op::List => Request::get(format!("/v1/locks?prefix={key}")),
            Op::Session(_) => unreachable!("the load has no sessions"),
        };
        let request = request.bearer(api_key);
        let Some(name) = &self.idempotency else {
            return request;
        };
        match numbered(name) {
            Some((client, sequence)) => request
                .with("Evermind-Client", client)
                .with("Evermind-Operation", numbering.header(client, sequence)),
            None => request.with("Idempotency-Key", name),
        }
    }

    fn answer_within(&self) -> Duration {
        match self.op {
            Op::Acquire {
                retry_attempts,
                retry_delay_ms,
                ..
            } => ANSWER_TIMEOUT + Duration::from_millis(u64::from(retry_attempts) * retry_delay_ms),
            _ => ANSWER_TIMEOUT,
        }
    }
}

impl Operation {
    /// Acquires `key` for `lease_ms` under `uuid`, and waits for up to `window_ms`.
    pub(crate) fn acquire(key: &str, uuid: &str, lease_ms: u64, window_ms: u64) -> Self {
        let op = Op::Acquire {
            lease_ms,
            retry_attempts: u32::try_from(window_ms / 100).expect("a window of minutes"),
            retry_delay_ms: 100,
            retry_jitter_ms: 0,
            fifo: true,
        };
        Self::of(key, uuid, op)
    }

    /// Any operation, without an `Idempotency-Key`.
    pub(crate) fn of(key: &str, uuid: &str, op: Op) -> Self {
        Self {
            key: key.to_owned(),
            uuid: uuid.to_owned(),
            op,
            idempotency: None,
        }
    }
}

/// A client with one keep-alive connection, to one node at a time.
#[derive(Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) load: &'a Load,
    pub(crate) number: u64,
    addresses: Vec<SocketAddr>,
    api_key: String,
    at: usize,
    /// The connection, and the time at which it was opened.
    connection: Option<(Connection, Instant)>,
}

impl<'a> Caller<'a> {
    pub(crate) fn new(cluster: &Cluster, load: &'a Load, number: u64, node: u64) -> Self {
        Self {
            load,
            number,
            addresses: cluster.addresses(),
            api_key: cluster.api_key.clone(),
            at: usize::try_from(node - 1).expect("nodes are 1, 2 and 3"),
            connection: None,
        }
    }

    pub(crate) fn at(address: SocketAddr, api_key: String, load: &'a Load, number: u64) -> Self {
        Self {
            load,
            number,
            addresses: vec![address],
            api_key,
            at: 0,
            connection: None,
        }
    }

    /// Retries as the contract requires until there is a definite answer. Returns `None` if there
    /// is none in time, or if the load ended.
    pub(crate) fn call_until_answered(&mut self, operation: &Operation) -> Option<Reply> {
        let give_up = Instant::now() + GIVES_UP_AFTER;
        loop {
            let reply = self.call_once(operation);
            let again = match &reply {
                Reply::Unknown => true,
                Reply::Refused { status, .. } => matches!(status, 429 | 503),
                _ => false,
            };
            if !again {
                return Some(reply);
            }
            if self.load.is_over() {
                return None;
            }
            if Instant::now() >= give_up {
                let message = format!("{operation:?}: {reply:?} for {GIVES_UP_AFTER:?}");
                self.load.record_failure(message);
                return None;
            }
            self.load.count_retry();
            self.next_node();
            thread::sleep(PAUSE);
        }
    }

    pub(crate) fn call_once(&mut self, operation: &Operation) -> Reply {
        self.send(operation, operation.answer_within(), false)
    }

    /// Sends the operation and returns its answer, but records it as lost, as if a proxy failed.
    pub(crate) fn discard_answer(&mut self, operation: &Operation) -> Reply {
        self.send(operation, operation.answer_within(), true)
    }

    /// Sends the operation, and disconnects if there is no answer within `after`.
    pub(crate) fn disconnect_after(&mut self, operation: &Operation, after: Duration) -> Reply {
        self.send(operation, after, false)
    }

    fn send(&mut self, operation: &Operation, within: Duration, lose: bool) -> Reply {
        let Some((mut connection, opened)) = self.connected() else {
            // Nothing was sent, so there is nothing to record.
            return Reply::Unknown;
        };
        let request = operation.request(&self.api_key, &self.load.numbering);
        let invoked = Instant::now();
        let answer = connection.call(&request, within);
        // After the last byte of the answer.
        let returned = Instant::now();
        let (reply, log_index) = match &answer {
            Ok(answer) => (reply(&operation.op, answer), answer.log_index()),
            Err(_) => (Reply::Unknown, None),
        };
        let recorded = if lose {
            (Reply::Unknown, None)
        } else {
            (reply.clone(), log_index)
        };
        let unanswered = match &answer {
            _ if lose => Some(NoReply::Disconnected),
            Ok(_) => (reply == Reply::Unknown).then_some(NoReply::OutcomeUnknown),
            Err(error) if is_timeout(error) => Some(NoReply::Disconnected),
            Err(_) => Some(NoReply::ConnectionClosed),
        };
        self.load.recorder.record(Record {
            client: self.number,
            node: self.node(),
            key: operation.key.clone(),
            uuid: operation.uuid.clone(),
            idempotency: operation.idempotency.clone(),
            op: operation.op.clone(),
            invoked: self.load.timeline.at(invoked),
            returned: self.load.timeline.at(returned),
            reply: recorded.0,
            log_index: recorded.1,
            details: Details {
                no_reply: unanswered,
                connected: self.load.timeline.at(opened),
                ..Details::default()
            },
        });
        let closing = answer.as_ref().map_or(true, |answer| {
            let header = answer.header("connection");
            header.is_some_and(|value| value.eq_ignore_ascii_case("close"))
        });
        if !closing && !lose {
            self.connection = Some((connection, opened));
        }
        if reply != Reply::Unknown {
            self.load.count_answer();
        }
        // Other replies may be sent before the cluster has registered the client.
        if matches!(
            reply,
            Reply::Granted { .. } | Reply::Extended { .. } | Reply::Released
        ) && let Some((client, _)) = operation.idempotency.as_deref().and_then(numbered)
        {
            self.load.numbering.know(client);
        }
        reply
    }

    fn connected(&mut self) -> Option<(Connection, Instant)> {
        self.connection.take().or_else(|| {
            let opened = Instant::now();
            let connection = Connection::open(self.addresses[self.at]).ok()?;
            Some((connection, opened))
        })
    }

    pub(crate) fn node(&self) -> u64 {
        self.at as u64 + 1
    }

    pub(crate) fn next_node(&mut self) {
        self.connection = None;
        self.at = (self.at + 1) % self.addresses.len();
    }
}

fn is_timeout(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        std::io::ErrorKind::TimedOut | std::io::ErrorKind::WouldBlock
    )
}
