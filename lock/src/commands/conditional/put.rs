//! Grants the absent keys of a conditional action, and renews the equal ones.

use super::target::{Case, Target};
use crate::claim::{Claim, ClaimOptions, NO_OPTIONS};
use crate::command::{Acquire, Conditional, Description, LeaseChange};
use crate::commands::extend::{new_left_ms, set_lease};
use crate::commands::request::{Progress, Request};
use crate::conditional::{Compared, Put, When};
use crate::ids::OpId;
use crate::limits::{HOLDING_BYTES, text_bytes};
use crate::lock_event::{LockChange, LockUse};
use crate::metering::Bill;
use crate::names::{Holder, Resource};
use crate::outcome::Refusal;
use crate::state::State;
use crate::state::accounts::Caller;
use crate::state::locks::waiter::Waiter;
use crate::transition::Transition;

/// A put, after its keys have been compared.
pub(super) struct PutRequest<'a> {
    pub(super) operation: OpId,
    pub(super) action: &'a Conditional,
    pub(super) put: &'a Put,
    pub(super) caller: &'a Caller,
    pub(super) targets: &'a [Target],
    /// The summary of `targets`.
    pub(super) found: &'a Compared,
}

impl PutRequest<'_> {
    /// Changes all keys or none, and returns their number.
    pub(super) fn apply(&self, t: &mut Transition<'_>) -> Result<u32, Refusal> {
        let change = LeaseChange::Set(self.put.lease_ms);
        let lease_ms = new_left_ms(0, change, true, self.caller.allows_long_leases)?;
        let found = self.found;
        let key_count = self.action.keys.count();
        let applies = match self.put.when {
            When::Absent if crate::mutant!(TryTakesEqualValue) => found.different == 0,
            When::Absent => found.absent == key_count,
            When::Equal => found.equal == key_count,
            When::AbsentOrEqual => found.different == 0,
        };
        let may_grant = self.action.effect.may_grant();
        // After a restore, a client may have released an equal key since the backup. Spring uses
        // one value for all its locks, so its next acquire would look like a renewal.
        if may_grant {
            t.state.hold_off.check(t.now_ms())?;
        }
        // Like an extend, a renewal is free.
        let is_attempt = may_grant && (!applies || found.absent > 0);
        let bill = Bill {
            licence: self.caller.licence,
            key_count,
            paid: 0,
        };
        if is_attempt {
            t.state.accounts.check_quota(bill, t.state.wall_ms)?;
        }
        let description = Description {
            owner: self.put.owner.clone(),
            metadata: None,
        };
        if applies {
            self.check_limits(t.state, found.absent, &description)?;
        }
        if is_attempt {
            t.charge_first(bill);
        }
        for Target { resource, case, .. } in self.targets {
            match case {
                Case::Absent if applies => self.grant(t, resource, lease_ms, &description),
                Case::Equal { token, value } if applies => {
                    let holder = Holder::of_value(*token);
                    if *value != self.put.value {
                        t.state.locks.set_value(resource, &holder, &self.put.value);
                    }
                    set_lease(t, resource, &holder, *token, &NO_OPTIONS, lease_ms);
                }
                _ if is_attempt => {
                    let params = self
                        .waiter(t, resource, lease_ms)
                        .params(Some(&description));
                    let change = LockChange::Used(LockUse::RefusedAtOnce);
                    t.state.note_lock(resource, change, params);
                }
                _ => {}
            }
        }
        Ok(if applies { key_count } else { 0 })
    }

    /// Checks that the tenant has room for `grant_count` new grants, and for longer values.
    fn check_limits(
        &self,
        state: &State,
        grant_count: u32,
        description: &Description,
    ) -> Result<(), Refusal> {
        let value_bytes = self.put.value.counted_bytes();
        let mut claim_bytes = 0;
        let mut description_bytes = 0;
        for Target { resource, case, .. } in self.targets {
            if let Case::Equal { value, .. } = case {
                claim_bytes += value_bytes.saturating_sub(value.counted_bytes());
                continue;
            }
            claim_bytes += HOLDING_BYTES + text_bytes(resource.key.as_str().len()) + value_bytes;
            if !description.is_empty() {
                description_bytes += description.bytes(resource);
            }
        }
        let identity = &self.caller.identity;
        let lead = &self.targets[0].resource;
        let locks = &state.locks;
        // A renewal that needs no memory must succeed in a full table.
        let exceeded = locks
            .lease_limit(lead, grant_count)
            .filter(|_| grant_count > 0)
            .or_else(|| locks.limit_for_bytes(identity, claim_bytes))
            .or_else(|| {
                state
                    .descriptions
                    .limit_for_bytes(identity, description_bytes)
            });
        exceeded.map_or(Ok(()), |limit| Err(Refusal::LimitReached(limit)))
    }

    fn grant(
        &self,
        t: &mut Transition<'_>,
        resource: &Resource,
        lease_ms: u64,
        description: &Description,
    ) {
        let waiter = self.waiter(t, resource, lease_ms);
        let holder = &waiter.holder;
        if !description.is_empty() {
            t.state.descriptions.add(resource, holder, description);
        }
        t.grant(resource, &waiter, None, Some(self.operation));
        // As in Redis, the client may use the lock through another connection.
        t.state.locks.keep_on_disconnect(resource, holder);
    }

    /// Returns the acquire of one key that the put stands for, in the form that a grant takes.
    fn waiter(&self, t: &Transition<'_>, resource: &Resource, lease_ms: u64) -> Waiter {
        let acquire = Acquire {
            caller: self.action.caller,
            claim: Claim::exclusive(resource.key.clone(), lease_ms),
            holder: Holder::of_value(t.state.locks.next_token()),
            retry_attempts: 0,
            window_ms: 0,
            fifo: false,
            idempotency: None,
        };
        let request = Request {
            operation: self.operation,
            acquire: &acquire,
            resource: resource.clone(),
            name: None,
            bill: Bill {
                licence: self.caller.licence,
                key_count: 1,
                paid: 1,
            },
            progress: Progress::default(),
        };
        let options = ClaimOptions {
            value: Some(self.put.value.clone()),
            ..NO_OPTIONS.clone()
        };
        Waiter {
            options: Some(Box::new(options)),
            ..request.waiter(t, lease_ms)
        }
    }
}
