//! Validates a request to open a session, and converts sessions to their JSON types.

use evermind_lock::command::{Description, KeyId, SessionId};
use evermind_lock::names::Owner;
use evermind_lock::view::{self, ForcedView, SessionReport, SessionView};
use evermind_protocol::{ForceReleasedLock, Session, SessionInfo, SessionRequest, SessionsPage};
use serde_json::value::RawValue;

use super::accounts::optional_name;
use super::ids::{key_id, session_name, session_text};
use super::problem::Problem;
use super::query::session_cursor;
use super::{idempotency, lock_replies, metadata};

/// Validates the request. Returns the session's owner label and metadata.
pub(crate) fn validate(request: &SessionRequest<&RawValue>) -> Result<Description, Problem> {
    let read = |sent: &RawValue| metadata::read("metadata", sent.get());
    Ok(Description {
        owner: optional_name("owner", request.owner.as_deref(), Owner::new)?,
        metadata: request.metadata.map(read).transpose()?,
    })
}

/// Hashes a request to open a session, for deduplication. The hash includes the API key's id, so
/// that another API key cannot get the session id by reusing the `Idempotency-Key`.
pub(crate) fn fingerprint(KeyId(key): KeyId, ttl_ms: u64, description: &Description) -> [u8; 16] {
    idempotency::fingerprint("session", &(key, ttl_ms, description))
}

/// Returns the response to a request that opens a session or keeps it alive. `report` is `None` if
/// the session ended after the request was applied. Of a force-released lock outside the `prefix`
/// of the caller's API key, it shows only the token, so that the caller can tell it from its own.
pub(crate) fn reply(
    id: SessionId,
    expires_in_ms: u64,
    report: Option<&SessionReport>,
    prefix: &str,
) -> Session {
    let forced = report.into_iter().flat_map(|report| &report.forced);
    let force_released = |lock: &ForcedView| {
        let is_visible = lock.key.as_str().starts_with(prefix);
        let shown = |text: String| if is_visible { text } else { String::new() };
        ForceReleasedLock {
            key: shown(lock.key.to_string()),
            fencing_token: lock.fencing_token,
            reason: shown(lock.reason.to_string()),
        }
    };
    Session {
        id: session_text(id),
        name: report.map_or_else(String::new, |report| session_name(report.number)),
        expires_in_ms,
        prefer_other_node: false,
        force_release_count: report.map_or(0, |report| report.forced_count),
        force_released: forced.map(force_released).collect(),
    }
}

pub(crate) fn page<'a>(
    page: &'a view::SessionsPage,
    is_for_operator: bool,
) -> SessionsPage<&'a str, &'a RawValue> {
    let info = |session: &'a SessionView| SessionInfo {
        name: session_name(session.number),
        identity: is_for_operator.then(|| session.tenant.as_str()),
        api_key: key_id(session.api_key),
        ttl_ms: session.ttl_ms,
        expires_in_ms: session.expires_in_ms,
        open_for_ms: session.open_ms,
        forced: session.is_forced,
        locks: session.claims,
        owner: lock_replies::owner(&session.description),
        metadata: lock_replies::metadata(&session.description),
    };
    SessionsPage {
        sessions: page.sessions.iter().map(info).collect(),
        cursor: page.next_after.as_ref().map(session_cursor),
    }
}
