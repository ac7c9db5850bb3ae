//! The message for an acquire that found its lock held or frozen.

use evermind_client::Problem;

use super::duration::show;

/// Says who is in the way, and for how long. A busy lock is no fault, so the message omits the
/// fencing token and the request id.
pub(super) fn message(problem: &Problem) -> String {
    let only_key = match problem.keys.as_slice() {
        [key] => Some(key),
        _ => None,
    };
    if let (Some(key), Some(freeze)) = (only_key, &problem.freeze) {
        let time = time_left(freeze.expires_in_ms);
        let owner = freeze.owner.as_ref().map(|owner| format!("{owner}: "));
        let (owner, reason) = (owner.unwrap_or_default(), &freeze.reason);
        return format!("{key:?} is frozen {time} ({owner}{reason})");
    }
    let Some(holder) = &problem.holder else {
        return problem.message.clone();
    };
    let who = match problem.delay_ms {
        Some(_) => "the lock delay of an expired lease",
        None => holder.owner.as_deref().unwrap_or("an unnamed client"),
    };
    let key = holder.key.as_ref().or(only_key);
    let lock = key.map_or_else(|| "it".to_owned(), |key| format!("{key:?}"));
    let time = time_left((!holder.no_expiry).then_some(holder.expires_in_ms));
    format!("{}: {who} holds {lock} {time}", problem.message)
}

fn time_left(expires_in_ms: Option<u64>) -> String {
    match expires_in_ms {
        Some(ms) => format!("for another {}", show(ms)),
        None => "with no expiry".to_owned(),
    }
}
