//! Checks the age of the newest scheduled backup.

use evermind_client::{BackupStatus, ClusterInfo, NodeRole};

use super::finding::{Finding, Severity};
use crate::cli::duration::show;

const CHECK: &str = "backups";
const SCHEDULE: &str = "set --backup-dir on every node, to a directory or s3://BUCKET/PREFIX";
const READ_LOG: &str = "search the nodes' logs for `scheduled backup failed`";

/// Returns `None` if no node reports its backups.
pub(super) fn check<'a>(known: impl Iterator<Item = &'a ClusterInfo>) -> Option<Finding> {
    let nodes: Vec<_> = known
        .filter_map(|info| Some((info, info.backups?)))
        .collect();
    let first = |is_so: fn(&BackupStatus) -> bool| {
        let found = nodes.iter().find(|(_, status)| is_so(status));
        found.map(|(info, _)| info.id)
    };
    let interval_ms = nodes.iter().map(|(_, status)| status.interval_ms).max()?;
    if interval_ms == 0 {
        return Some(Finding {
            severity: Severity::Note,
            ..Finding::warning(CHECK, "no backups are scheduled", SCHEDULE)
        });
    }
    // Any node may have led when the newest backup was saved, and may have it on its own disk.
    let age_ms = nodes.iter().filter_map(|(_, status)| status.age_ms).min();
    let mut message = match age_ms {
        Some(age_ms) => format!("the newest backup is {} old", show(age_ms)),
        None => "no scheduled backup has been saved yet".to_owned(),
    };
    if nodes.iter().all(|(info, _)| info.role != NodeRole::Leader) {
        message += " (the leader did not report, and may have a newer one)";
    }
    let (problem, hint) = if let Some(node) = first(|status| status.failing) {
        (format!("backups fail on node {node}"), READ_LOG)
    } else if let Some(node) = first(|status| status.interval_ms == 0) {
        (
            format!("node {node} saves no backups while it leads"),
            SCHEDULE,
        )
    } else if age_ms.is_some_and(|age_ms| age_ms > interval_ms.saturating_mul(2)) {
        (format!("one is due every {}", show(interval_ms)), READ_LOG)
    } else if age_ms.is_none() {
        let hint = "the leader saves the first backup 1 min after it starts, or else within --backup-every";
        return Some(Finding {
            severity: Severity::Note,
            ..Finding::warning(CHECK, message, hint)
        });
    } else {
        return Some(Finding::ok(CHECK, message));
    };
    Some(Finding::warning(
        CHECK,
        format!("{message}; {problem}"),
        hint,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks nodes with these intervals and ages in s, and failure flags. The first node leads.
    fn found(nodes: &[(u64, Option<u64>, bool)]) -> (Severity, String) {
        let info =
            |(id, &(interval_s, age_s, failing)): (u64, &(u64, Option<u64>, bool))| ClusterInfo {
                id,
                role: if id == 1 {
                    NodeRole::Leader
                } else {
                    NodeRole::Follower
                },
                backups: Some(BackupStatus {
                    interval_ms: interval_s * 1_000,
                    age_ms: age_s.map(|age_s| age_s * 1_000),
                    failing,
                }),
                ..ClusterInfo::default()
            };
        let nodes: Vec<_> = (1..).zip(nodes).map(info).collect();
        let finding = check(nodes.iter()).unwrap();
        (finding.severity, finding.message)
    }

    #[test]
    fn the_newest_backup_of_any_node_counts() {
        let (severity, message) = found(&[
            (60, Some(900), false),
            (60, Some(7), false),
            (60, None, false),
        ]);
        let expected = format!("the newest backup is {} old", show(7_000));
        assert_eq!((severity, message), (Severity::Ok, expected));
        assert_eq!(check([ClusterInfo::default()].iter()), None);
    }

    #[test]
    fn missing_old_and_failing_backups_are_reported() {
        let fresh = (60, Some(7), false);
        for (nodes, severity, text) in [
            (
                [(0, None, false); 2],
                Severity::Note,
                "no backups are scheduled",
            ),
            ([(60, None, false); 2], Severity::Note, "has been saved yet"),
            (
                [(60, Some(121), false); 2],
                Severity::Warning,
                "is due every",
            ),
            (
                [fresh, (60, None, true)],
                Severity::Warning,
                "fail on node 2",
            ),
            (
                [fresh, (0, None, false)],
                Severity::Warning,
                "node 2 saves no backups",
            ),
        ] {
            let found = found(&nodes);
            assert!(found.0 == severity && found.1.contains(text), "{found:?}");
        }
    }
}
