//! H: no reply reports a lease that lasts beyond `maxHold` after its grant.

use std::collections::{HashMap, HashSet};

use super::describe;
use crate::check::Check;
use crate::history::grants::Grant;
use crate::history::{Op, Record, Reply};
use crate::verdict::Violation;

pub(super) fn check(grants: &[Grant<'_>], records: &[Record]) -> Vec<Violation> {
    let limit = |grant: &Grant<'_>| Some((grant.token, grant.options.max_hold_ms?));
    let limits: HashMap<u64, u64> = grants.iter().filter_map(limit).collect();
    let delay = |grant: &Grant<'_>| (grant.token, grant.options.lock_delay_ms);
    let lock_delays: HashMap<u64, u64> = grants.iter().map(delay).collect();
    let mut shortest_ms: HashMap<&str, u64> = HashMap::new();
    for record in records {
        if let Op::Acquire { lease_ms, .. } = record.op {
            let shortest_ms = shortest_ms.entry(&record.uuid).or_insert(lease_ms);
            *shortest_ms = lease_ms.min(*shortest_ms);
        }
    }
    // Setting a lease discards its earlier extensions.
    let is_setting = |record: &&Record| matches!(record.op, Op::SetLease { .. });
    let reset: HashSet<_> = records.iter().filter(is_setting).map(|r| &r.uuid).collect();
    let mut extended_ms: HashMap<u64, u64> = HashMap::new();
    let mut counted: HashSet<(u64, &str)> = HashSet::new();
    let mut violations = Vec::new();
    for record in records {
        // A lower bound on the time from the grant to the end of its lease.
        let (token, lasts_ms) = match (&record.op, &record.reply, &record.details.holder) {
            (
                _,
                Reply::Granted {
                    token,
                    expires_in_ms,
                    ..
                },
                _,
            ) => (*token, *expires_in_ms),
            (
                _,
                Reply::Extended {
                    token,
                    expires_in_ms,
                },
                _,
            ) if reset.contains(&record.uuid) || matches!(record.op, Op::Renew { .. }) => {
                (*token, *expires_in_ms)
            }
            (Op::Extend { extend_by_ms }, Reply::Extended { token, .. }, _) => {
                let sum_ms = extended_ms.entry(*token).or_default();
                let name = record.idempotency.as_deref();
                if name.is_none_or(|name| counted.insert((*token, name))) {
                    *sum_ms += extend_by_ms;
                }
                let lease_ms = shortest_ms.get(record.uuid.as_str()).copied();
                (*token, lease_ms.unwrap_or_default().saturating_add(*sum_ms))
            }
            (_, Reply::Held(view), Some(holder)) if !holder.is_delayed => {
                let closed_ms = holder.held_ms.unwrap_or_default() + view.expires_in_ms;
                // The closed time of a forced release includes the lock delay.
                let delay_ms = lock_delays.get(&view.token).filter(|_| holder.is_forced);
                let delay_ms = delay_ms.copied().unwrap_or_default();
                (view.token, closed_ms.saturating_sub(delay_ms))
            }
            _ => continue,
        };
        if let Some(max_ms) = limits.get(&token).filter(|max_ms| lasts_ms > **max_ms) {
            let what = format!(
                "a grant with a maxHold of {max_ms} ms lasts for {lasts_ms} ms: {}",
                describe::record(record)
            );
            violations.push(Violation::new(Check::MaxHold, what));
        }
    }
    violations
}
