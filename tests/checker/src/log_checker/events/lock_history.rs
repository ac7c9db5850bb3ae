//! LH: a listing of `GET /v1/history` shows the grants and waits of the committed log up to its
//! `eventCursor`, and all of them since its `completeSinceMs`.

mod freezes;
mod request;

use std::collections::BTreeSet;

use serde_json::Value;

use self::request::{Request, Requests};
use super::text::cursor;
use super::{Events, Place};
use crate::check::Check;
use crate::history::History;
use crate::history::inspection::{Inspection, Route, elements};
use crate::log_checker::broken;
use crate::verdict::Verdict;

pub(in crate::log_checker) fn check(history: &History, events: &Events, verdict: &mut Verdict) {
    let listings = history.inspections.iter();
    let mut requests = None;
    for listing in listings.filter(|one| one.route == Route::History) {
        let requests = requests.get_or_insert_with(|| Requests::new(&events.all));
        if let Err(what) =
            check_listing(listing, requests, verdict).and_then(|()| freezes::check(listing, events))
        {
            let what = format!("{}: {what}", listing.describe());
            broken(verdict, Check::LockHistory, what);
        }
    }
}

fn check_listing(
    listing: &Inspection,
    requests: &Requests<'_>,
    verdict: &mut Verdict,
) -> Result<(), String> {
    let (at, complete_ms) = extent(listing)?;
    let pages = listing.pages.iter();
    let records: Vec<&Value> = pages.flat_map(|page| elements(&page["records"])).collect();

    // 1. Each record is a request of the log that the client asked for, and is listed once.
    let mut listed = BTreeSet::new();
    for record in &records {
        let found = requests.find(&listing.tenant, record);
        let found = found.and_then(|all| Request::until(all, at));
        let request = found.ok_or_else(|| format!("{record} is not in the log up to {at:?}"))?;
        if !is_match(listing, &request) {
            return Err(format!("{record} is outside the request or its scope"));
        }
        if !listed.insert(request.place()) {
            return Err(format!("{record} is listed twice"));
        }
        request.compare(record, complete_ms)?;
    }
    if let Some([first, second]) = records
        .windows(2)
        .find(|pair| rank(pair[0]) < rank(pair[1]))
    {
        return Err(format!("{first} precedes {second}"));
    }

    // 2. No request is missing. A listing that was not read to its end reaches back to the end of
    //    its last record.
    let is_cut = (listing.pages.last()).is_some_and(|page| page["cursor"].is_string());
    let last_ms = records.last().and_then(|last| last["endedMs"].as_u64());
    let is_reached = |request: &Request<'_>| {
        !is_cut || last_ms.is_some_and(|last| request.ended_ms().is_none_or(|ms| ms > last))
    };
    let mut has_gap = false;
    let all = requests.of(&listing.tenant);
    for request in all.filter_map(|all| Request::until(all, at)) {
        if is_match(listing, &request)
            && is_reached(&request)
            && !request.gets_other_member()
            && !listed.contains(&request.place())
        {
            if request.changed_ms() >= complete_ms {
                return Err(format!(
                    "it is complete since {complete_ms} ms, but lacks {request:?}"
                ));
            }
            has_gap = true;
        }
    }

    let is_complete = |record: &&Value| record["queuedMs"].as_u64() >= Some(complete_ms);
    if records.iter().any(is_complete) {
        for (name, is_reached) in [
            ("history complete for a wait", true),
            ("history of several pages", listing.pages.len() > 1),
            ("history with a gap", has_gap),
            ("history with a scoped key", !listing.scope.is_empty()),
        ] {
            if is_reached {
                verdict.count_reached(name);
            }
        }
    }
    Ok(())
}

/// Returns the position that all pages show, and the time since which they are complete.
fn extent(listing: &Inspection) -> Result<(Place, u64), String> {
    let position = |page: &Value| page["eventCursor"].as_str().and_then(cursor);
    let at = listing.pages.first().and_then(position);
    let at = at.filter(|at| (listing.from..=listing.until).contains(&at.0));
    let mut complete_ms = 0;
    for page in &listing.pages {
        if at.is_none() || position(page) != at {
            return Err(format!("a page is at {}", page["eventCursor"]));
        }
        let since_ms = page["completeSinceMs"].as_u64();
        complete_ms = complete_ms.max(since_ms.ok_or("a page has no completeSinceMs")?);
        let now_ms = page["clusterMs"].as_u64();
        let records = elements(&page["records"]);
        if let Some(record) = records.iter().find(|record| rank(record).1 > now_ms) {
            return Err(format!("{record} is later than clusterMs {now_ms:?}"));
        }
    }
    Ok((at.ok_or("it has no page")?, complete_ms))
}

fn is_match(listing: &Inspection, request: &Request<'_>) -> bool {
    listing.covers(request.key()) && request.ended_ms().is_none_or(|ms| ms >= listing.since_ms)
}

/// The sort key, highest first: open records before ended ones, each by their latest time.
fn rank(record: &Value) -> (bool, Option<u64>) {
    let times = ["endedMs", "grantedMs", "queuedMs"];
    let ms = times.iter().find_map(|name| record[name].as_u64());
    (record["endedMs"].is_null(), ms)
}
