//! The steps of one conditional action.

use serde::{Deserialize, Serialize};

use super::{Effect, Expected, Step, TargetState};
use crate::limits::{RECEIPT_BYTES_MAX, STEP_BYTES_MAX, STEPS_MAX};

/// The 1 to [`STEPS_MAX`] steps of a [`super::Conditional`], in the order of their distinct
/// targets. Their keys and values take at most [`STEP_BYTES_MAX`] bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Step>")]
pub struct Steps(Vec<Step>);

/// The reason why steps cannot form one action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSteps {
    /// There are no steps or too many, a target is repeated, or the steps are too large.
    #[error(
        "one command uses 1 to {STEPS_MAX} different keys, with at most {STEP_BYTES_MAX} bytes of keys and values"
    )]
    Size,
    /// A receipt is too long, or is written by an action that changes no lock.
    #[error(
        "a receipt has at most {RECEIPT_BYTES_MAX} bytes, and is written together with a change of a lock"
    )]
    Receipt,
}

impl TryFrom<Vec<Step>> for Steps {
    type Error = InvalidSteps;

    fn try_from(mut steps: Vec<Step>) -> Result<Self, InvalidSteps> {
        steps.sort_unstable_by(|one, other| one.target.cmp(&other.target));
        let is_repeated = steps.windows(2).any(|two| two[0].target == two[1].target);
        if !(1..=STEPS_MAX).contains(&steps.len())
            || steps.iter().map(bytes).sum::<usize>() > STEP_BYTES_MAX
            || is_repeated
        {
            return Err(InvalidSteps::Size);
        }
        let changes_lock =
            |step: &Step| step.target.receipt.is_none() && step.effect != Effect::Read;
        let writes_receipt = |step: &&Step| {
            step.target.receipt.is_some() && !matches!(step.effect, Effect::Read | Effect::Release)
        };
        for step in steps.iter().filter(writes_receipt) {
            let value_bytes = step
                .effect
                .value()
                .map_or(0, |value| value.as_bytes().len());
            if value_bytes > RECEIPT_BYTES_MAX || !steps.iter().any(changes_lock) {
                return Err(InvalidSteps::Receipt);
            }
        }
        Ok(Self(steps))
    }
}

fn bytes(step: &Step) -> usize {
    let expected = match &step.expected {
        Expected::Value(value) | Expected::State(TargetState::Stored { value, .. }) => Some(value),
        _ => None,
    };
    let values = expected.into_iter().chain(step.effect.value());
    let value_bytes: usize = values.map(|value| value.as_bytes().len()).sum();
    step.target.key.as_str().len() + value_bytes
}

impl Steps {
    /// Returns the steps, in the order of their targets.
    pub fn as_slice(&self) -> &[Step] {
        &self.0
    }

    /// Returns `true` if a step [may grant](Step::may_grant) a lock.
    pub fn may_grant(&self) -> bool {
        self.0.iter().any(Step::may_grant)
    }

    /// Returns `true` if a step has an effect other than [`Effect::Read`].
    pub fn has_writes(&self) -> bool {
        self.0.iter().any(|step| step.effect != Effect::Read)
    }
}
