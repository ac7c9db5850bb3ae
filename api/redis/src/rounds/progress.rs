//! The state of one call between its rounds.

use evermind_api::{Intent, Problem};
use evermind_lock::conditional::{Target, TargetState};

use crate::call::{Call, Plan};
use crate::error::Error;
use crate::resp::Reply;

/// Maximum actions of one call that find other states than it needs. A command without a script
/// rarely has more than one.
const CONFLICTS_MAX: u32 = 8;

/// A call, and its progress.
pub(crate) struct Progress<'a> {
    pub(crate) call: Call<'a>,
    /// The reply, once the call is finished.
    pub(crate) reply: Option<Result<Reply, Problem>>,
    /// The purpose for which the call was admitted; `None` if it has needed no action.
    pub(crate) intent: Option<Intent>,
    /// The states that the last action has found, in the order of the call's targets.
    pub(crate) states: Vec<TargetState>,
    pub(crate) has_written: bool,
    /// The plan for the next round, if the last one has made it.
    pub(super) next_plan: Option<Plan>,
    /// The number of keys for which memory is reserved.
    pub(super) reserved_keys: usize,
    pub(super) is_paid: bool,
    conflicts: u32,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(call: Call<'a>) -> Self {
        Self {
            call,
            reply: None,
            intent: None,
            states: Vec::new(),
            has_written: false,
            next_plan: None,
            reserved_keys: 1,
            is_paid: false,
            conflicts: 0,
        }
    }

    pub(super) fn targets(&self) -> impl Iterator<Item = &Target> {
        self.call.ordered_targets()
    }

    /// Takes the result of [`Call::verify`].
    pub(super) fn conclude(&mut self, verified: Result<Option<Plan>, Error>) {
        self.conflicts += 1;
        match verified {
            Ok(Some(Plan { steps: None, reply })) => self.reply = Some(Ok(reply)),
            Err(error) => self.fail(error),
            Ok(_) if self.conflicts > CONFLICTS_MAX => {
                let reason = "other clients keep changing these locks, or wait for them";
                self.fail(Error::Refused("TRYAGAIN", reason.into()));
            }
            Ok(plan) => self.next_plan = plan,
        }
    }

    pub(super) fn fail(&mut self, error: Error) {
        self.reply = Some(Ok(Reply::Error(error)));
    }
}
