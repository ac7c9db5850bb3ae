//! Events of locks, as clients read them.

use std::time::Duration;

use data_encoding::HEXLOWER;
use evermind_lock::command::Description;
use evermind_lock::lock_event::{LockChange, LockEvent, WaitEnd};
use evermind_lock::names::Key;
use evermind_lock::outcome::HeldReason;
use evermind_lock::view::GrantView;
use evermind_raft::node::EventPosition;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa::openapi::schema::Object;

use super::description::{metadata, owner};
use super::fields::echo;
use super::problem::Problem;
use super::query::{KEY, Parameters, parameters};
use super::schema::one_of;
use super::share::ShareReply;

/// The longest that a request waits for events.
pub(crate) const WAIT_MAX: Duration = Duration::from_mins(1);

/// The value of `type`.
pub(crate) const TYPES: [&str; 12] = [
    "held",
    "granted",
    "released",
    "expired",
    "force_released",
    "queued",
    "wait_ended",
    "extended",
    "session_ended",
    "progress",
    "lagged",
    "error",
];

/// Sent only to clients that name them in `types`.
pub(crate) const OPTIONAL_TYPES: [&str; 2] = ["extended", "session_ended"];

/// A change of a lock, or a mark in a stream of them.
#[derive(Default, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = LockEvent)]
pub(crate) struct EventReply<'a> {
    #[serde(rename = "type")]
    #[schema(schema_with = event_type)]
    pub(crate) kind: &'static str,
    /// The parameter `after` with which a client goes on behind this event, at any node. Absent from `held`, `lagged` and `error`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    pub(crate) cursor: Option<String>,
    /// The identity whose lock it is. Only for the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    identity: Option<&'a str>,
    /// The name of the lock. Absent from `session_ended`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    key: Option<&'a str>,
    /// That of the grant which began, was extended or ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    fencing_token: Option<u64>,
    /// That of the waiter: with `queued` and `wait_ended`, and with `granted` if it waited.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    ticket: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = reason_schema, required = false)]
    reason: Option<&'static str>,
    /// Of `held`: the rest of the lease, in ms.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    expires_in: Option<u64>,
    /// Of the event that ends a grant: the time since `granted`, in ms. Absent if this node does not remember that event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    held_ms: Option<u64>,
    /// Who holds the lock, held it, or waits. Absent if the client did not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false)]
    owner: Option<&'a str>,
    /// What else the client shows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = std::collections::HashMap<String, serde_json::Value>, required = false)]
    metadata: Option<&'a RawValue>,
    /// What the client asked for, if that is not an exclusive lock.
    #[serde(flatten)]
    share: ShareReply,
    /// When it happened, in ms of cluster time: only differences have a meaning.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    cluster_ms: Option<u64>,
    /// Of `error`: 401 or 403, as a new request would get.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = u64, required = false)]
    status: Option<u16>,
}

impl<'a> EventReply<'a> {
    pub(crate) fn new(
        event: &'a LockEvent,
        cursor: String,
        held_ms: Option<u64>,
        is_for_operator: bool,
    ) -> Self {
        let described = event.description();
        let resource = &event.resource;
        let mut reply = Self {
            kind: kind(event.change),
            cursor: Some(cursor),
            identity: is_for_operator.then(|| resource.identity.as_str()),
            key: Some(resource.key.as_str()),
            owner: described.and_then(owner),
            metadata: described.and_then(metadata),
            cluster_ms: Some(event.at_ms),
            held_ms,
            share: event.share().into(),
            ..Self::default()
        };
        (reply.fencing_token, reply.ticket) = match event.change {
            LockChange::Granted(token, ticket) => (Some(token), ticket),
            LockChange::Released(token)
            | LockChange::Expired(token)
            | LockChange::ForceReleased(token)
            | LockChange::Extended(token) => (Some(token), None),
            LockChange::Queued(ticket) => (None, Some(ticket)),
            LockChange::WaitEnded(ticket, why) => {
                reply.reason = Some(wait_end(why));
                (None, Some(ticket))
            }
            LockChange::SessionEnded { is_closed } => {
                reply.key = None;
                reply.reason = Some(SESSION_ENDS[usize::from(is_closed)]);
                (None, None)
            }
            LockChange::Used(_) => (None, None),
        };
        reply
    }

