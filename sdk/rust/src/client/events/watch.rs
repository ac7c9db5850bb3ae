//! The request for an event stream, and its items.

use evermind_protocol::{EventType, LockEvent};

use crate::client::encode;

/// The locks and event types to watch, and the position at which to start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watch {
    /// Watch only the lock with this key.
    pub key: Option<String>,
    /// Watch only the locks whose keys start with this prefix. Ignored if `key` is set.
    pub prefix: String,
    /// The event types to receive. If empty, all types except `extended` and `session_ended`.
    pub types: Vec<EventType>,
    /// If true, the stream starts with a `held` event for each current holder (at most 4 MiB of
    /// them), and repeats that list after each `lagged` event. No later change is missed.
    pub snapshot: bool,
    /// Resume after the event with this [cursor](LockEvent::cursor). With `snapshot`, the holders
    /// are then listed only after a `lagged` event.
    pub after: Option<String>,
    /// If true, watch the locks of all tenants. Requires
    /// [`Client::admin`](crate::Client::admin), and cannot be combined with `snapshot`.
    pub is_operator: bool,
}

/// An event from [`LockEvents::next`](crate::LockEvents::next).
#[derive(Debug, Clone)]
pub struct ReceivedEvent {
    /// The parsed event.
    pub value: LockEvent,
    /// The event as the server sent it.
    pub body: String,
}

impl Watch {
    pub(super) fn path(&self) -> String {
        let Watch {
            key,
            prefix,
            types,
            snapshot,
            after,
            is_operator,
        } = self;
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
        if let Some(cursor) = after {
            path.push_str("&after=");
            path.extend(encode(cursor));
        } else if *snapshot {
            path.push_str("&snapshot=true");
        }
        path
    }
}
