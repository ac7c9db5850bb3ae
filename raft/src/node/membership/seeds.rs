//! A member's surveys of its seeds, and its reply to the surveys of others.
//!
//! A survey finds members that have moved. It also finds a cluster that has superseded this one.
//! After a recovery, the old nodes may come back and still form a majority. The newer cluster has
//! the higher first fencing token, and has admitted their names or runs on one of their members.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::table::LockTable;
use evermind_storage::data_dir::{DataDirError, LocalMember, Mark};
use evermind_storage::disk::Disk;
use tokio::time::{Instant, sleep};

use crate::node::leader::leader_hint::LeaderHint;
use crate::node::lifecycle::shutdown::StopReason;
use crate::node::state::NodeState;
use crate::peer::{PeerClient, Survey, Surveyed, SurveyedMember, survey_all};

/// The pause between two surveys doubles from the first value to the second.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Returns this member's reply to a survey.
pub(crate) fn describe(state: &NodeState, own: &LocalMember) -> Survey {
    let mut survey = state.table.read(|table| Survey {
        name: Some(own.name.clone()),
        cluster: Some(own.cluster),
        first_token: first_token(table, own),
        admitted: table.admitted_names().into_iter().collect(),
        members: (table.members())
            .map(|member| SurveyedMember {
                node: member.node,
                name: table.member_name(member.node).cloned(),
                peer: member.info.peer.clone(),
            })
            .collect(),
        wall_ms: state.clock.wall_ms(),
    });
    if let Some(plan) = own.plan.as_ref().filter(|_| survey.members.is_empty()) {
        survey.admitted = plan.members.iter().filter_map(|m| m.name.clone()).collect();
    }
    survey
}

/// The table alone is not enough: it is empty after a start without a checkpoint.
fn first_token(table: &LockTable, own: &LocalMember) -> u64 {
    table.first_token().max(own.first_token)
}

/// Returns `true` if the cluster of the node `other` has taken the place of the cluster of `own`.
fn supersedes(other: &Survey, own: &Survey) -> bool {
    let admits = |cluster: &Survey, node: &Survey| {
        (node.name.as_ref()).is_some_and(|name| cluster.admitted.contains(name))
    };
    // The operator removes the names of machines that are not expected back. The node from which
    // the cluster was recovered still has its name. A name that is only pending proves nothing.
    let has_joined = own.members.is_empty() || own.members.iter().any(|m| m.name == other.name);
    other.first_token > own.first_token
        && (admits(other, own) || (admits(own, other) && has_joined))
}

pub(crate) struct Seeds {
    pub(crate) state: Arc<NodeState>,
    pub(crate) peers: PeerClient,
    pub(crate) own: Arc<LocalMember>,
    /// The configured seeds. Only a node that has some can be superseded.
    pub(crate) configured: Vec<String>,
    /// The addresses of `--join`, which only serve to find members.
    pub(crate) join: Vec<String>,
}

impl Seeds {
    /// Runs the first survey of a node with seeds. Call it before consensus runs, so that a
    /// superseded node neither votes nor grants. Such a node marks its data directory at `path`.
    pub(crate) async fn check_at_start(
        &self,
        disk: &dyn Disk,
        path: &Path,
    ) -> Result<(), DataDirError> {
        if !self.configured.is_empty()
            && let Err(reason) = self.survey().await
        {
            tracing::error!("{reason}");
            Mark::Superseded.write(disk, path)?;
            let marker = Mark::Superseded.path_in(path);
            return Err(DataDirError::Superseded { marker });
        }
        Ok(())
    }

