//! The validated bodies of acquire, extend and release requests.
//!
//! A fingerprint hashes the request's action in its stored layout, which has one encoding for each
//! meaning, never changes, and includes every option.

#[cfg(test)]
mod tests;

use evermind_lock::claim::Claim;
use evermind_lock::command::{
    Acquire, Action, Extend, Idempotency, JobOutcome, KeyId, LeaseChange, LockKeys, Release,
};
use evermind_lock::names::{Holder, OutcomeMessage};
use evermind_protocol::{
    self as protocol, AcquireRequest, ExtendRequest, ReleaseRequest, Text, Wait,
};
use serde_json::value::RawValue;

use super::accounts::optional_name;
use super::idempotency::fingerprint;
use super::lock_keys::key_or_keys;
use super::problem::Problem;
use super::{claim, lease, wait};

/// The caller in a fingerprint: a client may retry with another API key of its tenant.
const ANY_CALLER: KeyId = KeyId(0);

/// A validated [`AcquireRequest`].
#[derive(Debug)]
pub(crate) struct AcquireBody {
    pub(crate) claim: Claim,
    pub(crate) wait: Wait,
    pub(crate) uuid: Option<Holder>,
    pub(crate) fifo: bool,
    /// True if the request has the field `mode`. Only then does a grant have `fenceFrom`.
    pub(crate) has_mode: bool,
    pub(crate) soft_fail: bool,
}

impl AcquireBody {
    pub(crate) fn new(request: &AcquireRequest<Text<'_>, &RawValue>) -> Result<Self, Problem> {
        Ok(Self {
            claim: claim::read(request)?,
            wait: wait::read(request)?,
            uuid: request.uuid.as_deref().map(uuid).transpose()?,
            fifo: request.fifo,
            has_mode: request.mode.is_some(),
            soft_fail: request.soft_fail,
        })
    }

    pub(crate) fn action(
        &self,
        caller: KeyId,
        holder: Holder,
        window_ms: u64,
        idempotency: Option<Idempotency>,
    ) -> Acquire {
        Acquire {
            caller,
            claim: self.claim.clone(),
            holder,
            retry_attempts: self.wait.retry_attempts,
            window_ms,
            fifo: self.fifo,
            idempotency,
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        // A generated uuid and the window are random, so the fields that they come from replace them.
        let holder = self.uuid.clone().unwrap_or(Holder::uuid([0; 16]));
        let action = Action::Acquire(self.action(ANY_CALLER, holder, 0, None));
        let has_uuid = self.uuid.is_some();
        let retry_ms = (self.wait.retry_delay_ms, self.wait.retry_jitter_ms);
        fingerprint("acquire", &(action, has_uuid, retry_ms, self.soft_fail))
    }
}

/// A validated [`ExtendRequest`].
#[derive(Debug)]
pub(crate) struct ExtendBody {
    pub(crate) keys: LockKeys,
    uuid: Holder,
    fencing_token: Option<u64>,
    change: LeaseChange,
    pub(crate) soft_fail: bool,
}

impl ExtendBody {
    pub(crate) fn new(request: &ExtendRequest<Text<'_>>) -> Result<Self, Problem> {
        Ok(Self {
            keys: key_or_keys(request.key.as_deref(), request.keys.as_deref())?,
            uuid: uuid(&request.uuid)?,
            fencing_token: request.fencing_token,
            change: lease::change(request)?,
            soft_fail: request.soft_fail,
        })
    }

    pub(crate) fn action(&self, caller: KeyId, idempotency: Option<Idempotency>) -> Extend {
        Extend {
            caller,
            keys: self.keys.clone(),
            holder: self.uuid.clone(),
            fencing_token: self.fencing_token,
            change: self.change,
            idempotency,
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        let action = Action::Extend(self.action(ANY_CALLER, None));
        fingerprint("extend", &(action, self.soft_fail))
    }
}

/// A validated [`ReleaseRequest`].
#[derive(Debug)]
pub(crate) struct ReleaseBody {
    pub(crate) keys: LockKeys,
    uuid: Holder,
    fencing_token: Option<u64>,
    after_ms: u64,
    outcome: Option<JobOutcome>,
    pub(crate) soft_fail: bool,
}

impl ReleaseBody {
    pub(crate) fn new(request: &ReleaseRequest<Text<'_>>) -> Result<Self, Problem> {
        Ok(Self {
            keys: key_or_keys(request.key.as_deref(), request.keys.as_deref())?,
            uuid: uuid(&request.uuid)?,
            fencing_token: request.fencing_token,
            after_ms: request.after_ms.unwrap_or(0),
            outcome: outcome(request)?,
            soft_fail: request.soft_fail,
        })
    }

    pub(crate) fn action(&self, caller: KeyId, idempotency: Option<Idempotency>) -> Release {
        Release {
            caller,
            keys: self.keys.clone(),
            holder: self.uuid.clone(),
            fencing_token: self.fencing_token,
            after_ms: self.after_ms,
            outcome: self.outcome.clone(),
            idempotency,
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        let action = Action::Release(Release {
            // The outcome is only a note in the history, so a retry may omit it.
            outcome: None,
            ..self.action(ANY_CALLER, None)
        });
        fingerprint("release", &(action, self.soft_fail))
    }
}

fn uuid(text: &str) -> Result<Holder, Problem> {
    Holder::new(text).map_err(|error| Problem::invalid_name("uuid", &error))
}

fn outcome(request: &ReleaseRequest<Text<'_>>) -> Result<Option<JobOutcome>, Problem> {
    let message = request.outcome_message.as_deref();
    let message = optional_name("outcomeMessage", message, OutcomeMessage::new)?;
    let is_success = match request.outcome {
        Some(protocol::JobOutcome::Success) => true,
        Some(protocol::JobOutcome::Failure) => false,
        Some(_) => return Err(Problem::invalid("outcome must be success or failure")),
        None if message.is_some() => {
            return Err(Problem::invalid("`outcomeMessage` requires `outcome`"));
        }
        None => return Ok(None),
    };
    Ok(Some(JobOutcome {
        is_success,
        message,
    }))
}
