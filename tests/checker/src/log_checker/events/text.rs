//! Events as `docs/reference/spec.md` describes them.

use evermind_lock::claim::LockMode;
use evermind_lock::lock_event::{FreezeEnd, LockChange, LockEvent, SessionEnd, WaitEnd};
use evermind_lock::outcome::HeldReason;
use serde_json::{Value, json};

use super::{Place, behind};
use crate::history::freezes::shown;

/// Parses `CLUSTER-INDEX` or `CLUSTER-INDEX-COUNT`. Real clients treat cursors as opaque.
pub(super) fn cursor(text: &str) -> Option<Place> {
    let mut parts = text.split('-').skip(1).map(str::parse);
    match (parts.next(), parts.next()) {
        (Some(Ok(index)), None) => Some(behind(index)),
        (Some(Ok(index)), Some(Ok(count))) => Some((index, count)),
        _ => None,
    }
}

pub(super) fn kind(event: &LockEvent) -> &'static str {
    match event.change {
        LockChange::Granted(..) => "granted",
        LockChange::Released(_) => "released",
        LockChange::Finished(_) => "finished",
        LockChange::Expired(_) => "expired",
        LockChange::ForceReleased(_) => "force_released",
        LockChange::Queued(_) => "queued",
        LockChange::WaitEnded(..) => "wait_ended",
        LockChange::Extended(_) => "extended",
        LockChange::SessionEnded(_) => "session_ended",
        LockChange::DelayEnded(_) => "delay_ended",
        LockChange::Downgraded(_) => "downgraded",
        LockChange::LimitChanged(_) => "limit_changed",
        LockChange::Frozen => "frozen",
        LockChange::Unfrozen(_) => "unfrozen",
        LockChange::Used(_) | LockChange::ReleaseDeferred(_) | LockChange::Admitted(_) => {
            "not streamed"
        }
    }
}

/// The expected JSON line for an event. The cluster name is taken from the received `line`.
pub(super) fn sent(line: &Value, at: Place, event: &LockEvent, is_for_operator: bool) -> Value {
    let cluster = line["cursor"]
        .as_str()
        .and_then(|text| text.split('-').next());
    let cluster = cluster.unwrap_or_default();
    let mut value = json!({
        "type": kind(event),
        "cursor": format!("{cluster}-{}-{}", at.0, at.1),
        "clusterMs": event.at_ms,
    });
    if let LockChange::SessionEnded(why) = event.change {
        value["reason"] = json!(match why {
            SessionEnd::Expired => "expired",
            SessionEnd::Closed => "closed",
            SessionEnd::ForceClosed => "force_closed",
        });
    } else if let Some(freeze) = event.freeze() {
        value["freeze"] = shown(freeze);
    } else {
        value["key"] = json!(event.resource.key.as_str());
    }
    if let Some(held_ms) = event.held_ms {
        value["heldMs"] = json!(held_ms);
    }
    if let LockChange::WaitEnded(..) | LockChange::Granted(_, Some(_)) = event.change {
        value["waitedMs"] = json!(event.at_ms - event.asked.since_ms);
    }
    add_result(&mut value, event);
    if is_for_operator {
        value["identity"] = json!(event.resource.tenant.as_str());
    }
    match event.change {
        LockChange::Granted(token, ticket) => {
            value["fencingToken"] = json!(token);
            if let Some(ticket) = ticket {
                value["ticket"] = json!(ticket);
            }
        }
        LockChange::Released(token)
        | LockChange::Finished(token)
        | LockChange::Expired(token)
        | LockChange::Extended(token)
        | LockChange::DelayEnded(token)
        | LockChange::Downgraded(token)
        | LockChange::ForceReleased(token) => value["fencingToken"] = json!(token),
        LockChange::LimitChanged(limit) => value["limit"] = json!(limit),
        LockChange::Queued(ticket) => value["ticket"] = json!(ticket),
        LockChange::WaitEnded(ticket, why) => {
            value["ticket"] = json!(ticket);
            value["reason"] = json!(reason(why));
        }
        LockChange::Unfrozen(FreezeEnd::Removed) => value["reason"] = json!("removed"),
        LockChange::Unfrozen(FreezeEnd::Expired) => value["reason"] = json!("expired"),
        LockChange::Used(_)
        | LockChange::ReleaseDeferred(_)
        | LockChange::Admitted(_)
        | LockChange::SessionEnded(_)
        | LockChange::Frozen => {}
    }
    let Some(says) = event.description() else {
        return value;
    };
    if let Some(owner) = &says.owner {
        value["owner"] = json!(owner.as_str());
    }
    if let Some(metadata) = &says.metadata {
        value["metadata"] = serde_json::from_str(metadata.as_str()).unwrap_or_default();
    }
    add_mode(&mut value, event.mode());
    value
}

/// Adds the outcome of the work, or the cause of a forced release.
pub(super) fn add_result(value: &mut Value, event: &LockEvent) {
    if let Some(outcome) = &event.outcome {
        value["outcome"] = json!(if outcome.is_success {
            "success"
        } else {
            "failure"
        });
        if let Some(message) = &outcome.message {
            value["outcomeMessage"] = json!(message.as_str());
        }
    }
    if let Some(forced) = event.forced() {
        value["forced"] = json!({"by": forced.by.as_str()});
        if let Some(reason) = &forced.reason {
            value["forced"]["reason"] = json!(reason.as_str());
        }
    }
}

/// Adds the fields of a shared lock or a semaphore.
pub(in crate::log_checker) fn add_mode(value: &mut Value, mode: LockMode) {
    match mode {
        LockMode::Exclusive => {}
        LockMode::Shared => value["mode"] = json!("shared"),
        LockMode::Permits { permits, limit } => {
            value["permits"] = json!(permits);
            value["limit"] = json!(limit);
        }
    }
}

pub(super) fn reason(why: WaitEnd) -> &'static str {
    match why {
        WaitEnd::Refused(HeldReason::NoWait | HeldReason::WindowPassed) => "window_passed",
        WaitEnd::Refused(HeldReason::ReleasedWhileWaiting) => "released",
        WaitEnd::Refused(HeldReason::Detached) => "disconnected",
        WaitEnd::Refused(HeldReason::Evicted) => "evicted",
        WaitEnd::KeyRevoked(_) => "key_revoked",
        WaitEnd::SessionEnded => "session_ended",
        WaitEnd::OtherMember => "other_member",
        WaitEnd::LimitLowered => "limit_lowered",
    }
}
