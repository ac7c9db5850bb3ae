//! Q: waiters that are granted out of order.

use evermind_checker::Check;
use evermind_checker::history::Op;

use crate::scenario::{Scenario, acquire, queue_of_three};

#[test]
fn a_queue_is_not_served_in_order() {
    check_swapped(queue_of_three());
}

#[test]
fn the_order_holds_without_fifo() {
    let mut op = acquire(5_000);
    if let Op::Acquire { fifo, .. } = &mut op {
        *fifo = false;
    }
    let mut scenario = Scenario::new();
    for uuid in ["a", "b", "c"] {
        scenario.request("k", uuid, op.clone());
    }
    for uuid in ["a", "b", "c"] {
        scenario.request("k", uuid, Op::Release);
    }
    scenario.end();
    scenario.breaks(&[]);
    check_swapped(scenario);
}

/// Swaps the grants of B and C, which must break the order.
fn check_swapped(mut scenario: Scenario) {
    let (b, c) = (scenario.record("b").clone(), scenario.record("c").clone());
    for (uuid, other) in [("b", c), ("c", b)] {
        let record = scenario.record(uuid);
        record.reply = other.reply;
        record.log_index = other.log_index;
        record.returned = other.returned;
    }
    let verdict = scenario.check();
    assert_eq!(verdict.count(Check::QueueOrder), 1, "{verdict}");
}
