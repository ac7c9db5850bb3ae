//! Polls the cluster status until a membership change or an upgrade is complete.

use std::time::Duration;

use evermind_client::{Client, ClusterInfo, Error, MemberInfo, Moment, WantedRole};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::say;
use tokio::time::sleep;

use super::quorum::{LIST_ALL, Quorum, UNKNOWN, follows};
use super::views::{self, View, query_all};
use crate::cli::client_error::to_failure;

const QUERY_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Clone, Copy)]
pub(super) enum Goal<'a> {
    /// Every member is up and has its target role (voter or learner).
    AllUp,
    /// `node` has reached `role`, and the member `replaces`, if any, has left the cluster.
    Changed {
        node: u64,
        role: &'a WantedRole,
        replaces: Option<u64>,
    },
    /// The cluster version is the highest that all members support.
    Upgraded,
}

/// Polls until the cluster reaches `goal`, printing progress on stderr, and returns the cluster
/// status. Fails after `timeout`, or if the nodes belong to different clusters.
pub(super) async fn wait(
    client: &Client,
    timeout: Duration,
    goal: Goal<'_>,
) -> Result<ClusterInfo, Failure> {
    let began = Moment::now();
    let mut said = String::new();
    loop {
        let mut views = query_all(client, true).await;
        if let Some(failure) = views::mixed(&views) {
            return Err(failure);
        }
        let why = match goal.check(&views, began) {
            Ok(info) => return Ok(info.clone()),
            Err(why) => why,
        };
        if Moment::now().since(began) >= timeout {
            let is_refused = |(_, view): &View| matches!(view, Err(Error::Refused(_)));
            if views.iter().all(is_refused)
                && let Some((_, Err(error))) = views.pop()
            {
                return Err(to_failure(error));
            }
            let hint = if why == UNKNOWN {
                LIST_ALL
            } else {
                "the change continues in the background; use `evermind cluster wait` to wait for it, or `evermind cluster` to check it"
            };
            let failure = Failure::new(format!("timed out after {timeout:?}: {why}"));
            return Err(failure.hint(hint).code(UNAVAILABLE));
        }
        let first = why.split(':').next().unwrap_or_default().to_owned();
        if first != said {
            say!("evermind: {why}");
            said = first;
        }
        sleep(QUERY_EVERY).await;
    }
}

impl Goal<'_> {
    /// Returns the cluster status if it shows that this goal is reached, or else a description of
    /// the pending step.
    fn check(self, views: &[View], began: Moment) -> Result<&ClusterInfo, String> {
        let leader = views::of_leader(views).map(|response| &response.value);
        let newest = || views::known(views).max_by_key(|info| info.applied_index);
        let info = leader.or_else(newest).ok_or("no node responded")?;
        if let Some(why) = self.pending(info) {
            return Err(why);
        }
        if matches!(self, Self::Upgraded) {
            return Ok(info);
        }
        if info.joint {
            return Err("a membership change is in progress".to_owned());
        }
        let quorum = Quorum::of(views);
        if let Some(id) = quorum.as_ref().and_then(|quorum| quorum.missing.first()) {
            return Err(format!("node {id} is a voter and is not up"));
        }
        if matches!(self, Self::AllUp) {
            quorum.ok_or(UNKNOWN)?;
            if let Some(member) = info.members.iter().find(|m| !is_up(m.id, views, began)) {
                return Err(format!("node {} has not responded yet", member.id));
            }
        }
        Ok(info)
    }

    fn pending(self, info: &ClusterInfo) -> Option<String> {
        let member = |id| info.members.iter().find(|member| member.id == id);
        // A response may predate the change, so check that it reports the new target role.
        let lacks = |id, role: &WantedRole| match member(id) {
            None if role == &WantedRole::Leaving => None,
            Some(member) if member.wanted == *role => {
                (!is_settled(member)).then(|| unsettled(member))
            }
            _ => Some(format!("node {id} is changing its role")),
        };
        match self {
            Self::AllUp => info.members.iter().find(|m| !is_settled(m)).map(unsettled),
            Self::Changed {
                node,
                role,
                replaces,
            } => lacks(node, role).or_else(|| lacks(replaces?, &WantedRole::Leaving)),
            Self::Upgraded => {
                let supported = info.members.iter().map(|member| member.level).min()?;
                (info.level < supported)
                    .then(|| format!("the cluster version is still {}", info.level))
            }
        }
    }
}

