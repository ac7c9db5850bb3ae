//! Validates the outcome that a release, the end of a stage or the close of a session reports.

use evermind_lock::command::JobOutcome;
use evermind_lock::names::OutcomeMessage;
use evermind_protocol as protocol;

use super::accounts::optional_name;
use super::problem::Problem;

pub(crate) fn read(
    outcome: Option<&protocol::JobOutcome>,
    message: Option<&str>,
) -> Result<Option<JobOutcome>, Problem> {
    let message = optional_name("outcomeMessage", message, OutcomeMessage::new)?;
    let is_success = match outcome {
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
