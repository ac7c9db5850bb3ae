//! The reference model and the server's table agree on every history.
//!
//! More cases: `PROPTEST_CASES=20000 cargo test -p evermind-checker --test spec`
#![allow(clippy::unwrap_used)]

mod plans;
mod writer;

use std::collections::BTreeMap;

use evermind_checker::records::{self, difference};
use evermind_checker::spec::Model;
use evermind_lock::command::Action;
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent};
use evermind_lock::outcome::Event;
use evermind_lock::table::{ApplyBudget, LockTable};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use plans::{How, Planned, What, crowded, planned};
use writer::{Writer, beginning};

/// The names of the outcomes that the specification returned.
type Reached = BTreeMap<String, u64>;

fn reach(reached: &mut Reached, said: &impl std::fmt::Debug) {
    let text = format!("{said:?}");
    let words = text.split(|c: char| !c.is_alphanumeric());
    // Only the names, without numbers.
    let names = words.filter(|word| word.starts_with(|c: char| c.is_ascii_uppercase()));
    let name = names.take(3).collect::<Vec<_>>().join(" ");
    *reached.entry(name).or_default() += 1;
}

fn compare(
    plans: &[Planned],
    budget: ApplyBudget,
    reached: &mut Reached,
) -> Result<(), TestCaseError> {
    let mut writer = Writer::new();
    let mut table = LockTable::new().with_budget(budget);
    let mut model = Model::new().with_budget(budget.expire, budget.command);
    let beginning = beginning().into_iter().map(|what| Planned {
        after_ms: 0,
        wall_after_ms: 0,
        server: 0,
        how: How::Nameless,
        what,
    });
    let plans: Vec<_> = beginning.chain(plans.iter().cloned()).collect();
    for plan in &plans {
        let (at, command) = writer.entry(&table, plan);
        let mut events = Vec::new();
        let shown = format!("{at:?} {command:?}");
        let decision = table.apply(at, command.clone(), &mut events);
        let step = model.apply(at, Some(command.clone()));
        reach(reached, &decision.outcome);
        if let Action::Acquire(acquire) = &command.action
            && acquire.claim.keys.count() > 1
        {
            reach(reached, &("Several", &decision.outcome));
        }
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
    }
    let different = difference(&records::read(&table), &model.records());
    prop_assert_eq!(different, None);
    Ok(())
}

/// Returns `true` if an expired lease or wait has not been removed yet.
fn is_behind(table: &LockTable) -> bool {
    table.next_deadline_ms() == Some(table.now_ms())
}

/// A budget so small that removals are often left to later entries.
fn small_budget() -> impl Strategy<Value = ApplyBudget> {
    (1..6_u32, 1..3_u32).prop_map(|(expire, command)| ApplyBudget { expire, command })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_table_agrees_with_the_specification(plans in vec(planned(), 1..200)) {
        compare(&plans, ApplyBudget::default(), &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_with_a_small_budget_too(
        plans in vec(planned(), 1..200),
        budget in small_budget(),
    ) {
        compare(&plans, budget, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_while_the_cluster_version_is_raised(
        mut plans in vec(planned(), 1..200),
        at in any::<prop::sample::Index>(),
        budget in small_budget(),
    ) {
        let at = at.index(plans.len());
        plans[at].what = What::Level(2);
        compare(&plans, budget, &mut Reached::new())?;
    }

    #[test]
    fn the_table_agrees_in_a_crowd(plans in crowded(), budget in small_budget()) {
        compare(&plans, ApplyBudget::default(), &mut Reached::new())?;
        compare(&plans, budget, &mut Reached::new())?;
    }
}

/// Name prefixes of the outcomes that the histories must reach.
const WANTED: &[&str] = &[
    "Granted Granted",
    "Queued",
    "Several Granted",
    "Several Queued",
    "Several Refused UuidInUse",
    "Several Refused KindMismatch",
    "Extended",
    "Released",
    "Done",
    "Stale",
    "LicenceCreated LicenceId",
    "ApiKeyCreated KeyId",
    "MemberAdded",
    "NodeReserved",
    "Refused Member",
    "ForceReleased Some Owner",
    "ForceReleased None",
    "Refused ForceReleased",
    "Refused TokenMismatch",
    "Refused WaiterNotFound",
    "Refused Forbidden Force",
    "Refused KindMismatch",
    "Refused LimitMismatch",
    "Refused UuidInUse",
    "Refused WouldDeadlock",
    "Refused MaxHold",
    "Refused SessionNotFound",
    "Refused SessionLock",
    "LimitSet",
    "WaitEnded Refused LimitMismatch",
    "SessionOpen",
    "SessionsKept",
    "WaitEnded Refused SessionNotFound",
    "WaitEnded Refused LockHeld",
    "Refused LockHeld NoWait",
    "Refused LockHeld WindowPassed",
    "Refused NotOwner",
    "Refused LockNotFound",
    "Refused ExtendPastLimit",
    "Refused Unauthorized",
    "Refused IdempotencyMismatch",
    "Refused ClientExpired",
    "Refused OperationStale",
    "Refused GrantEnded",
    "Refused LicenceInactive",
    "Refused LicenceUnknown",
    "Refused LicenceNotFound",
    "Refused ApiKeyNotFound",
    "Refused QuotaExceeded",
    "WaitEnded Granted Granted",
    "WaitEnded Refused LockHeld",
    "WaitEnded Refused KeyRevoked",
    "Detached OpId",
    "Watched Granted",
    "Watched Released",
    "Watched Expired",
    "Watched ForceReleased",
    "Watched Queued",
    "Watched WaitEnded Refused",
    "Watched WaitEnded KeyRevoked",
    "Watched WaitEnded SessionEnded",
    "Watched WaitEnded LimitLowered",
    "Repeated",
    "Behind",
];

#[test]
fn the_histories_reach_every_outcome() {
    let mut runner = TestRunner::deterministic();
    let mut reached = Reached::new();
    for _ in 0..300 {
        let plans = vec(planned(), 200).new_tree(&mut runner).unwrap().current();
        let budget = small_budget().new_tree(&mut runner).unwrap().current();
        compare(&plans, ApplyBudget::default(), &mut reached).unwrap();
        compare(&plans, budget, &mut reached).unwrap();
        let plans = crowded().new_tree(&mut runner).unwrap().current();
        compare(&plans, budget, &mut reached).unwrap();
        if missing(&reached).is_none() {
            return;
        }
    }
    let wanted = missing(&reached);
    panic!("no history reaches {wanted:?}: {reached:#?}");
}

fn missing(reached: &Reached) -> Option<&'static str> {
    let is_reached = |wanted: &str| reached.keys().any(|name| name.starts_with(wanted));
    WANTED.iter().copied().find(|wanted| !is_reached(wanted))
}
