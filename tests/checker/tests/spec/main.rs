//! The reference model and the server's table agree on every history.
//!
//! More cases: `PROPTEST_CASES=20000 cargo test -p evermind-checker --test spec`
#![allow(clippy::unwrap_used)]

mod coverage;
mod key_expiry;
mod observer;
mod plans;
mod request_records;
mod writer;

use evermind_checker::records::difference;
use evermind_checker::spec::Model;
use evermind_checker::stored::TableState;
use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent};
use evermind_lock::outcome::Event;
use evermind_lock::table::{ApplyBudget, LockTable};
use evermind_storage::codec;
use proptest::collection::vec;
use proptest::prelude::*;

use coverage::{Reached, reach, reach_decision};
use plans::{Planned, What, crowded, flooded, history, planned, renamed};
use writer::Writer;

/// The conditions under which a history is applied.
#[derive(Debug, Clone, Copy)]
struct Setup {
    budget: ApplyBudget,
    /// The table is reloaded from its stored records after every so many entries.
    reload_every: u64,
    /// True if actions may use options that the cluster version lacks.
    ignores_version: bool,
    /// The cluster version to which the history upgrades, if it does.
    cluster_version: u8,
}

fn compare(plans: &[Planned], setup: Setup, reached: &mut Reached) -> Result<(), TestCaseError> {
    let budget = setup.budget;
    let mut writer = Writer::new(setup.ignores_version);
    let mut table = LockTable::new().with_budget(budget);
    let mut model = Model::new().with_budget(budget.expire, budget.command);
    for plan in plans {
        let (at, command) = writer.entry(&table, plan);
        let mut events = Vec::new();
        let shown = format!("{at:?} {command:?}");
        let decision = table.apply(at, command.clone(), &mut events);
        let step = model.apply(at, Some(command.clone()));
        reach_decision(reached, &command.action, &decision.outcome);
        for event in &step.events {
            if let Event::WaitEnded { outcome, .. } = event {
                reach(reached, &("WaitEnded", outcome));
            } else {
                reach(reached, event);
            }
        }
        if step.repeated {
            reach(reached, &"Repeated");
        }
        prop_assert_eq!(step.decision, Some(decision), "decision of {}", &shown);
        prop_assert_eq!(step.events, events, "events of {}", &shown);
        // The model does not produce the data that only feeds statistics.
        let lock_events = table.take_lock_events();
        let lock_events = lock_events.filter(|event| !matches!(event.change, LockChange::Used(_)));
        let lock_events: Vec<_> = lock_events
            .map(|event| LockEvent {
                asked: AcquireParams::default(),
                ..event
            })
            .collect();
        for event in &lock_events {
            reach(reached, &("Watched", event.change));
        }
        prop_assert_eq!(step.lock_events, lock_events, "lock events of {}", &shown);
        prop_assert_eq!(model.now_ms(), table.now_ms());
        prop_assert_eq!(
            model.is_behind(),
            is_behind(&table),
            "expiry backlog after {}",
            &shown
        );
        if model.is_behind() {
            reach(reached, &"Behind");
        }
        if at.log_index.is_multiple_of(setup.reload_every) {
            compare_state(&table, &model)?;
            table = reloaded(&table).with_budget(budget);
        }
    }
    compare_state(&table, &model)
}

fn compare_state(table: &LockTable, model: &Model) -> Result<(), TestCaseError> {
    let state = TableState::of(table, 0);
    prop_assert_eq!(difference(&state.records, &model.records()), None);
    prop_assert_eq!(state.held, model.held_locks());
    Ok(())
}

/// Returns `true` if an expired lease or wait has not been removed yet.
fn is_behind(table: &LockTable) -> bool {
    table.next_deadline_ms() == Some(table.now_ms())
}

/// The table that a node loads from the stored records of `table`.
fn reloaded(table: &LockTable) -> LockTable {
    let stored = table.freeze().records();
    let read = stored.map(|(key, record)| (key, codec::decode(&codec::encode(&record)).unwrap()));
    LockTable::restore(read).unwrap()
}

/// Most budgets are so small that removals are often left to later entries.
fn setup() -> impl Strategy<Value = Setup> {
    let budget = |(expire, command)| ApplyBudget { expire, command };
    let budget = prop_oneof![
        2 => Just(ApplyBudget::default()),
        3 => (1..6_u32, 1..3_u32).prop_map(budget),
        1 => (6..100_u32, 3..30_u32).prop_map(budget),
    ];
    (budget, 20..200_u64, 2..=CLUSTER_VERSION_MAX).prop_map(
        |(budget, reload_every, cluster_version)| Setup {
            cluster_version,
            budget,
            reload_every,
            ignores_version: false,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_table_agrees_at_version_1(
        plans in vec(planned(), 1..200),
        setup in setup(),
        ignores_version in any::<bool>(),
    ) {
        compare(&history(plans, None), Setup { ignores_version, ..setup }, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_from_version_2(plans in vec(planned(), 1..200), setup in setup()) {
        compare(&history(plans, Some((0, setup.cluster_version))), setup, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_while_the_cluster_version_is_raised(
        plans in prop_oneof![4 => vec(planned(), 1..200), 2 => crowded(), 1 => flooded()],
        at in any::<prop::sample::Index>(),
        setup in setup(),
    ) {
        let at = at.index(plans.len());
        compare(&history(plans, Some((at, setup.cluster_version))), setup, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_on_names(plans in renamed(), setup in setup()) {
        compare(&history(plans, Some((0, setup.cluster_version))), setup, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_in_a_crowd(plans in crowded(), setup in setup()) {
        compare(&history(plans, Some((0, setup.cluster_version))), setup, &mut Reached::new())?;
    }
}

proptest! {
    // These histories are several times longer.
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 4,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_table_agrees_on_logouts(
        logins in vec((prop_oneof![5 => Just(0), 1 => 0..9_u8], 0..80_u8), 1..150),
        setup in setup(),
    ) {
        let plans = logins.into_iter().map(|(group, hours)| What::LogOut(group, hours));
        let plans = plans.map(Planned::at_once).collect();
        compare(&history(plans, Some((0, 3))), setup, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_during_a_backlog(plans in flooded(), setup in setup()) {
        compare(&history(plans, Some((0, setup.cluster_version))), setup, &mut Reached::new())?;
    }
}
