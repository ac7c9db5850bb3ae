//! Encodes the events and the initial snapshot of a stream.

use evermind_admission::Permit;
use evermind_lock::names::Key;
use evermind_lock::view::{GrantView, LockView};
use http::header::ACCEPT;
use http::{HeaderMap, HeaderValue};

use crate::contract::encode::json_bytes;
use crate::contract::events::{self, EventReply};

/// The number of lock holders in a stream's initial snapshot that are encoded without yielding.
const HOLDERS_PER_STEP: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// One JSON object on each line.
    Lines,
    /// Server-sent events, for browsers: HTML standard, section 9.2.
    ServerSent,
}

impl Format {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let mut accepted = headers.get_all(ACCEPT).iter();
        let is_server_sent = accepted.any(|value| {
            let text = value.to_str().unwrap_or_default();
            text.to_ascii_lowercase().contains("text/event-stream")
        });
        if is_server_sent {
            Self::ServerSent
        } else {
            Self::Lines
        }
    }

    pub(super) fn media_type(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Self::Lines => "application/x-ndjson",
            Self::ServerSent => "text/event-stream",
        })
    }

    pub(super) fn write(self, event: &EventReply<'_>, to: &mut Vec<u8>) {
        self.write_json(event.cursor.as_deref(), &json_bytes(event), to);
    }

    pub(super) fn write_json(self, cursor: Option<&str>, json: &[u8], to: &mut Vec<u8>) {
        if self == Self::ServerSent {
            if let Some(cursor) = cursor {
                for part in ["id: ", cursor, "\n"] {
                    to.extend_from_slice(part.as_bytes());
                }
            }
            to.extend_from_slice(b"data: ");
        }
        to.extend_from_slice(json);
        to.extend_from_slice(if self == Self::ServerSent {
            b"\n\n"
        } else {
            b"\n"
        });
    }
}

pub(super) struct Snapshot {
    holders: Box<dyn Iterator<Item = (Key, GrantView)> + Send + Sync>,
    _permit: Option<Permit>,
}

impl Snapshot {
    pub(super) fn new(locks: Vec<LockView>, permit: Option<Permit>) -> Self {
        // In a lock delay and after a forced release, an event has already reported the grant's end.
        let held = locks.into_iter().filter(|lock| lock.holders > 0);
        let holders = held.flat_map(|LockView { key, grants, .. }| {
            let grants = grants.into_iter().filter(|grant| !grant.is_forced);
            grants.map(move |grant| (key.clone(), grant))
        });
        Self {
            holders: Box::new(holders),
            _permit: permit,
        }
    }

    /// Encodes the next batch of lock holders as `held` events. Returns no bytes once all are
    /// encoded.
    pub(super) fn next_part(&mut self, format: Format) -> Vec<u8> {
        let mut text = Vec::new();
        for (key, grant) in self.holders.by_ref().take(HOLDERS_PER_STEP) {
            format.write(&events::held(&key, &grant), &mut text);
        }
        text
    }
}
