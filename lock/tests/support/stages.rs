//! The stage in a line of a script: `stage=NUMBER/ID`, and for an extend one of `start=LEASE`,
//! `renew=LEASE` and the word `end`.

use evermind_lock::command::{StageName, StageRequest, StageStep, StageTerms};
use evermind_lock::names::Holder;
use evermind_lock::table::LockTable;

use crate::support::actions::description;
use crate::support::line::{Line, number};

pub(crate) fn name(line: &Line<'_>) -> Result<Option<StageName>, String> {
    let Some(text) = line.options.get("stage") else {
        return Ok(None);
    };
    let (count, id) = text.split_once('/').ok_or("a stage is NUMBER/ID")?;
    Ok(Some(StageName {
        number: number(count)?,
        id: Holder::new(id).map_err(|e| e.to_string())?,
    }))
}

pub(crate) fn request(line: &Line<'_>) -> Result<Option<Box<StageRequest>>, String> {
    let Some(name) = name(line)? else {
        return Ok(None);
    };
    let owner = description(line).owner;
    let step = match (line.given("start")?, line.given("renew")?) {
        (Some(lease_ms), _) => StageStep::Start {
            terms: StageTerms { lease_ms, owner },
            ignores_freezes: line.words.contains(&"ignore-freezes"),
        },
        (_, Some(lease_ms)) => StageStep::Renew(StageTerms { lease_ms, owner }),
        _ if line.words.contains(&"end") => StageStep::End(super::actions::outcome(line)),
        _ => return Err("a stage needs start=, renew= or end".to_owned()),
    };
    Ok(Some(Box::new(StageRequest { name, step })))
}

/// `stage KEY HOLDER`: the live stage of a grant, and the number of the next one.
pub(crate) fn text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let (resource, holder) = (line.resource(1)?, line.holder(2)?);
    let next = table.next_stage(&resource, &holder);
    Ok(format!(
        "{:?}, next {next:?}",
        table.stage_of(&resource, &holder)
    ))
}
