//! F2: a grant that was requested after a token had been seen has a higher token, on any lock.
//! A reader's `fenceFrom` is above the token of every writer before it, and not above its own.

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::history::mode::Mode;
use crate::history::{Moment, Record, Reply};
use crate::verdict::Violation;

/// A token that a client has seen, in its own grant or in a read.
struct Seen<'a> {
    at: Moment,
    token: u64,
    read: Option<&'a Record>,
}

pub(super) fn check(grants: &[Grant<'_>], records: &[Record]) -> Vec<Violation> {
    let granted = grants.iter().map(|grant| Seen {
        at: grant.acked,
        token: grant.token,
        read: None,
    });
    let read = records.iter().filter_map(|record| match &record.reply {
        Reply::Held(view) => Some(Seen {
            at: record.returned,
            token: view.token,
            read: Some(record),
        }),
        _ => None,
    });
    let mut seen: Vec<Seen<'_>> = granted.chain(read).collect();
    seen.sort_unstable_by_key(|seen| seen.at);
    let mut requested: Vec<&Grant<'_>> = grants.iter().collect();
    requested.sort_unstable_by_key(|grant| grant.asked);

    let mut violations = fences(grants);
    let mut seen = seen.into_iter().peekable();
    let mut highest: Option<Seen<'_>> = None;
    for grant in requested {
        while let Some(earlier) = seen.next_if(|earlier| earlier.at < grant.asked) {
            if highest.as_ref().is_none_or(|h| h.token < earlier.token) {
                highest = Some(earlier);
            }
        }
        if let Some(earlier) = highest.as_ref().filter(|h| h.token >= grant.token) {
            let how = earlier
                .read
                .map_or_else(|| "in a grant".to_owned(), describe::record);
            let what = format!(
                "a later grant has a lower token: {} was seen at {} {how}, then {}",
                earlier.token,
                describe::at(earlier.at),
                describe::grant(grant)
            );
            violations.push(Violation::new(Check::TokenOrder, what));
        }
    }
    violations
}

fn fences(grants: &[Grant<'_>]) -> Vec<Violation> {
    let mut by_token: Vec<&Grant<'_>> = grants.iter().collect();
    by_token.sort_unstable_by_key(|grant| (grant.key, grant.token, grant.acked));
    let mut violations = Vec::new();
    for of_lock in by_token.chunk_by(|a, b| a.key == b.key) {
        let mut lowest = 1;
        for grant in of_lock {
            match grant.mode {
                Mode::Exclusive => lowest = grant.token + 1,
                Mode::Downgraded => lowest = grant.token,
                // A grant that ended before its reply fences nobody out.
                Mode::Shared { fence_from }
                    if grant.was_believed() && !(lowest..=grant.token).contains(&fence_from) =>
                {
                    let what = format!(
                        "fenceFrom is not between {lowest} and the token: {}",
                        describe::grant(grant)
                    );
                    violations.push(Violation::new(Check::TokenOrder, what));
                }
                Mode::Shared { .. } | Mode::Permits { .. } => {}
            }
        }
    }
    violations
}
