//! The `freezes` of a listing. They show a state between the request and its response.

use std::collections::BTreeMap;

use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::lock_event::LockChange;

use super::Events;
use crate::history::inspection::{Inspection, elements};

/// The log's facts about one freeze, up to the response.
#[derive(Default, Clone, Copy)]
struct Period {
    /// The log index and the time of the end.
    end: Option<(u64, u64)>,
    /// True if the freeze concerns the request, and was certainly in force throughout it.
    is_required: bool,
}

pub(super) fn check(listing: &Inspection, events: &Events) -> Result<(), String> {
    let concerns = |text: &str, is_prefix: bool| {
        listing.covers(text) || (is_prefix && listing.prefix.starts_with(text))
    };
    let mut periods = BTreeMap::new();
    for ((index, _), event) in events
        .all
        .iter()
        .take_while(|(at, _)| at.0 <= listing.until)
    {
        if let Some(freeze) = event.freeze()
            && event.resource.tenant.as_str() == listing.tenant
        {
            let end = (event.change != LockChange::Frozen).then_some((*index, event.at_ms));
            let is_required = end.is_none()
                && *index <= listing.from
                && freeze.expires_in_ms == NO_EXPIRY
                && concerns(freeze.target.text(), freeze.target.is_prefix());
            let name = (
                Some(freeze.id.as_str()),
                event.at_ms.checked_sub(freeze.age_ms),
            );
            periods.insert(name, Period { end, is_required });
        }
    }
    for freeze in listing
        .pages
        .iter()
        .flat_map(|page| elements(&page["freezes"]))
    {
        let prefix = freeze["prefix"].as_str();
        let text = prefix.or(freeze["key"].as_str());
        if !text.is_some_and(|text| concerns(text, prefix.is_some())) {
            return Err(format!("{freeze} is outside the request or its scope"));
        }
        // A freeze from a backup has no event until it changes.
        let name = (freeze["id"].as_str(), freeze["startedMs"].as_u64());
        let end = periods.remove(&name).unwrap_or_default().end;
        let is_right = match freeze["endedMs"].as_u64() {
            Some(ms) => ms >= listing.since_ms && end.is_some_and(|(_, end_ms)| end_ms == ms),
            None => end.is_none_or(|(index, _)| index > listing.from),
        };
        if !is_right {
            return Err(format!("{freeze} has the end {end:?} in the log"));
        }
    }
    match periods.iter().find(|(_, period)| period.is_required) {
        Some((name, _)) => Err(format!("it lacks the freeze {name:?}")),
        None => Ok(()),
    }
}
