//! SE, from replies alone: no two stages of a grant, and no stage and a rival, believe in a lock at
//! the same time. KL: a live stage is renewed, whatever other processes do.
//!
//! A process believes in its stage from the first reply that confirms it, until the latest deadline
//! that a reply gave, or until it sends the stage's end or its release. Of all other requests, only
//! an immediate forced release ends that belief.

use std::collections::BTreeMap;

use evermind_lock::claim::LockMode;
use evermind_lock::command::StageName;

use super::describe;
use crate::check::Check;
use crate::history::clocks::ClockBound;
use crate::history::grants::Grant;
use crate::history::mode::Mode;
use crate::history::{Forced, History, Moment, Op, Record, Reply};
use crate::verdict::{Verdict, Violation};

/// One stage as its process saw it.
struct Stage<'a> {
    name: &'a StageName,
    token: u64,
    /// The first request that was confirmed. The belief begins with its reply.
    confirmed: &'a Record,
    until: Moment,
}

impl Stage<'_> {
    fn overlaps(&self, from: Moment, until: Moment) -> bool {
        from.max(self.confirmed.returned) < until.min(self.until)
    }

    fn is_named_by(&self, record: &Record) -> bool {
        let stage = record.details.options.stage.as_ref();
        record.uuid == self.confirmed.uuid && stage.is_some_and(|stage| stage.name == *self.name)
    }

    fn excludes(&self, rival: &Grant<'_>) -> bool {
        let is_compatible = match (self.confirmed.details.options.mode, rival.mode) {
            (LockMode::Shared, Mode::Shared { .. }) => true,
            (LockMode::Permits { permits: own, .. }, Mode::Permits { permits, limit }) => {
                u64::from(own) + permits <= limit
            }
            _ => false,
        };
        rival.token != self.token
            && !is_compatible
            && self.confirmed.locks().any(|key| key == rival.key)
    }

    fn describe(&self) -> String {
        format!(
            "stage {} is believed until {} after {}",
            self.name.number,
            describe::at(self.until),
            describe::record(self.confirmed)
        )
    }
}

pub(super) fn check_exclusion(
    grants: &[Grant<'_>],
    history: &History,
    clocks: ClockBound<'_>,
    verdict: &mut Verdict,
) {
    let stages = stages(history, clocks);
    for (at, stage) in stages.iter().enumerate() {
        let others = stages[at + 1..].iter();
        let mut others = others.take_while(|other| other.token == stage.token);
        if others.clone().next().is_some() {
            verdict.count_reached("client stage with a successor");
        }
        let other = others.find(|other| stage.overlaps(other.confirmed.returned, other.until));
        let mut rivals = grants.iter().filter(|grant| stage.excludes(grant));
        let rival = rivals.find(|rival| stage.overlaps(rival.acked, rival.believed_until));
        let rival = rival.map(describe::grant);
        for other in other.map(Stage::describe).into_iter().chain(rival) {
            let what = format!("a stage does not work alone: {}; {other}", stage.describe());
            let violation = Violation::new(Check::StageExclusion, what);
            verdict.violations.push(violation);
        }
    }
}

pub(super) fn check_renewals(history: &History, clocks: ClockBound<'_>, verdict: &mut Verdict) {
    let forced = Forced::first(history.forced.iter());
    let lost: Vec<_> = with_stage(history)
        .filter(|r| says_lost(&r.reply))
        .collect();
    for stage in stages(history, clocks) {
        let until = forced.get(&stage.token).copied().into_iter();
        let until = until.fold(stage.until, Ord::min);
        for record in lost.iter().filter(|record| stage.is_named_by(record)) {
            if stage.confirmed.returned <= record.invoked && record.returned < until {
                let (stage, record) = (stage.describe(), describe::record(record));
                let what = format!("a live stage was not renewed: {stage}; {record}");
                let violation = Violation::new(Check::KeptLock, what);
                verdict.violations.push(violation);
            }
        }
    }
}

fn with_stage(history: &History) -> impl Iterator<Item = &Record> {
    let records = history.records.iter();
    records.filter(|record| record.details.options.stage.is_some())
}

fn says_lost(reply: &Reply) -> bool {
    let Reply::Refused { code, .. } = reply else {
        return false;
    };
    matches!(
        code.as_str(),
        "stage_ended" | "grant_ended" | "lock_held" | "lock_not_found" | "not_owner"
    )
}

/// Collects every confirmed stage, sorted by fencing token.
fn stages<'a>(history: &'a History, clocks: ClockBound<'_>) -> Vec<Stage<'a>> {
    let records: Vec<_> = with_stage(history).collect();
    let mut stages = BTreeMap::new();
    for &record in &records {
        let (
            Some(request),
            &Reply::Extended {
                token,
                expires_in_ms,
            },
        ) = (&record.details.options.stage, &record.reply)
        else {
            continue;
        };
        if request.step.terms().is_none() {
            continue;
        }
        let (name, deadline) = (
            &request.name,
            clocks.deadline(record.invoked, expires_in_ms),
        );
        let stage = stages.entry((token, name.number, &name.id));
        let stage = stage.or_insert(Stage {
            name,
            token,
            confirmed: record,
            until: deadline,
        });
        stage.until = stage.until.max(deadline);
        if record.returned < stage.confirmed.returned {
            stage.confirmed = record;
        }
    }
    let immediate = Forced::first(history.forced.iter().filter(|one| one.is_immediate));
    let is_end = |record: &Record| {
        let stage = record.details.options.stage.as_ref();
        record.op == Op::Release || stage.is_some_and(|stage| stage.step.terms().is_none())
    };
    for stage in stages.values_mut() {
        let ends = records.iter().filter(|r| is_end(r) && stage.is_named_by(r));
        let ends = ends.map(|end| end.invoked);
        let until = ends
            .chain(immediate.get(&stage.token).copied())
            .fold(stage.until, Ord::min);
        stage.until = until;
    }
    stages.into_values().collect()
}
