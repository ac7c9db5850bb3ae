//! C: every kind of cleanup makes progress for every tenant.
//!
//! The rule looks at the server's own table, and knows nothing of the order of the work. The reference
//! model follows that order, so it would starve a tenant just as the server does.

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::names::TenantId;
use evermind_lock::record::RecordKey;
use evermind_lock::table::LockTable;

use crate::check::Check;
use crate::records::{self, GrantsRecord, LockRecord, TableRecord};
use crate::verdict::{Verdict, Violation};

/// The entries within which overdue work must change. If each entry has the budget for one turn, and
/// a kind gets every fourth turn of its tenant, this allows for 31 busy tenants.
pub const ENTRIES_MAX: u64 = 128;

/// A tenant's overdue work of one kind.
#[derive(Debug, Default)]
struct Backlog {
    /// The records that a turn of this kind can change or remove, each with its deadline or cursor.
    items: BTreeSet<String>,
    /// False if all items may belong to another kind, or not be due.
    is_due: bool,
}

type Backlogs = BTreeMap<(TenantId, &'static str), Backlog>;

/// Compares the overdue work of a table every [`ENTRIES_MAX`] entries.
#[derive(Debug, Default)]
pub struct CleanupRule {
    entries: u64,
    before: Backlogs,
}

impl CleanupRule {
    /// Takes the table after each entry that has a command.
    pub fn check(&mut self, log_index: u64, table: &LockTable, verdict: &mut Verdict) {
        self.entries += 1;
        if !self.entries.is_multiple_of(ENTRIES_MAX) {
            return;
        }
        let now = backlogs(table);
        for (id @ (tenant, kind), before) in self.before.iter().filter(|(_, work)| work.is_due) {
            verdict.count_reached("cleanup that lasts beyond its entry");
            if now
                .get(id)
                .is_some_and(|now| now.is_due && before.items.is_subset(&now.items))
            {
                let what = format!(
                    "the {ENTRIES_MAX} entries up to {log_index} made no progress with the {kind} of {tenant}"
                );
                verdict
                    .violations
                    .push(Violation::new(Check::CleanupProgress, what));
            }
        }
        self.before = now;
    }
}

fn backlogs(table: &LockTable) -> Backlogs {
    use {RecordKey as K, TableRecord as R};

    let now_ms = table.now_ms();
    let mut backlogs = Backlogs::new();
    for (key, record) in &records::read(table) {
        let mut add = |tenant: &TenantId, kind, is_due, state: &dyn std::fmt::Debug| {
            let backlog = backlogs.entry((tenant.clone(), kind)).or_default();
            backlog.items.insert(format!("{key:?} {state:?}"));
            backlog.is_due |= is_due;
        };
        match (key, record) {
            (K::Idempotency(id), R::Idempotency(kept))
                if kept.until_ms.is_some_and(|ms| ms < now_ms) =>
            {
                add(&id.tenant, "idempotency keys", true, &kept.until_ms);
            }
            (K::Client(id), R::Client(client)) if client.check_ms < now_ms => {
                add(&id.tenant, "clients", true, &client.check_ms);
            }
            (K::ForcedRelease(id), R::ForcedRelease(forced)) if forced.until_ms < now_ms => {
                add(
                    &id.resource.tenant,
                    "forced releases",
                    true,
                    &forced.until_ms,
                );
            }
            (K::PinnedLimit(lock), R::PinnedLimit(_, until_ms)) if *until_ms < now_ms => {
                add(&lock.tenant, "pinned limits", true, until_ms);
            }
            (K::Freeze(id), R::Freeze(freeze)) if freeze.sweep.is_some() => {
                add(&id.tenant, "sweep", true, &freeze.sweep);
            }
            (K::Sweep(tenant), R::Sweep(sweep)) => add(tenant, "sweep", true, sweep),
            (_, R::Session(session)) if session.ends_ms < now_ms || session.closed_ms.is_some() => {
                add(&session.tenant, "expiries", true, &());
            }
            (K::Lock(id), R::Lock(lock)) => {
                let is_due = matches!(lock.grants, GrantsRecord::One(_)) && lock.queue.is_empty();
                for claim in expiring_claims(lock, now_ms) {
                    add(&id.tenant, "expiries", is_due, &claim);
                }
            }
            _ => {}
        }
    }
    backlogs
}

/// The numbers of the grants, delays and waits that have expired, or can end with a session.
fn expiring_claims(lock: &LockRecord, now_ms: u64) -> Vec<(&'static str, u64)> {
    let mut claims = Vec::new();
    match &lock.grants {
        GrantsRecord::One(grant) if grant.expires_ms < now_ms => {
            claims.push(("grant", grant.token));
        }
        GrantsRecord::Delayed(until_ms, token) if *until_ms < now_ms => {
            claims.push(("delay", *token));
        }
        GrantsRecord::Many(all) => {
            let held = all.holders.iter();
            let held =
                held.filter(|held| held.grant.expires_ms < now_ms || held.terms.session.is_some());
            claims.extend(held.map(|held| ("grant", held.grant.token)));
        }
        _ => {}
    }
    let waiters = lock.queue.iter();
    let waiters = waiters.filter(|waiter| {
        waiter.attached.is_empty()
            || waiter.joined_ms.saturating_add(waiter.window_ms) < now_ms
            || waiter.terms.session.is_some()
    });
    claims.extend(waiters.map(|waiter| ("waiter", waiter.ticket)));
    claims
}
