//! Q: waiters that are granted out of order.

use evermind_checker::Check;

use crate::scenario::queue_of_three;

#[test]
fn a_queue_is_not_served_in_order() {
    let mut scenario = queue_of_three();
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
