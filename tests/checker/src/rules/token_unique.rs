//! F1: a fencing token belongs to one grant.

use std::collections::HashMap;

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
            && (other.mode, other.key, other.uuid) != (Mode::Downgraded, grant.key, grant.uuid)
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
    let mut keys: HashMap<u64, &str> = grants.iter().map(|g| (g.token, g.key)).collect();
    for record in records {
        let Reply::Held(view) = &record.reply else {
            continue;
        };
        let key = *keys.entry(view.token).or_insert(&record.key);
        if key != record.key {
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
