//! F1: a fencing token belongs to one grant.

use std::collections::{HashMap, HashSet};

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::history::mode::Mode;
use crate::history::{Record, Reply};
use crate::verdict::Violation;

pub(super) fn check(grants: &[Grant<'_>], records: &[Record]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut owners: HashMap<u64, &Grant<'_>> = HashMap::new();
    for grant in grants {
        if let Some(other) = owners.insert(grant.token, grant)
            && !is_one_grant(other, grant)
        {
            let what = format!(
                "two grants have one token: {}; {}",
                describe::grant(other),
                describe::grant(grant)
            );
            violations.push(Violation::new(Check::TokenUnique, what));
        }
    }
    // A read does not name the holder, but it names the lock.
    let multi_key = records.iter().flat_map(|r| &r.details.options.keys);
    let multi_key: HashSet<&str> = multi_key.map(String::as_str).collect();
    let mut keys: HashMap<u64, &str> = grants.iter().map(|g| (g.token, g.key)).collect();
    for record in records {
        let Reply::Held(view) = &record.reply else {
            continue;
        };
        let key = *keys.entry(view.token).or_insert(&record.key);
        let has_both = match owners.get(&view.token) {
            Some(grant) => grant.options.keys.contains(&record.key),
            None => multi_key.contains(key) && multi_key.contains(record.key.as_str()),
        };
        if key != record.key && !has_both {
            let what = format!(
                "token {} belongs to lock {key:?}, but a read returned it for another lock: {}",
                view.token,
                describe::record(record)
            );
            violations.push(Violation::new(Check::TokenUnique, what));
        }
    }
    violations
}

/// A grant keeps its token when it is downgraded, and has one token for all its keys.
fn is_one_grant(first: &Grant<'_>, second: &Grant<'_>) -> bool {
    let is_same = if first.key == second.key {
        first.mode == Mode::Downgraded
    } else {
        first.options.keys.iter().any(|key| key == second.key)
    };
    is_same && first.uuid == second.uuid
}
