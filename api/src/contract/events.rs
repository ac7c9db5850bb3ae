//! Converts lock events to their JSON form, and parses the query and cursors of an event stream.

use std::time::Duration;

use data_encoding::HEXLOWER;
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::lock_event::{Forced, FreezeEnd, LockChange, LockEvent, SessionEnd, WaitEnd};
use evermind_lock::names::{Key, OutcomeMessage};
use evermind_lock::outcome::HeldReason;
use evermind_lock::view::GrantView;
use evermind_protocol::{EndReason, EventType, JobOutcome};
use evermind_raft::node::EventPosition;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::decode::echo;
use super::freezes::freeze_info;
use super::lock_replies::{metadata, mode_fields, owner, shown_ms};
use super::problem::Problem;

/// The maximum timeout of a long poll.
pub(crate) const WAIT_MAX: Duration = Duration::from_mins(1);

/// The event types that are sent only to clients that list them in `types`.
pub(crate) const OPTIONAL_TYPES: [EventType; 2] = [EventType::Extended, EventType::SessionEnded];

/// The JSON form of a lock event, with borrowed strings.
pub(crate) type EventReply<'a> = evermind_protocol::LockEvent<&'a str, &'a RawValue>;

pub(crate) fn change(event: &LockEvent, cursor: String, is_for_operator: bool) -> EventReply<'_> {
    let description = event.description();
    let resource = &event.resource;
    let mut reply = EventReply {
        cursor: Some(cursor),
        identity: is_for_operator.then(|| resource.tenant.as_str()),
        key: event.freeze().is_none().then(|| resource.key.as_str()),
        owner: description.and_then(owner),
        metadata: description.and_then(metadata),
        cluster_ms: Some(event.at_ms),
        held_ms: event.held_ms,
        waited_ms: event.waited_ms(),
        forced: event.forced().map(forced),
        freeze: event.freeze().map(freeze_info),
        mode: mode_fields(event.mode()),
        ..EventReply::new(kind(event.change))
    };
    if let Some(outcome) = &event.outcome {
        reply.outcome = Some(if outcome.is_success {
            JobOutcome::Success
        } else {
            JobOutcome::Failure
        });
        reply.outcome_message = outcome.message.as_ref().map(OutcomeMessage::as_str);
    }
    (reply.fencing_token, reply.ticket) = match event.change {
        LockChange::Granted(token, ticket) => (Some(token), ticket),
        LockChange::Released(token)
        | LockChange::Finished(token)
        | LockChange::Expired(token)
        | LockChange::ForceReleased(token)
        | LockChange::DelayEnded(token)
        | LockChange::Downgraded(token)
        | LockChange::Extended(token) => (Some(token), None),
        LockChange::Queued(ticket) => (None, Some(ticket)),
        LockChange::WaitEnded(ticket, why) => {
            reply.reason = Some(wait_end(why));
            (None, Some(ticket))
        }
        LockChange::LimitChanged(limit) => {
            reply.mode.limit = Some(limit);
            (None, None)
        }
        LockChange::SessionEnded(why) => {
            reply.key = None;
            reply.reason = Some(match why {
                SessionEnd::Expired => EndReason::Expired,
                SessionEnd::Closed => EndReason::Closed,
                SessionEnd::ForceClosed => EndReason::ForceClosed,
            });
            (None, None)
        }
        LockChange::Unfrozen(why) => {
            reply.reason = Some(match why {
                FreezeEnd::Removed => EndReason::Removed,
                FreezeEnd::Expired => EndReason::Expired,
            });
            (None, None)
        }
        LockChange::Frozen
        | LockChange::Used(_)
        | LockChange::ReleaseDeferred(_)
        | LockChange::Admitted(_) => (None, None),
    };
    reply
}

pub(crate) fn forced(forced: &Forced) -> evermind_protocol::Forced {
    evermind_protocol::Forced {
        by: forced.by.to_string(),
        reason: forced.reason.as_ref().map(ToString::to_string),
    }
}

/// Builds the event that tells a watcher of a grant that already exists.
pub(crate) fn held<'a>(key: &'a Key, grant: &'a GrantView) -> EventReply<'a> {
    EventReply {
        key: Some(key.as_str()),
        fencing_token: Some(grant.fencing_token),
        expires_in_ms: Some(shown_ms(grant.expires_in_ms)),
        no_expiry: grant.expires_in_ms == NO_EXPIRY,
        owner: owner(&grant.description),
        metadata: metadata(&grant.description),
        mode: mode_fields(grant.mode),
        ..EventReply::new(EventType::Held)
    }
}

pub(crate) fn progress(cursor: String) -> EventReply<'static> {
    EventReply {
        cursor: Some(cursor),
        ..EventReply::new(EventType::Progress)
    }
}

pub(crate) fn error(problem: &Problem) -> EventReply<'static> {
    EventReply {
        status: Some(problem.code().row().status),
        ..EventReply::new(EventType::Error)
    }
}