    /// Surveys the seeds while there is no leader, a member is unreachable, or a name is pending.
    pub(crate) async fn run(self) {
        if self.configured.is_empty() && self.join.is_empty() {
            return;
        }
        let mut leader = self.state.leader.subscribe();
        let mut pause = PAUSE_MIN;
        loop {
            sleep(pause).await;
            let idle_since = Instant::now();
            // After a restore the other names are pending. Their machines may be restored too.
            let has_pending = |table: &LockTable| table.pending_names().next().is_some();
            if !self.state.table.read(has_pending) {
                tokio::select! {
                    biased;
                    () = self.peers.endpoint().unreachable.notified() => {}
                    _ = leader.wait_for(|leader| *leader == LeaderHint::None) => {}
                }
            }
            pause = if idle_since.elapsed() > PAUSE_MAX {
                PAUSE_MIN
            } else {
                (pause * 2).min(PAUSE_MAX)
            };
            if let Err(reason) = self.survey().await {
                return self.state.shutdown.request(reason);
            }
        }
    }

    /// Surveys the seeds once. Fails if another cluster has superseded this node's cluster.
    async fn survey(&self) -> Result<(), StopReason> {
        let mut addresses = [self.configured.as_slice(), &self.join].concat();
        if !self.configured.is_empty() {
            // The machine on which the cluster was recovered need not be a seed.
            let book = &self.peers.endpoint().addresses;
            addresses.extend(book.nodes().into_iter().filter_map(|node| book.get(node)));
        }
        for reply in survey_all(self.peers.endpoint(), &addresses).await.0 {
            match reply.survey.cluster {
                Some(cluster) if cluster == self.own.cluster => self.learn(reply),
                Some(_) if self.is_superseded_by(&reply.survey) => {
                    return Err(StopReason::Superseded { by: reply.address });
                }
                Some(_) if self.state.log_throttle.allow(0, "foreign seed") => tracing::warn!(
                    seed = reply.address,
                    "a seed belongs to another cluster; hint: stop the nodes of the obsolete cluster, or correct the seeds"
                ),
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    fn is_superseded_by(&self, other: &Survey) -> bool {
        evermind_lock::mutant!(SupersededKeepsServing: return false);
        !self.configured.is_empty() && supersedes(other, &describe(&self.state, &self.own))
    }

    /// Takes addresses and names from a node of this cluster. Every connection to such an address
    /// still has to pass the handshake, so a clone or a stale reply does no harm.
    fn learn(&self, reply: Surveyed) {
        let (state, book) = (&self.state, &self.peers.endpoint().addresses);
        let (node, peer) = (reply.contact.node, &reply.contact.info.peer);
        let members = &reply.survey.members;
        let listed = members.iter().map(|member| (member.node, &member.peer));
        for (node, peer) in std::iter::once((node, peer)).chain(listed) {
            let is_removed = state.table.read(|table| table.is_removed(node));
            if node != state.id && !is_removed && !peer.is_empty() && book.get(node).is_none() {
                book.set(node, peer.clone());
                self.peers.connect(node);
            }
        }
        let names = members
            .iter()
            .filter_map(|m| Some((m.node, m.name.clone()?)));
        state.peers.hear_names(names);
        book.set_found(node, reply.target);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The survey of the node `members[0]`.
    fn survey(first_token: u64, members: &[&str], pending: &[&str]) -> Survey {
        let name = |text: &&str| text.parse().ok();
        let member = |text| SurveyedMember {
            node: 1,
            name: name(text),
            peer: String::new(),
        };
        Survey {
            name: name(&members[0]),
            cluster: None,
            first_token,
            admitted: members.iter().chain(pending).filter_map(name).collect(),
            members: members.iter().map(member).collect(),
            wall_ms: 0,
        }
    }

    #[test]
    fn only_a_newer_cluster_that_shares_a_member_supersedes() {
        let own = survey(5, &["b", "a"], &["x"]);
        assert!(supersedes(&survey(6, &["y"], &["b"]), &own));
        assert!(supersedes(&survey(6, &["a"], &[]), &own));
        assert!(!supersedes(&survey(4, &["a"], &["b"]), &own));
        assert!(!supersedes(&survey(6, &["x"], &[]), &own));
    }
}
