//! W1, from replies alone: an operation sent after another returned has a later log entry.

use super::describe;
use crate::check::Check;
use crate::history::Record;
use crate::verdict::Violation;

pub(super) fn check(records: &[Record]) -> Vec<Violation> {
    let logged = records.iter().filter_map(|r| Some((r, r.log_index?)));
    let mut invoked: Vec<(&Record, u64)> = logged.collect();
    let mut returned = invoked.clone();
    returned.sort_unstable_by_key(|(record, _)| record.returned);
    invoked.sort_unstable_by_key(|(record, _)| record.invoked);
    let mut violations = Vec::new();
    let mut returned = returned.into_iter().peekable();
    let mut newest: Option<(&Record, u64)> = None;
    for (record, index) in invoked {
        while let Some(earlier) = returned.next_if(|(other, _)| other.returned < record.invoked) {
            if newest.is_none_or(|(_, highest)| highest < earlier.1) {
                newest = Some(earlier);
            }
        }
        // A read has no entry of its own: it may see the state after the last one.
        let lowest = if record.op.is_read() {
            index.saturating_add(1)
        } else {
            index
        };
        if let Some((earlier, _)) = newest.filter(|(_, highest)| *highest >= lowest) {
            let what = format!(
                "the log contradicts real time: {} had returned before {} began",
                describe::record(earlier),
                describe::record(record)
            );
            violations.push(Violation::new(Check::RealTimeOrder, what));
        }
    }
    violations
}
