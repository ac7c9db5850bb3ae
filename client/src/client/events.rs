//! Watches locks.

use std::collections::HashSet;
use std::time::Duration;

use bytes::BytesMut;
use evermind_protocol::{Code, EventType, LockEvent};
use http_body_util::BodyExt as _;

use super::{Client, encode, refused};
use crate::attempt::{Attempt, FailedAttempt, classify};
use crate::backoff::Backoff;
use crate::clock::Moment;
use crate::error::{Error, Problem};
use crate::reserved_names;
use crate::transport::{Call, Download};

/// The read timeout of an event stream: two missed `progress` events, which come every 15 s.
const SILENCE_MAX: Duration = Duration::from_secs(32);

/// The maximum length of one event in a stream. Actual events are shorter than 8 KiB.
const LINE_BYTES_MAX: usize = 64 << 10;

const LAGGED: &[u8] = br#"{"type":"lagged"}"#;

/// The locks and event types to watch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watch {
    /// Watch only the lock with this key.
    pub key: Option<String>,
    /// Watch only the locks whose keys start with this prefix. Ignored if `key` is set.
    pub prefix: String,
    /// The event types to receive. If empty, all types except `extended` and `session_ended`.
    pub types: Vec<EventType>,
    /// If true, the stream starts with a `held` event for each lock that is currently held.
    pub snapshot: bool,
    /// If true, watch the locks of all identities. Requires [`Client::admin`], and cannot be
    /// combined with `snapshot`.
    pub is_operator: bool,
}

/// An event from [`LockEvents::next`].
#[derive(Debug, Clone)]
pub struct ReceivedEvent {
    /// The parsed event.
    pub value: LockEvent,
    /// The event as the server sent it.
    pub body: String,
}

/// An ordered stream of lock events.
///
/// If its node fails, the stream resumes on another node after the last event received.
pub struct LockEvents<'a> {
    client: &'a Client,
    watch: Watch,
    cursor: Option<String>,
    download: Option<Download>,
    unread: BytesMut,
    /// True while the initial list of held locks has been only partly returned to the caller.
    is_within_snapshot: bool,
}

impl Client {
    /// Creates an event stream. It connects on the first call to [`LockEvents::next`].
    pub fn watch(&self, watch: Watch) -> LockEvents<'_> {
        LockEvents {
            client: self,
            watch,
            cursor: None,
            download: None,
            unread: BytesMut::new(),
            is_within_snapshot: false,
        }
    }
}

