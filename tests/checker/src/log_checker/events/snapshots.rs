//! The locks with which a stream begins. Which entry they are of is not said: it is the last one that left the locks so
//! before the first event or mark.

use std::collections::BTreeSet;

use evermind_lock::names::Resource;

use super::text::cursor;
use super::{Place, behind};
use crate::history::watched::Watched;
use crate::history::{History, Moment};
use crate::spec::Model;

struct Snapshot<'a> {
    /// Its place in the history.
    number: usize,
    watched: &'a Watched,
    /// The entries that may have left the locks so: the read is linearizable, and the stream goes on behind it.
    from: u64,
    until: u64,
    /// The last that did.
    found: Option<u64>,
}

/// Every snapshot of a history.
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

    /// An entry was applied.
    pub(in super::super) fn look(&mut self, index: u64, model: &Model) {
        let open = (self.0.iter_mut()).filter(|one| (one.from..=one.until).contains(&index));
        for snapshot in open {
            if is_of(snapshot.watched, model) {
                snapshot.found = Some(index);
            }
        }
    }

    /// Where the events of a stream begin.
    pub(super) fn place(&self, number: usize) -> Option<Place> {
        let snapshot = self.0.iter().find(|one| one.number == number)?;
        snapshot.found.map(behind)
    }
}

/// The newest entry that any client knew of.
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
    let is_wanted = |resource: &Resource| {
        let (identity, key) = (resource.identity.as_str(), resource.key.as_str());
        watched.filter.has(identity, key)
    };
    let present = model.live_grants().into_iter();
    let present = present.filter(|(resource, _)| is_wanted(resource));
    let present = present.map(|(resource, grant)| (resource.key.as_str().to_owned(), grant));
    told == present.collect()
}
