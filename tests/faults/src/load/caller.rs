//! A client of the cluster. It records every request with its outcome.

mod batch;

use std::io;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::acceptance::Acceptance;
use evermind_checker::history::numbering::numbered;
use evermind_checker::history::{Details, HolderView, NoReply, Op, Record, Reply};
use evermind_harness::http::{Answer, Connection, Request, is_timeout};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::load::Load;
use crate::load::operation::{Awaits, Operation};

/// Like the SDK, the client retries network errors, 429, 503 and 504 for at most this long.
const GIVES_UP_AFTER: Duration = Duration::from_secs(30);
/// Pause between two tries. Short, because a closed connection shows at once that a node is gone.
const PAUSE: Duration = Duration::from_millis(20);
/// The id of the API key that the bootstrap adds.
const API_KEY_ID: &str = "key_1";

/// A request that was sent, with its response.
struct Exchange {
    connected: Instant,
    invoked: Instant,
    returned: Instant,
    answer: io::Result<Answer>,
    acceptance: Option<Acceptance>,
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
            at: usize::try_from(node - 1).expect("a small id"),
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
        self.insist(operation).map(|record| record.reply)
    }

    /// Does the same, and returns the record of the last request.
    pub(crate) fn insist(&mut self, operation: &Operation) -> Option<Record> {
        let give_up = Instant::now() + GIVES_UP_AFTER;
        loop {
            let reply = match self.send(operation, operation.response_timeout(), false) {
                Some(record) if is_last(operation, &record) => return Some(record),
                other => reply_of(other),
            };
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
        reply_of(self.send(operation, operation.response_timeout(), false))
    }

    /// Sends the operation and returns its answer, but records it as lost, as if a proxy failed.
    pub(crate) fn discard_answer(&mut self, operation: &Operation) -> Reply {
        reply_of(self.send(operation, operation.response_timeout(), true))
    }

    /// Sends the operation, and disconnects if there is no answer within `after`.
    pub(crate) fn disconnect_after(&mut self, operation: &Operation, after: Duration) -> Reply {
        reply_of(self.send(operation, after, false))
    }

    /// Returns `None` if nothing was sent, so that there is nothing to record.
    fn send(&mut self, operation: &Operation, within: Duration, lose: bool) -> Option<Record> {
        let request = operation.request(&self.load.numbering);
        let exchange = self.exchange(request, operation.awaits, within)?;
        let record = self.record_of(operation, &exchange);
        let mut recorded = record.clone();
        if lose {
            (recorded.reply, recorded.log_index) = (Reply::Unknown, None);
            recorded.details.no_reply = Some(NoReply::Disconnected);
            self.connection = None;
        }
        self.load.recorder.record(recorded);
        self.note_answer(&record);
        Some(record)
    }

    fn exchange(&mut self, request: Request, awaits: Awaits, within: Duration) -> Option<Exchange> {
        let (mut connection, connected) = self.connected()?;
        let mut request = request.bearer(&self.api_key);
        if awaits != Awaits::Outcome {
            request = request.with("Prefer", "respond-async");
        }
        let invoked = Instant::now();
        let mut acceptance = None;
        let answer = connection.send(&request.bytes()).and_then(|()| {
            let head = connection.receive_head(invoked + within)?;
            let seen = self.load.timeline.at(head.returned);
            acceptance = Acceptance::of(head.status, |name| head.header(name), seen);
            if acceptance.is_some() && awaits == Awaits::Acceptance {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let mut answer = connection.receive_rest(head, invoked + within)?;
            if acceptance.is_some() {
                answer.status = Acceptance::status_of(&answer.json());
            }
            Ok(answer)
        });
        // After the last byte of the answer.
        let returned = Instant::now();
        let closing = answer.as_ref().map_or(true, |answer| {
            let header = answer.header("connection");
            header.is_some_and(|value| value.eq_ignore_ascii_case("close"))
        });
        if !closing {
            self.connection = Some((connection, connected));
        }
        Some(Exchange {
            connected,
            invoked,
            returned,
            answer,
            acceptance,
        })
    }

    fn record_of(&self, operation: &Operation, exchange: &Exchange) -> Record {
        let timeline = self.load.timeline;
        let mut record = Record {
            client: self.number,
            node: self.node(),
            key: operation.key.clone(),
            uuid: operation.uuid.clone(),
            idempotency: operation.idempotency.clone(),
            op: operation.op.clone(),
            invoked: timeline.at(exchange.invoked),
            returned: timeline.at(exchange.returned),
            reply: Reply::Unknown,
            log_index: None,
            details: Details {
                connected: timeline.at(exchange.connected),
                options: operation.options.clone(),
                api_key: Some(API_KEY_ID.to_owned()),
                acceptance: exchange.acceptance,
                ..Details::default()
            },
        };
        match &exchange.answer {
            Ok(answer) => {
                let retry_after = answer.header("retry-after");
                let retry_after_s = retry_after.and_then(|value| value.parse().ok());
                read(&mut record, answer.status, retry_after_s, &answer.json());
                record.log_index = answer.log_index();
            }
            Err(error) if is_timeout(error) => {
                record.details.no_reply = Some(NoReply::Disconnected);
            }
            Err(_) => record.details.no_reply = Some(NoReply::ConnectionClosed),
        }
        record
    }

    fn note_answer(&self, record: &Record) {
        if record.reply != Reply::Unknown {
            self.load.count_answer();
        }
        // Other replies may be sent before the cluster has registered the client.
        if matches!(
            record.reply,
            Reply::Granted { .. } | Reply::Extended { .. } | Reply::Released
        ) && let Some((client, _)) = record.idempotency.as_deref().and_then(numbered)
        {
            self.load.numbering.know(client);
        }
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

/// Fills in the outcome from a response, with the member of a pool or the id of a new session.
fn read(record: &mut Record, status: u16, retry_after_s: Option<u64>, body: &Value) {
    record.reply = Reply::of(&record.op, status, retry_after_s, body);
    record.details.no_reply = (record.reply == Reply::Unknown).then_some(NoReply::OutcomeUnknown);
    record.details.fence_from = body["fenceFrom"].as_u64();
    record.details.closed_for_ms = body["closedFor"].as_u64();
    record.details.freeze = body.get("freeze").cloned();
    if let (Reply::Granted { .. }, Some(member)) = (&record.reply, body["config"]["key"].as_str())
        && !record.details.options.any_of.is_empty()
    {
        member.clone_into(&mut record.key);
    }
    record.details.holder = matches!(record.reply, Reply::Held(_)).then(|| HolderView::of(body));
    if let (Op::Session(_), "", Some(id)) = (&record.op, &*record.uuid, body["id"].as_str()) {
        id.clone_into(&mut record.uuid);
    }
}

fn reply_of(record: Option<Record>) -> Reply {
    record.map_or(Reply::Unknown, |record| record.reply)
}

/// Returns `false` if the record calls for a retry.
fn is_last(operation: &Operation, record: &Record) -> bool {
    match &record.reply {
        Reply::Unknown => {
            operation.awaits == Awaits::Acceptance && record.details.acceptance.is_some()
        }
        Reply::Refused { status, .. } => !matches!(status, 429 | 503),
        _ => true,
    }
}
