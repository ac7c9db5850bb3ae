//! The log entries that concern freezes, as the requests and responses of clients.

use evermind_lock::command::{Action, KeyId};
use evermind_lock::freeze::{FreezeTarget, Obstacle};
use evermind_lock::names::{Owner, TenantId};
use evermind_lock::outcome::{Outcome, Refusal};
use serde_json::{Value, json};

use crate::history::Reply;
use crate::history::freezes::{FreezeCall, FreezeOp, OWNER, shown};
use crate::log_checker::expected_reply;
use crate::spec::Model;

/// A change of a freeze or an admission that the reference model has decided, at its first entry.
#[derive(Debug)]
pub(in crate::log_checker) struct Entry {
    index: u64,
    tenant: TenantId,
    /// `None` if the action names only an id.
    target: Option<FreezeTarget>,
    op: FreezeOp,
    outcome: Outcome,
}

impl Entry {
    /// Returns `None` for other actions, and for an invalid API key.
    pub(in crate::log_checker) fn of(
        index: u64,
        action: &Action,
        outcome: &Outcome,
        model: &Model,
    ) -> Option<Self> {
        let entry = |caller: Option<KeyId>, tenant: &TenantId, target, op| {
            Some(Self {
                index,
                tenant: match caller {
                    Some(key) => model.tenant_of(key).ok()?,
                    None => tenant.clone(),
                },
                target,
                op,
                outcome: outcome.clone(),
            })
        };
        match action {
            Action::AddFreeze(add) if add.owner.as_ref().map(Owner::as_str) == Some(OWNER) => {
                let op = FreezeOp::Add {
                    id: add.key.id.to_string(),
                    reason: add.reason.to_string(),
                    duration_ms: add.duration_ms,
                    is_exclusive: add.is_exclusive,
                };
                entry(add.caller, &add.key.tenant, Some(add.target.clone()), op)
            }
            Action::ChangeFreeze(change) if change.owner.is_none() => {
                let op = FreezeOp::Change {
                    id: change.key.id.to_string(),
                    reason: change.reason.as_ref().map(ToString::to_string),
                    duration_ms: change.duration_ms,
                };
                entry(change.caller, &change.key.tenant, None, op)
            }
            Action::RemoveFreeze(remove) => {
                let op = FreezeOp::Remove {
                    id: remove.key.id.to_string(),
                };
                entry(remove.caller, &remove.key.tenant, None, op)
            }
            Action::AdmitWaiter(admit) => {
                let op = FreezeOp::Admit {
                    ticket: admit.ticket,
                    freezes: admit.freezes.iter().map(ToString::to_string).collect(),
                };
                let key = FreezeTarget::Key(admit.resource.key.clone());
                entry(admit.caller, &admit.resource.tenant, Some(key), op)
            }
            _ => None,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        !matches!(self.outcome, Outcome::Refused(_) | Outcome::Stale)
    }

    /// Returns `true` if this may be the entry of a request.
    pub(super) fn fits(&self, call: &FreezeCall) -> bool {
        let (before, after) = call.applied;
        self.tenant.as_str() == call.tenant
            && self.op == call.op
            && self
                .target
                .as_ref()
                .is_none_or(|target| *target == call.target)
            && self.index > before
            && (call.is_unknown() || self.index <= after && self.has_response(call))
    }

    fn has_response(&self, call: &FreezeCall) -> bool {
        let body = &call.body;
        match &self.outcome {
            Outcome::Refused(refusal) => {
                let Some(Reply::Refused { status, code, .. }) =
                    expected_reply::reply(&self.outcome)
                else {
                    return false;
                };
                call.status == Some(status)
                    && body["code"] == code
                    && body["freeze"] == other_freeze(refusal)
            }
            _ if !call.is_confirmed() => false,
            Outcome::Frozen(freeze) => *body == shown(freeze),
            Outcome::Unfrozen(target) => *target == call.target,
            Outcome::Admitted {
                fencing_token,
                owner,
            } => {
                body["admitted"] == true
                    && body["fencingToken"] == *fencing_token
                    && body["owner"] == json!(owner)
            }
            _ => false,
        }
    }
}

/// The field `freeze` of a refusal.
fn other_freeze(refusal: &Refusal) -> Value {
    match refusal {
        Refusal::FreezeConflict(other) | Refusal::NotAdmissible(Obstacle::Freeze(other)) => {
            shown(other)
        }
        _ => Value::Null,
    }
}
