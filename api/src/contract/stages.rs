//! Validates the stage of an extend or a release, and describes stages in responses.

use evermind_lock::names::{Holder, Key, Owner};
use evermind_lock::stage::{StageName, StageRequest, StageStep, StageTerms, StageView};
use evermind_protocol::{self as protocol, ExtendRequest, Text, format_ms};

use super::accounts::optional_name;
use super::outcome;
use super::problem::Problem;

/// The highest number of a stage: the largest integer that JavaScript represents exactly.
const NUMBER_MAX: u64 = (1 << 53) - 1;

pub(super) fn name(number: u64, id: &str) -> Result<StageName, Problem> {
    if !(1..=NUMBER_MAX).contains(&number) {
        return Err(Problem::invalid(format!(
            "stage.number must be between 1 and {NUMBER_MAX}: send the nextStage of the adoption"
        )));
    }
    let id = Holder::new(id).map_err(|error| Problem::invalid_name("stage.id", &error))?;
    Ok(StageName { number, id })
}

pub(super) fn request(
    extend: &ExtendRequest<Text<'_>>,
) -> Result<Option<Box<StageRequest>>, Problem> {
    let Some(stage) = &extend.stage else {
        return Ok(None);
    };
    if extend.at_least_ms.is_none() {
        return Err(Problem::invalid(
            "`stage` requires `atLeast`, the lease to which the grant is renewed",
        ));
    }
    let owner = optional_name("stage.owner", stage.owner.as_deref(), Owner::new)?;
    let terms = stage
        .lease_ms
        .map(|lease_ms| StageTerms { lease_ms, owner });
    let outcome = outcome::read(stage.outcome.as_ref(), stage.outcome_message.as_deref())?;
    let step = match (&stage.step, terms) {
        (protocol::StageStep::End, _) => StageStep::End(outcome),
        _ if outcome.is_some() => {
            return Err(Problem::invalid("stage.outcome requires the step end"));
        }
        (protocol::StageStep::Start, Some(terms)) => StageStep::Start {
            terms,
            ignores_freezes: stage.ignore_freezes,
        },
        (protocol::StageStep::Renew, Some(terms)) => StageStep::Renew(terms),
        (protocol::StageStep::Start | protocol::StageStep::Renew, None) => {
            return Err(Problem::invalid(
                "stage.lease is required to start or renew a stage",
            ));
        }
        _ => return Err(Problem::invalid("stage.step must be start, renew or end")),
    };
    let name = name(stage.number, &stage.id)?;
    Ok(Some(Box::new(StageRequest { name, step })))
}

/// Describes the stage that keeps another process from working under a grant.
pub(crate) fn describe(key: &Key, stage: &StageView) -> String {
    let owner = stage.owner.as_ref();
    format!(
        "{:?} is in use by stage {} of this grant, which {} has run for {}; the stage's lease has {} left, and may be renewed",
        key.as_str(),
        stage.number,
        owner.map_or("an unnamed client", Owner::as_str),
        format_ms(stage.running_ms),
        format_ms(stage.expires_in_ms),
    )
}