pub(crate) fn kind(change: LockChange) -> EventType {
    match change {
        LockChange::Granted(..) => EventType::Granted,
        LockChange::Released(_) => EventType::Released,
        LockChange::Finished(_) => EventType::Finished,
        LockChange::Expired(_) => EventType::Expired,
        LockChange::ForceReleased(_) => EventType::ForceReleased,
        LockChange::Queued(_) => EventType::Queued,
        LockChange::WaitEnded(..) => EventType::WaitEnded,
        LockChange::Extended(_) => EventType::Extended,
        LockChange::DelayEnded(_) => EventType::DelayEnded,
        LockChange::Downgraded(_) => EventType::Downgraded,
        LockChange::LimitChanged(_) => EventType::LimitChanged,
        LockChange::SessionEnded(_) => EventType::SessionEnded,
        LockChange::Frozen => EventType::Frozen,
        LockChange::Unfrozen(_) => EventType::Unfrozen,
        // These changes serve only the statistics and the history, and never reach a watcher. They
        // get the default type, an empty `EventType::Other`, which no query can request.
        LockChange::Used(_) | LockChange::ReleaseDeferred(_) | LockChange::Admitted(_) => {
            EventType::default()
        }
    }
}

pub(crate) fn wait_end(why: WaitEnd) -> EndReason {
    match why {
        WaitEnd::Refused(HeldReason::NoWait | HeldReason::WindowPassed) => EndReason::WindowPassed,
        WaitEnd::Refused(HeldReason::ReleasedWhileWaiting) => EndReason::Released,
        WaitEnd::Refused(HeldReason::Detached) => EndReason::Disconnected,
        WaitEnd::Refused(HeldReason::Evicted) => EndReason::Evicted,
        WaitEnd::KeyRevoked(_) => EndReason::KeyRevoked,
        WaitEnd::SessionEnded => EndReason::SessionEnded,
        WaitEnd::LimitLowered => EndReason::LimitLowered,
        WaitEnd::OtherMember => EndReason::OtherMember,
    }
}

/// A position in the event stream, opaque to clients. Its text form is `CLUSTER-INDEX` (cluster id
/// and log index), or `CLUSTER-INDEX-COUNT` for a position between the events of one log entry.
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
        if self.position == EventPosition::after_entry(log_index) {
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
            return Err(Problem::invalid("`after` must be the cursor of an event"));
        };
        Ok(Self {
            cluster: cluster.to_owned(),
            position: EventPosition {
                log_index,
                // A cursor without a count is the position after all events of its log entry.
                count: count.unwrap_or(u32::MAX),
            },
        })
    }
}

/// The query of `GET /v1/events`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "EventsParameters")]
pub(crate) struct EventsQuery {
    pub(crate) prefix: String,
    /// True if `prefix` must match a lock key exactly.
    pub(crate) is_exact: bool,
    /// The requested types, without duplicates. The default is all except [`OPTIONAL_TYPES`].
    types: Vec<EventType>,
    pub(crate) after: Option<EventCursor>,
    pub(crate) snapshot: bool,
    /// The timeout of a long poll. `None` for a stream.
    pub(crate) wait: Option<Duration>,
}

impl EventsQuery {
    /// Returns `true` if the client requested events of this type. Messages about the stream
    /// itself, such as `progress` and `error`, are sent without this check.
    pub(crate) fn has(&self, kind: &EventType) -> bool {
        self.types.contains(kind)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EventsParameters {
    key: Option<Key>,
    prefix: Option<String>,
    types: Option<String>,
    after: Option<String>,
    #[serde(default)]
    snapshot: bool,
    wait: Option<u64>,
}

impl TryFrom<EventsParameters> for EventsQuery {
    type Error = String;

    fn try_from(given: EventsParameters) -> Result<Self, String> {
        let wait = given.wait.map(Duration::from_millis);
        if given.key.is_some() && given.prefix.is_some() {
            return Err("`key` cannot be combined with `prefix`".into());
        }
        if given.snapshot && (given.after.is_some() || wait.is_some()) {
            return Err("`snapshot` cannot be combined with `after` or `wait`".into());
        }
        if wait > Some(WAIT_MAX) {
            return Err("`wait` must be a whole number of ms up to 60000".into());
        }
        let after = given.after.as_deref().map(EventCursor::parse).transpose();
        let key = given.key.as_ref().map(Key::to_string);
        Ok(Self {
            is_exact: key.is_some(),
            prefix: key.or(given.prefix).unwrap_or_default(),
            types: parse_types(given.types.as_deref())?,
            after: after.map_err(|problem| problem.detail().to_owned())?,
            snapshot: given.snapshot,
            wait,
        })
    }
}

/// Parses the parameter `types`. Removes duplicates, because every event is compared with the list.
fn parse_types(text: Option<&str>) -> Result<Vec<EventType>, String> {
    let parse = |name: &str| EventType::from(name.to_owned());
    let Some(text) = text else {
        let all = EventType::NAMES.iter().copied().map(parse);
        return Ok(all.filter(|kind| !OPTIONAL_TYPES.contains(kind)).collect());
    };
    let mut types = Vec::new();
    for kind in text.split(',').map(parse) {
        if let EventType::Other(name) = &kind {
            let (name, known) = (echo(name), EventType::NAMES.join(", "));
            return Err(format!("unknown type {name:?}; types are {known}"));
        }
        if !types.contains(&kind) {
            types.push(kind);
        }
    }
    Ok(types)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_type_is_stored_once() {
        let query = format!("types={}granted", "expired,".repeat(4_000));
        let query: EventsQuery = crate::contract::decode::query(Some(&query)).unwrap();
        assert_eq!(query.types, [EventType::Expired, EventType::Granted]);
    }

    #[test]
    fn a_cursor_is_read_as_it_was_written() {
        let cluster = [0xab; 16];
        for (position, text) in [
            (EventPosition::after_entry(7), "abababab-7"),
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