impl LockEvents<'_> {
    /// Waits for the next event. Cancel-safe.
    ///
    /// A `lagged` event means that events were missed. The stream then restarts: with the held
    /// locks if [`Watch::snapshot`] is set, otherwise with the next change. After each start, one
    /// `progress` event marks the end of any snapshot and the beginning of live events.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if the API key is invalid or lacks access to these locks. The last node's
    /// error if no node responds for 30 s.
    pub async fn next(&mut self) -> Result<ReceivedEvent, Error> {
        loop {
            while let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line = self.unread.split_to(end + 1);
                let event = self.read(&line)?;
                let had_cursor = self.cursor.is_some();
                if event.value.cursor.is_some() {
                    self.cursor.clone_from(&event.value.cursor);
                }
                let was_within_snapshot = self.is_within_snapshot;
                self.is_within_snapshot = event.value.kind == EventType::Held;
                match event.value.kind {
                    EventType::Progress if had_cursor => {}
                    // The node closes the stream. Reconnect: the next node either has the missed
                    // events or returns the error.
                    EventType::Lagged | EventType::Error => {
                        self.download = None;
                        if was_within_snapshot {
                            return self.read(LAGGED);
                        }
                    }
                    _ => return Ok(event),
                }
            }
            if self.unread.len() > LINE_BYTES_MAX {
                let error =
                    self.unexpected(format!("an event has more than {LINE_BYTES_MAX} bytes"));
                self.download = None;
                self.unread.clear();
                return Err(error);
            }
            let Some(download) = &mut self.download else {
                if let Some(lagged) = self.connect().await? {
                    return Ok(lagged);
                }
                continue;
            };
            let frame = tokio::time::timeout(SILENCE_MAX, download.body.frame()).await;
            let Ok(Some(Ok(frame))) = frame else {
                // The node stops, or the connection broke.
                self.download = None;
                self.unread.clear();
                if std::mem::take(&mut self.is_within_snapshot) {
                    // Report a gap: a lock already returned as held may since have been released.
                    return self.read(LAGGED);
                }
                continue;
            };
            if let Ok(bytes) = frame.into_data() {
                self.unread.extend_from_slice(&bytes);
            }
        }
    }

    fn read(&self, line: &[u8]) -> Result<ReceivedEvent, Error> {
        reserved_names::check(line).map_err(|why| self.unexpected(why))?;
        let event = serde_json::from_slice(line).map(|value| ReceivedEvent {
            value,
            body: String::from_utf8_lossy(line).trim_end().to_owned(),
        });
        event.map_err(|error| self.unexpected(error.to_string()))
    }

    fn unexpected(&self, why: String) -> Error {
        Error::UnexpectedResponse {
            endpoint: (self.download.as_ref())
                .map_or_else(String::new, |download| download.endpoint.to_string()),
            status: 200,
            why,
        }
    }

    /// Connects to a node. Returns a `lagged` event if the stream cannot resume, because no node
    /// still has the events that follow the last event received.
    async fn connect(&mut self) -> Result<Option<ReceivedEvent>, Error> {
        let nodes = &self.client.nodes;
        let since = Moment::now();
        let mut backoff = Backoff::default();
        let mut tried = HashSet::new();
        let mut is_gone = false;
        loop {
            let sent = Moment::now();
            let index = nodes.route.next(|_| true).ok_or(Error::NoEndpoint)?;
            let endpoint = &nodes.endpoints()[index];
            let call = Call::get(self.path());
            let timeout = nodes.response_timeout;
            let begun = nodes.transport.download(endpoint, &call, timeout).await?;
            let reply = match begun {
                Ok(Ok(download)) => {
                    nodes.prefer(index, sent);
                    self.download = Some(download);
                    return Ok(None);
                }
                Ok(Err(reply)) => Ok(reply),
                Err(error) => Err(error),
            };
            nodes.route.avoid(index);
            tried.insert(index);
            let failure = match classify(reply, endpoint) {
                Attempt::Answered(reply) => {
                    let problem = Problem::parse(reply.status, reply.retry_after, &reply.body);
                    if problem.code != Code::CursorGone {
                        return Err(refused(&reply));
                    }
                    is_gone = true;
                    None
                }
                Attempt::Forgotten(problem) => return Err(Error::Refused(Box::new(problem))),
                Attempt::Fatal(error) => return Err(error),
                Attempt::Failed(failure) => Some(failure),
            };
            if is_gone && tried.len() == nodes.endpoints().len() {
                self.cursor = None;
                return self.read(LAGGED).map(Some);
            }
            let Some(FailedAttempt {
                error, retry_after, ..
            }) = failure
            else {
                continue;
            };
            nodes.set_last_error(Some(&error));
            let random = getrandom::u64().unwrap_or_default();
            let delay = backoff.next_delay(since, Moment::now(), retry_after, random);
            let Some(delay) = delay else {
                return Err(error);
            };
            tokio::time::sleep(delay).await;
        }
    }

    fn path(&self) -> String {
        let Watch {
            key,
            prefix,
            types,
            snapshot,
            is_operator,
        } = &self.watch;
        let path = if *is_operator {
            "/admin/events"
        } else {
            "/v1/events"
        };
        let mut path = match key {
            Some(key) => format!("{path}?key={}", encode(key)),
            None => format!("{path}?prefix={}", encode(prefix)),
        };
        if !types.is_empty() {
            let types: Vec<_> = types.iter().map(EventType::as_str).collect();
            path.push_str("&types=");
            path.extend(encode(&types.join(",")));
        }
        if let Some(cursor) = &self.cursor {
            path.push_str("&after=");
            path.extend(encode(cursor));
        } else if *snapshot {
            path.push_str("&snapshot=true");
        }
        path
    }
}
