//! A client's actions on its sessions.

use evermind_lock::cluster_version::CLUSTER_VERSION_6;
use evermind_lock::command::{Action, Description, KeyId, SessionCommand, SessionId, SessionStep};
use evermind_lock::names::Owner;

use super::idempotency;
use crate::step::Step;

pub(crate) fn command(caller: KeyId, id: SessionId, step: SessionStep) -> Action {
    Action::Session(Box::new(SessionCommand { caller, id, step }))
}

pub(crate) fn open(step: &mut Step<'_>) -> Action {
    let open = SessionStep::Open {
        ttl_ms: step.choices.sample(&[(1, 1..=9_000), (1, 1..=60_000)]),
        description: Description {
            owner: Owner::new("a session")
                .ok()
                .filter(|_| step.choices.percent(70)),
            metadata: None,
        },
        idempotency: idempotency::any(step, ()),
    };
    command(step.caller(), step.session(), open)
}

/// Repeats the last action on a session as a new request.
pub(crate) fn retry(step: &mut Step<'_>) -> Action {
    let mut actions = step.log.entries.iter().map(|(_, command)| &command.action);
    let last = actions.rfind(|action| matches!(action, Action::Session(_)));
    last.cloned().unwrap_or_else(|| open(step))
}

pub(crate) fn keep_or_close(step: &mut Step<'_>) -> Action {
    let caller = step.caller();
    let id = step.session();
    let has_supervision = step.table.cluster_version() >= CLUSTER_VERSION_6;
    let last = if has_supervision { 4 } else { 2 };
    match step.choices.within(0..=last) {
        0 => command(caller, id, SessionStep::Close),
        1 => command(caller, id, SessionStep::KeepAlive),
        2 => Action::KeepSessions(vec![(caller, id), (step.caller(), step.session())]),
        3 if step.choices.percent(50) => {
            let outcome = super::locks::outcome(step);
            command(caller, id, SessionStep::CloseSupervised(outcome))
        }
        _ => command(caller, id, SessionStep::KeepSupervised),
    }
}
