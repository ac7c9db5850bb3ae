//! E against the log: a watcher receives every matching event between two cursors, once and in log
//! order. A stream with a snapshot starts with the locks as of some entry, and continues after it.

pub(super) mod lock_history;
mod snapshots;
mod text;

use evermind_lock::lock_event::{LockChange, LockEvent};

use self::text::{cursor, sent};
use super::broken;
use super::replay::Replay;
use crate::check::Check;
use crate::history::History;
use crate::history::watched::Watched;
use crate::verdict::Verdict;

pub(super) use self::snapshots::Snapshots;
pub(super) use self::text::add_mode;

/// A position in the event stream: a log index, and the number of that entry's events before it.
pub(super) type Place = (u64, u64);

/// The position after all events of an entry.
const fn behind(index: u64) -> Place {
    (index, u64::MAX)
}

/// Returns `false` for an event that only the history of a lock shows. Cursors do not count it.
fn is_streamed(event: &LockEvent) -> bool {
    !matches!(
        event.change,
        LockChange::Used(_) | LockChange::ReleaseDeferred(_) | LockChange::Admitted(_)
    )
}

/// Every event of the log, with the position just after it.
#[derive(Debug, Default)]
pub(super) struct Events {
    all: Vec<(Place, LockEvent)>,
}

impl Events {
    pub(super) fn add(&mut self, index: u64, events: Vec<LockEvent>) {
        let mut count = 0;
        for event in events {
            count += u64::from(is_streamed(&event));
            self.all.push(((index, count), event));
        }
    }

    /// The events after a position that match a watcher's filter.
    fn after<'a>(
        &'a self,
        place: Place,
        watched: &'a Watched,
    ) -> impl Iterator<Item = (Place, &'a LockEvent)> {
        let first = self.all.partition_point(|(at, _)| *at <= place);
        let coming = self.all[first..].iter();
        let own = coming.filter(|(_, event)| {
            let types = &watched.filter.types;
            let is_default = !matches!(text::kind(event), "extended" | "session_ended");
            is_streamed(event)
                && watched.filter.selects(event)
                && (types.is_empty() && is_default
                    || types.iter().any(|kind| kind == text::kind(event)))
        });
        own.map(|(at, event)| (*at, event))
    }
}

pub(super) fn check(
    history: &History,
    replay: &Replay<'_>,
    snapshots: &Snapshots<'_>,
    verdict: &mut Verdict,
) {
    for (number, watched) in history.watched.iter().enumerate() {
        count(watched, verdict);
        let begins = match &watched.after {
            Some(after) => cursor(after),
            None if watched.snapshot => snapshots.place(number),
            None => None,
        };
        if let Err(what) = follow(watched, begins, &replay.events) {
            let what = format!(
                "client {} at node {}, which watches {:?} after {:?}: {what}",
                watched.client, watched.node, watched.filter, watched.after
            );
            broken(verdict, Check::Events, what);
        }
    }
}

/// Checks a stream line by line from position `at`, or from its first line if `at` is `None`.
fn follow(watched: &Watched, mut at: Option<Place>, events: &Events) -> Result<(), String> {
    let mut lines = watched.lines.iter().peekable();
    while lines
        .next_if(|line| watched.snapshot && line["type"] == "held")
        .is_some()
    {}
    if watched.snapshot && at.is_none() && lines.peek().is_some() {
        return Err(format!(
            "its snapshot matches the state at no log entry: {:?}",
            watched.lines
        ));
    }
    let mut coming = at.map(|at| events.after(at, watched).peekable());
    while let Some(line) = lines.next() {
        if line["type"] == "lagged" || line["type"] == "error" {
            return match lines.next() {
                None => Ok(()),
                Some(more) => Err(format!("{more} follows the end of the stream")),
            };
        }
        let place = line["cursor"].as_str().and_then(cursor);
        let place = place.ok_or_else(|| format!("{line} has no cursor"))?;
        if at.is_some_and(|at| place < at) {
            return Err(format!("{line} follows {at:?}"));
        }
        if line["type"] == "progress" {
            let missing = coming.as_mut().and_then(|coming| coming.peek());
            if let Some((missed, event)) = missing.filter(|(missed, _)| *missed <= place) {
                return Err(format!("{event:?} is missing at {missed:?}, before {line}"));
            }
            coming.get_or_insert_with(|| events.after(place, watched).peekable());
        } else {
            let before = (place.0, place.1.saturating_sub(1));
            let coming = coming.get_or_insert_with(|| events.after(before, watched).peekable());
            let expected = coming.next().map(|(place, event)| {
                let is_for_operator = watched.filter.tenant.is_none();
                sent(line, place, event, is_for_operator)
            });
            if expected.as_ref() != Some(line) {
                return Err(format!("received {line}, expected {expected:?}"));
            }
        }
        at = Some(place);
    }
    Ok(())
}

/// Updates the coverage counters for event streams.
fn count(watched: &Watched, verdict: &mut Verdict) {
    let has = |kind: &str| watched.lines.iter().any(|line| line["type"] == kind);
    if watched.after.is_some() && watched.lines.len() > 1 {
        verdict.count_reached("events after a cursor");
    }
    if watched.snapshot && has("held") {
        verdict.count_reached("events after a snapshot");
    }
    for kind in [
        "extended",
        "session_ended",
        "delay_ended",
        "downgraded",
        "limit_changed",
        "frozen",
        "unfrozen",
    ]
    .into_iter()
    .filter(|kind| has(kind))
    {
        verdict.count_reached(&format!("events {kind}"));
    }
    if watched.lines.iter().any(|line| line["heldMs"].is_u64()) {
        verdict.count_reached("events with heldMs");
    }
    if has("lagged") {
        verdict.count_reached("events lagged");
    }
    if watched.status == Some(410) {
        verdict.count_reached("events refused CursorGone");
    }
}
