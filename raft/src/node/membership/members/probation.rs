//! The trial period that a new binary must pass before the leader raises the cluster version.

use std::time::Duration;

use tokio::time::Instant;

use super::plan::View;

/// A pending upgrade: the new cluster version, and the time since which all members support it.
#[derive(Debug, Default)]
pub(super) struct Probation(Option<(u8, Instant)>);

impl Probation {
    /// Returns the new cluster version once all members are up and have supported it for `time`.
    /// The period restarts if a member stays unreachable, because the new binary may have broken
    /// that member, and a rollback is possible only before the version is raised.
    pub(super) fn passed(&mut self, view: &View, time: Duration, now: Instant) -> Option<u8> {
        let before = self.0.take();
        let cluster_version = view
            .next_cluster_version()
            .filter(|_| view.lost.is_empty())?;
        let (_, since) = *self.0.insert(
            before
                .filter(|(known, _)| *known == cluster_version)
                .unwrap_or((cluster_version, now)),
        );
        let are_all_up = view.members.keys().all(|node| view.live.contains(node));
        (are_all_up && now - since >= time).then_some(cluster_version)
    }
}

#[cfg(test)]
mod tests {
    use evermind_lock::member::Member;

    use super::*;

    #[test]
    fn a_downgrade_or_a_lost_member_restarts_the_time() {
        let begin = Instant::now();
        let mut probation = Probation::default();
        let mut at = |seconds, cluster_version, state| {
            let mut member = Member::default();
            member.info.cluster_version = cluster_version;
            let view = View {
                cluster_version: 1,
                members: [(2, member)].into(),
                live: (state == "up").then_some(2).into_iter().collect(),
                lost: (state == "lost").then_some(2).into_iter().collect(),
                ..View::default()
            };
            probation.passed(
                &view,
                Duration::from_secs(10),
                begin + Duration::from_secs(seconds),
            )
        };
        assert_eq!(at(0, 2, "up"), None);
        assert_eq!(at(9, 1, "up"), None);
        assert_eq!(at(10, 2, "up"), None);
        assert_eq!(at(19, 2, "lost"), None);
        assert_eq!(at(20, 2, "up"), None);
        assert_eq!(at(30, 2, "silent"), None);
        assert_eq!(at(31, 2, "up"), Some(2));
    }
}
