//! W5: every replica's table equals the result of replaying the log, both through the server's
//! rules and through the reference model. W4: usage is charged once. C: the cleanup of that replay
//! makes progress.

use super::FinalState;
use super::broken;
use super::replay::Replay;
use crate::check::Check;
use crate::cleanup::CleanupRule;
use crate::committed::Committed;
use crate::records::difference;
use crate::stored::TableState;
use crate::verdict::Verdict;

pub(super) fn check(
    committed: &Committed,
    replay: &Replay,
    end: &FinalState,
    verdict: &mut Verdict,
) {
    if !end.tables.is_empty() {
        let mut cleanup = CleanupRule::default();
        let replayed = TableState::replay_with(committed, |index, table| {
            cleanup.check(index, table, verdict);
        });
        let specified = replay.model.records();
        if let Some(what) = difference(&replayed.records, &specified) {
            let what = format!("the server's rules and the reference model differ: {what}");
            broken(verdict, Check::ReplicaAgreement, what);
        }
        for (node, table) in &end.tables {
            let what = if table.applied == replayed.applied {
                difference(&table.records, &replayed.records)
            } else {
                Some(format!(
                    "the last entry is {}, not {}",
                    table.applied, replayed.applied
                ))
            };
            if let Some(what) = what {
                let what = format!(
                    "the stored table of node {node} differs from the replayed log: {what}"
                );
                broken(verdict, Check::ReplicaAgreement, what);
            }
        }
    }
    let counted = replay.model.used();
    for (node, used) in &end.used {
        for (licence, used) in used {
            let counted = counted.get(licence).copied().unwrap_or_default();
            if *used != counted {
                let what = format!(
                    "node {node} reports {used} attempts of licence {}, and {counted} were made",
                    licence.0
                );
                broken(verdict, Check::ExactlyOnce, what);
            }
        }
    }
}