/// Returns `true` if a node has responded to this command or to the leader since `began`. An
/// earlier response proves nothing: the node may have been stopped just before the command.
fn is_up(id: u64, views: &[View], began: Moment) -> bool {
    views::known(views).any(|info| info.id == id && info.leader.is_some() && !info.disk_stalled)
        || views::of_leader(views).is_some_and(|leader| {
            let mut members = leader.value.members.iter();
            members.any(|member| member.id == id && follows(member, leader.sent.since(began)))
        })
}

fn is_settled(member: &MemberInfo) -> bool {
    match &member.wanted {
        WantedRole::Voter => member.voter,
        WantedRole::Learner => !member.voter,
        _ => false,
    }
}

fn unsettled(member: &MemberInfo) -> String {
    let id = member.id;
    match (&member.wanted, member.voter, member.lag) {
        (WantedRole::Leaving, true, _) => {
            format!("node {id} remains a voter until the other voters have a majority without it")
        }
        (WantedRole::Leaving, false, _) => format!("node {id} is leaving"),
        (WantedRole::Voter, _, Some(0)) => format!(
            "node {id} has caught up and becomes a voter after 10 s (30 s if it replaces a failed node)"
        ),
        (WantedRole::Voter, _, Some(lag)) => {
            format!("node {id} is catching up: {lag} log entries behind")
        }
        _ => format!("node {id} is changing its role"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use evermind_client::{NodeRole, Response};

    use super::*;

    /// The view of leader 1, one second after `began`. Node 2 is a voter, node 3 a learner.
    fn leader(began: Moment, silences_ms: [u64; 2]) -> [View; 1] {
        let member = |id, wanted: &WantedRole, silence_ms| MemberInfo {
            id,
            voter: wanted == &WantedRole::Voter,
            wanted: wanted.clone(),
            level: 2,
            lag: Some(0),
            silence_ms,
            ..MemberInfo::default()
        };
        let value = ClusterInfo {
            id: 1,
            role: NodeRole::Leader,
            leader: Some(1),
            level: 1,
            members: vec![
                member(1, &WantedRole::Voter, None),
                member(2, &WantedRole::Voter, Some(silences_ms[0])),
                member(3, &WantedRole::Learner, Some(silences_ms[1])),
            ],
            ..ClusterInfo::default()
        };
        let sent = began.plus(Duration::from_secs(1));
        let response = Response {
            value,
            body: String::new(),
            sent,
            received: sent,
        };
        [("http://n1:1".parse().unwrap(), Ok(response))]
    }

    #[test]
    fn every_member_must_have_responded_since_the_command_began() {
        let began = Moment::now();
        let pending = |silences_ms| Goal::AllUp.check(&leader(began, silences_ms), began).err();
        assert_eq!(pending([50, 50]), None);
        assert_eq!(
            pending([1_500, 50]).unwrap(),
            "node 2 has not responded yet"
        );
        assert_eq!(
            pending([50, 60_000]).unwrap(),
            "node 3 has not responded yet"
        );
    }

    #[test]
    fn a_view_from_before_a_change_does_not_confirm_it() {
        let began = Moment::now();
        let views = leader(began, [50, 50]);
        let is_done = |node, role, replaces| {
            let goal = Goal::Changed {
                node,
                role,
                replaces,
            };
            goal.check(&views, began).is_ok()
        };
        assert!(is_done(3, &WantedRole::Learner, None) && is_done(9, &WantedRole::Leaving, None));
        assert!(is_done(2, &WantedRole::Voter, Some(9)));
        assert!(!is_done(2, &WantedRole::Learner, None) && !is_done(2, &WantedRole::Leaving, None));
        assert!(!is_done(3, &WantedRole::Voter, None) && !is_done(9, &WantedRole::Voter, None));
        assert!(!is_done(2, &WantedRole::Voter, Some(1)));
        assert!(Goal::Upgraded.check(&views, began).is_err());
    }
}
