//! At-most-once execution of retried requests.

use crate::command::Idempotency;
use crate::ids::KeyId;
use crate::key_set::LockKeys;
use crate::key_terms::Permission;
use crate::names::{Holder, Key, Resource};
use crate::outcome::{Outcome, Refusal};
use crate::request::OperationKind;
use crate::state::accounts::Caller;
use crate::state::dedup::record::{Answer, Lookup};
use crate::transition::Transition;

/// Authenticates the caller, and looks up the request in the deduplication stores.
pub(super) fn look_up(
    t: &mut Transition<'_>,
    caller: KeyId,
    key: &Key,
    operation: OperationKind,
    idempotency: Option<Idempotency>,
) -> Result<(Caller, Lookup), Refusal> {
    let state = &mut *t.state;
    let caller = state
        .accounts
        .caller(caller, Permission::Acquire, Some(key), state.wall_ms)?;
    let Some(idempotency) = idempotency else {
        return Ok((caller, Lookup::New(None)));
    };
    let (requests, identity) = (&mut state.requests, &caller.identity);
    let level = state.cluster.settings().level;
    let lookup = requests.look_up(identity, operation, idempotency, level, state.now_ms)?;
    Ok((caller, lookup))
}

pub(super) struct HolderRequest<'a> {
    pub(super) kind: OperationKind,
    pub(super) caller: KeyId,
    pub(super) keys: &'a LockKeys,
    pub(super) holder: &'a Holder,
}

/// Runs an extend or a release at most once, and stores the response for retries.
pub(super) fn run_once(
    t: &mut Transition<'_>,
    request: &HolderRequest<'_>,
    idempotency: Option<Idempotency>,
    run: impl FnOnce(&mut Transition<'_>, &Resource) -> Result<(Outcome, Answer), Refusal>,
) -> Result<Outcome, Refusal> {
    let key = request.keys.first();
    t.expire_due(request.caller, key, request.holder);
    let (caller, lookup) = look_up(t, request.caller, key, request.kind, idempotency)?;
    let (identity, key) = (caller.identity, key.clone());
    let resource = Resource { identity, key };
    let run = |t: &mut Transition<'_>| {
        if (t.state).has_other_keys(&resource, request.holder, request.keys) {
            return Err(Refusal::NotOwner);
        }
        run(t, &resource)
    };
    let slot = match lookup {
        Lookup::New(slot) => slot,
        Lookup::Answered(answer) => {
            crate::mutant!(DoubleExtendOnRetry: if request.kind == OperationKind::Extend { drop(run(t)) });
            return replay(t, &resource, answer);
        }
        // Only acquires wait.
        Lookup::Open(..) => return Ok(Outcome::Stale),
    };
    let (outcome, answer) = match run(t) {
        Ok((outcome, answer)) => (Ok(outcome), answer),
        Err(refusal) => (Err(refusal.clone()), Answer::Refused(refusal)),
    };
    if let Some(slot) = slot {
        t.state.requests.keep(slot, answer, t.state.now_ms);
    }
    outcome
}

fn replay(t: &Transition<'_>, resource: &Resource, answer: Answer) -> Result<Outcome, Refusal> {
    match answer {
        Answer::Extended { fencing_token } => {
            let left_ms = t.state.left_ms(resource, fencing_token);
            Ok(Outcome::Extended {
                fencing_token,
                expires_in_ms: left_ms.ok_or(Refusal::GrantEnded { attempts: 0 })?,
            })
        }
        Answer::Released => Ok(Outcome::Released),
        Answer::Refused(refusal) => Err(refusal),
        // These answer other operations.
        Answer::Granted { .. } | Answer::SessionOpened(_) => Ok(Outcome::Stale),
    }
}