    pub(crate) fn held(key: &'a Key, grant: &'a GrantView) -> Self {
        let described: &Description = &grant.description;
        Self {
            kind: "held",
            key: Some(key.as_str()),
            fencing_token: Some(grant.fencing_token),
            expires_in: Some(grant.expires_in_ms),
            owner: owner(described),
            metadata: metadata(described),
            share: grant.share.into(),
            ..Self::default()
        }
    }

    pub(crate) fn progress(cursor: String) -> Self {
        Self {
            kind: "progress",
            cursor: Some(cursor),
            ..Self::default()
        }
    }

    pub(crate) fn error(problem: &Problem) -> Self {
        Self {
            kind: "error",
            status: Some(problem.code().row().status.as_u16()),
            ..Self::default()
        }
    }

    pub(crate) fn lagged() -> Self {
        Self {
            kind: "lagged",
            ..Self::default()
        }
    }
}

/// The `type` of the event for a change.
pub(crate) fn kind(change: LockChange) -> &'static str {
    match change {
        LockChange::Granted(..) => "granted",
        LockChange::Released(_) => "released",
        LockChange::Expired(_) => "expired",
        LockChange::ForceReleased(_) => "force_released",
        LockChange::Queued(_) => "queued",
        LockChange::WaitEnded(..) => "wait_ended",
        LockChange::Extended(_) => "extended",
        LockChange::SessionEnded { .. } => "session_ended",
        // The log of events does not keep these.
        LockChange::Used(_) => "used",
    }
}

/// Why a wait ended without the lock.
pub(crate) const WAIT_ENDS: [&str; 7] = [
    "window_passed",
    "released",
    "disconnected",
    "evicted",
    "key_revoked",
    "session_ended",
    "limit_lowered",
];

const SESSION_ENDS: [&str; 2] = ["expired", "closed"];

fn wait_end(why: WaitEnd) -> &'static str {
    WAIT_ENDS[match why {
        WaitEnd::Refused(HeldReason::NoWait | HeldReason::WindowPassed) => 0,
        WaitEnd::Refused(HeldReason::ReleasedWhileWaiting) => 1,
        WaitEnd::Refused(HeldReason::Detached) => 2,
        WaitEnd::Refused(HeldReason::Evicted) => 3,
        WaitEnd::KeyRevoked(_) => 4,
        WaitEnd::SessionEnded => 5,
        WaitEnd::LimitLowered => 6,
    }]
}

fn event_type() -> Object {
    let about = "`held`: a client holds the lock as the stream begins. `granted`, `released`, `expired`, `force_released`: a \
        client got or lost it. `queued`, `wait_ended`: a client began to wait for it, or stopped without it. \
        `extended`, `session_ended`: only if `types` names them. \
        `progress`: everything up to `cursor` was sent. `lagged`: the stream ends, because the client read too slowly or \
        the node has no older events. `error`: the stream ends, because its API key is no longer valid.";
    one_of(about, &TYPES)
}

fn reason_schema() -> Object {
    let about = "Why the wait ended without the lock. Of `session_ended`: `expired` or `closed`.";
    one_of(about, &[&WAIT_ENDS[..], &SESSION_ENDS].concat())
}

/// Events that a client waited for.
#[derive(Serialize, ToSchema)]
#[schema(as = LockEvents)]
pub(crate) struct EventsReply<'a> {
    /// In the order in which they happened. Empty if there were none in time.
    pub(crate) events: Vec<EventReply<'a>>,
    /// The parameter `after` of the next request.
    pub(crate) cursor: String,
}

/// A place in the events of a cluster, as clients keep it: `CLUSTER-INDEX`, or `CLUSTER-INDEX-COUNT` within the events of
/// one log entry. Opaque to them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EventCursor {
    /// The first 32 bits of the cluster's id.
    cluster: String,
    pub(crate) position: EventPosition,
}

impl EventCursor {
    pub(crate) fn new(cluster: &[u8; 16], position: EventPosition) -> Self {
        Self {
            cluster: HEXLOWER.encode(&cluster[..4]),
            position,
        }
    }

    pub(crate) fn is_of(&self, cluster: &[u8; 16]) -> bool {
        self.cluster == HEXLOWER.encode(&cluster[..4])
    }

