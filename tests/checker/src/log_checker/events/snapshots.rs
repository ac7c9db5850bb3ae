//! Finds the log entry that a stream's initial snapshot reflects. The stream does not report it, so
//! this takes the last matching entry before the first event or progress mark.

use std::collections::BTreeSet;

use evermind_lock::names::Resource;

use super::text::cursor;
use super::{Place, behind};
use crate::history::watched::Watched;
use crate::history::{History, Moment};
use crate::spec::Model;

struct Snapshot<'a> {
    /// Index of the stream in the history.
    number: usize,
    watched: &'a Watched,
    /// The candidate entries: the read is linearizable, and the stream continues after it.
    from: u64,
    until: u64,
    /// The last entry that matched.
    found: Option<u64>,
}

pub(in super::super) struct Snapshots<'a>(Vec<Snapshot<'a>>);

impl<'a> Snapshots<'a> {
    pub(in super::super) fn new(history: &'a History) -> Self {
        let all = history.watched.iter().enumerate();
        let snapshots = all.filter_map(|(number, watched)| {
            let mut cursors = watched
                .lines
                .iter()
                .filter_map(|line| line["cursor"].as_str());
            let (index, count) = cursors
                .next()
                .and_then(cursor)
                .filter(|_| watched.snapshot)?;
            let until = if count == u64::MAX { index } else { index - 1 };
            Some(Snapshot {
                number,
                watched,
                from: newest_known(history, watched.asked),
                until,
                found: None,
            })
        });
        Self(snapshots.collect())
    }

    /// Compares the open snapshots with the model after entry `index`.
    pub(in super::super) fn look(&mut self, index: u64, model: &Model) {
        let open = (self.0.iter_mut()).filter(|one| (one.from..=one.until).contains(&index));
        for snapshot in open {
            if is_of(snapshot.watched, model) {
                snapshot.found = Some(index);
            }
        }
    }

    /// The position at which a stream's events start.
    pub(super) fn place(&self, number: usize) -> Option<Place> {
        let snapshot = self.0.iter().find(|one| one.number == number)?;
        snapshot.found.map(behind)
    }
}

/// The highest log index that any client had received before `at`.
fn newest_known(history: &History, at: Moment) -> u64 {
    let before = history.records.iter().filter(|record| record.returned < at);
    let known = before.filter_map(|record| record.log_index);
    known.max().unwrap_or_default()
}

fn is_of(watched: &Watched, model: &Model) -> bool {
    let held = watched
        .lines
        .iter()
        .take_while(|line| line["type"] == "held");
    let told: BTreeSet<_> = held
        .map(|line| {
            let token = line["fencingToken"].as_u64().unwrap_or_default();
            let left_ms = line["expiresIn"].as_u64().unwrap_or_default();
            (
                line["key"].as_str().unwrap_or_default().to_owned(),
                (token, left_ms),
            )
        })
        .collect();
    let is_match = |resource: &Resource| {
        let (tenant, key) = (resource.tenant.as_str(), resource.key.as_str());
        watched.filter.has(tenant, key)
    };
    let present = model.live_grants().into_iter();
    let present = present.filter(|(resource, _)| is_match(resource));
    let present = present.map(|(resource, grant)| (resource.key.as_str().to_owned(), grant));
    told == present.collect()
}
