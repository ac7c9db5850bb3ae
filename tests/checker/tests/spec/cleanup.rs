//! The rule C under endless background work. Generated histories are too short for it.

use evermind_checker::cleanup::{CleanupRule, ENTRIES_MAX};
use evermind_checker::{Check, Verdict, records};
use evermind_lock::command::{Acquire, Action, Claim, Idempotency, KeyHash, KeyId, RequestName};
use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::{Holder, Key, TenantId};
use evermind_lock::table::ApplyBudget;

use crate::freezes::{add, target};
use crate::request_records::{Both, keyed, numbered};

const BUSY: u8 = 1;
const QUIET: u8 = 2;

fn acquire(caller: u8, key: &str, name: RequestName) -> Action {
    Action::Acquire(Acquire {
        caller: KeyId(caller.into()),
        claim: Claim::exclusive(Key::new(key).unwrap(), 1_000),
        holder: Holder::new("ann").unwrap(),
        retry_attempts: 0,
        window_ms: 0,
        fifo: false,
        idempotency: Some(Idempotency {
            name,
            fingerprint: [0; 16],
        }),
    })
}

/// Returns a table in which leases, idempotency keys and clients of two tenants expire at the next
/// entry. The busy tenant has many, and they are older.
fn overdue() -> Both {
    let mut both = Both::new();
    for (caller, tenant, count) in [(BUSY, "team", 100), (QUIET, "quiet", 2)] {
        both.apply(Action::AddApiKey {
            hash: KeyHash([caller; 32]),
            tenant: TenantId::new(tenant).unwrap(),
        });
        for number in 0..count {
            both.apply(acquire(caller, &format!("a{number}"), keyed(number.into())));
            both.apply(acquire(caller, &format!("b{number}"), numbered(number, 1)));
        }
    }
    both.table = both.table.with_budget(ApplyBudget {
        expire: 1,
        command: 1,
    });
    both.model = both.model.with_budget(1, 1);
    both.now_ms = 3_600_000;
    both
}

#[test]
fn endless_freezes_stop_no_other_cleanup() {
    let mut both = overdue();
    let mut rule = CleanupRule::default();
    let mut verdict = Verdict::default();
    for number in 0..2 * ENTRIES_MAX {
        both.apply(add(number, target(FreezeTarget::Key, number)));
        rule.check(number, &both.table, &mut verdict);
        if number == 8 {
            let keys = format!("{:?}", records::read(&both.table).keys());
            assert!(!keys.contains("quiet"), "{keys}");
        }
    }
    verdict.assert_clean();
    assert_eq!(
        records::difference(&records::read(&both.table), &both.model.records()),
        None
    );
}

#[test]
fn the_rule_reports_each_kind_that_stands_still() {
    let mut both = overdue();
    // The last of these entries leaves a sweep.
    for number in 0..9 {
        both.apply(add(number, target(FreezeTarget::Key, number)));
    }
    let mut rule = CleanupRule::default();
    let mut verdict = Verdict::default();
    for number in 0..2 * ENTRIES_MAX {
        rule.check(number, &both.table, &mut verdict);
    }
    assert_eq!(verdict.count(Check::CleanupProgress), 4, "{verdict}");
}

#[test]
fn a_backlog_leaves_an_eighth_of_the_budget_to_the_records() {
    let mut both = overdue();
    both.table = both.table.with_budget(ApplyBudget {
        expire: 160,
        command: 1,
    });
    both.model = both.model.with_budget(160, 1);
    let before = both.table.idempotency_keys();
    both.apply(Action::Expire);
    assert!(both.model.is_behind());
    assert_eq!(before - both.table.idempotency_keys(), 20);
}
