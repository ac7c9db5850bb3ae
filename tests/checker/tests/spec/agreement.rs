//! Compares the table with the reference model after every entry.

use evermind_checker::Verdict;
use evermind_checker::cleanup::CleanupRule;
use evermind_checker::pools::PoolRules;
use evermind_checker::records::difference;
use evermind_checker::spec::{Model, Step};
use evermind_checker::stored::TableState;
use evermind_histories::{Mix, tenant_of};
use evermind_lock::command::{Action, KeyId};
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent, LockUse};
use evermind_lock::table::LockTable;
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;

use crate::history::{History, check, histories};

/// Compares one history, and shows each action and its effects in the model to `inspect`.
pub(crate) fn compare(
    history: &History,
    mut inspect: impl FnMut(&Action, &Step, &Model),
) -> TestCaseResult {
    let mut model = Model::new().with_budget(history.budget.expire, history.budget.command);
    let (mut pools, mut verdict) = (PoolRules::default(), Verdict::default());
    let mut cleanup = CleanupRule::default();
    let reload_interval = 20 + history.storage.index(180) as u64;
    let table = history.play(|table, (at, command)| {
        let index = at.log_index;
        let mut events = Vec::new();
        let decision = table.apply(at, command.clone(), &mut events);
        let step = model.apply(at, Some(command.clone()));
        inspect(&command.action, &step, &model);
        cleanup.check(index, table, &mut verdict);
        pools.check(index, &model, &step.lock_events, &mut verdict);
        prop_assert_eq!(step.decision, Some(decision), "decision of {}", index);
        prop_assert_eq!(step.events, events, "events of {}", index);
        let lock_events = take_lock_events(table);
        prop_assert_eq!(step.lock_events, lock_events, "lock events of {}", index);
        prop_assert_eq!(model.now_ms(), table.now_ms());
        prop_assert!(verdict.is_clean(), "{}", verdict);
        let tenant = tenant_of(KeyId(1));
        let freezes: Vec<_> = table.freezes(&tenant).collect();
        prop_assert_eq!(model.freezes_of(tenant.as_str()), freezes, "at {}", index);
        // An expired lease or wait has not been removed yet.
        let is_behind = table.next_deadline_ms() == Some(table.now_ms());
        prop_assert_eq!(model.is_behind(), is_behind, "backlog after {}", index);
        if index.is_multiple_of(reload_interval) {
            compare_state(table, &model)?;
            *table = history.reloaded(table);
        }
        Ok(())
    })?;
    compare_state(&table, &model)
}

/// Leaves out the data that only feeds statistics, which the model does not produce.
fn take_lock_events(table: &mut LockTable) -> Vec<LockEvent> {
    let is_request = |change| matches!(change, LockChange::Queued(_) | LockChange::Granted(..));
    table
        .take_lock_events()
        .filter(|event| !matches!(event.change, LockChange::Used(usage) if usage != LockUse::RefusedAtOnce))
        .map(|event| LockEvent {
            asked: AcquireParams {
                is_pool: event.asked.is_pool && is_request(event.change),
                since_ms: match event.change {
                    LockChange::Used(_) => 0,
                    _ => event.asked.since_ms,
                },
                ..AcquireParams::default()
            },
            ..event
        })
        .collect()
}

fn compare_state(table: &LockTable, model: &Model) -> TestCaseResult {
    let state = TableState::of(table, 0);
    prop_assert_eq!(difference(&state.records, &model.records()), None);
    prop_assert_eq!(state.held, model.held_locks());
    Ok(())
}

fn agrees(history: &History) -> TestCaseResult {
    compare(history, |_, _, _| {})
}

#[test]
fn the_table_agrees_on_every_action() {
    check(&histories(Mix::General), 160, agrees);
}

#[test]
fn the_table_agrees_on_members() {
    check(&histories(Mix::Members), 100, agrees);
}

#[test]
fn the_table_agrees_in_a_crowd() {
    check(&histories(Mix::SharedLock), 65, agrees);
    check(&histories(Mix::Semaphore), 65, agrees);
}

#[test]
fn the_table_agrees_on_pools() {
    check(&histories(Mix::Pools), 100, agrees);
}

#[test]
fn the_table_agrees_on_values() {
    check(&histories(Mix::Values), 100, agrees);
}

#[test]
fn the_table_agrees_on_freezes() {
    check(&histories(Mix::Freezes), 160, agrees);
}

#[test]
fn the_table_agrees_on_stages() {
    check(&histories(Mix::Stages), 160, agrees);
}

#[test]
fn the_table_agrees_on_logouts() {
    check(&histories(Mix::Logouts), 25, agrees);
}

#[test]
fn the_table_agrees_on_trust_rules() {
    check(&histories(Mix::TrustRules), 60, agrees);
}

#[test]
fn the_table_agrees_during_a_backlog() {
    // These histories are several times longer.
    check(&histories(Mix::Floods), 40, agrees);
}