    pub(crate) fn text(&self) -> String {
        let EventPosition { log_index, count } = self.position;
        let text = format!("{}-{log_index}", self.cluster);
        if self.position == EventPosition::behind(log_index) {
            return text;
        }
        format!("{text}-{count}")
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        let mut parts = text.splitn(3, '-');
        let (cluster, log_index) = (parts.next(), parts.next());
        let count = parts.next().map(str::parse).transpose();
        let log_index = log_index.and_then(|index| index.parse().ok());
        let (Some(cluster), Some(log_index), Ok(count)) = (cluster, log_index, count) else {
            return Err(Problem::invalid("after must be the cursor of an event"));
        };
        Ok(Self {
            cluster: cluster.to_owned(),
            position: EventPosition {
                log_index,
                count: count.unwrap_or(u32::MAX),
            },
        })
    }
}

/// Of `GET /v1/events`.
#[derive(Debug)]
pub(crate) struct EventsQuery {
    pub(crate) prefix: String,
    /// Whether `prefix` is the whole key.
    pub(crate) is_exact: bool,
    /// The requested types, each once. Without the parameter: all but the optional ones.
    types: Vec<&'static str>,
    pub(crate) after: Option<EventCursor>,
    pub(crate) snapshot: bool,
    /// `None`: a stream without an end.
    pub(crate) wait: Option<Duration>,
}

impl EventsQuery {
    pub(crate) const PARAMETERS: [&str; 6] = [KEY, "prefix", "types", "after", "snapshot", "wait"];

    /// Whether the client asked for events of this type. Marks are always sent.
    pub(crate) fn has(&self, kind: &str) -> bool {
        self.types.contains(&kind)
    }
}

impl Parameters for EventsQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [key, prefix, types, after, snapshot, wait] = parameters(query, &Self::PARAMETERS)?;
        if key.is_some() && prefix.is_some() {
            return Err(Problem::invalid(
                "key selects one lock, so prefix is not allowed with it",
            ));
        }
        if let Some(key) = &key {
            Key::new(key).map_err(|error| Problem::invalid_name(KEY, &error))?;
        }
        let types = parse_types(types.as_deref())?;
        let snapshot = match snapshot.as_deref() {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err(Problem::invalid("snapshot must be true or false")),
        };
        let after = after.as_deref().map(EventCursor::parse).transpose()?;
        if snapshot && (after.is_some() || wait.is_some()) {
            return Err(Problem::invalid(
                "snapshot begins a stream with the present locks, so after and wait are not allowed with it",
            ));
        }
        let wait = wait.map(|wait| {
            let wait = wait.parse().ok().map(Duration::from_millis);
            wait.filter(|wait| *wait <= WAIT_MAX)
                .ok_or_else(|| Problem::invalid("wait must be a whole number of ms up to 60000"))
        });
        Ok(Self {
            is_exact: key.is_some(),
            prefix: key.or(prefix).unwrap_or_default(),
            types,
            after,
            snapshot,
            wait: wait.transpose()?,
        })
    }
}

/// Parses the parameter `types`. Every event is compared with the result, so it has no duplicates.
fn parse_types(text: Option<&str>) -> Result<Vec<&'static str>, Problem> {
    let Some(text) = text else {
        let is_default = |kind: &&str| !OPTIONAL_TYPES.contains(kind);
        return Ok(TYPES.into_iter().filter(is_default).collect());
    };
    let mut types = Vec::new();
    for name in text.split(',') {
        let Some(kind) = TYPES.into_iter().find(|kind| *kind == name) else {
            let (name, known) = (echo(name), TYPES.join(", "));
            let detail = format!("unknown type {name:?}; types are {known}");
            return Err(Problem::invalid(detail));
        };
        if !types.contains(&kind) {
            types.push(kind);
        }
    }
    Ok(types)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_type_is_stored_once() {
        let query = format!("types={}granted", "expired,".repeat(4_000));
        let query = EventsQuery::read(Some(&query)).unwrap();
        assert_eq!(query.types, ["expired", "granted"]);
    }

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        let cluster = [0xab; 16];
        for (position, text) in [
            (EventPosition::behind(7), "abababab-7"),
            (
                EventPosition {
                    log_index: 7,
                    count: 2,
                },
                "abababab-7-2",
            ),
        ] {
            let cursor = EventCursor::new(&cluster, position);
            assert_eq!(cursor.text(), text);
            assert_eq!(EventCursor::parse(text).unwrap(), cursor);
            assert!(cursor.is_of(&cluster) && !cursor.is_of(&[1; 16]));
        }
        for wrong in [
            "",
            "abababab",
            "abababab-",
            "abababab-x",
            "abababab-7-",
            "abababab-7-2-1",
        ] {
            assert!(EventCursor::parse(wrong).is_err(), "{wrong}");
        }
    }
}
