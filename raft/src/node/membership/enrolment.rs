//! Enrolment of a node with an empty data directory: it bootstraps a cluster or joins one.
//!
//! Bootstrap must never happen by accident. Two nodes that lost their disks would otherwise form a
//! quorum of the old cluster and grant its locks a second time. So it requires `--found` on one
//! node, and every initial member must confirm that it belongs to no cluster:
//!
//! 1. The bootstrapping node proposes a random cluster id, which each node stores durably.
//! 2. When all have accepted, it records the bootstrap and notifies each node.
//!
//! A single initial member has no peers to check with, and may have lost its disk after an earlier
//! bootstrap. So it first listens for nodes that list it as a member.
//!
//! If two nodes bootstrap concurrently, the lower id wins: a node that has stored it rejects the
//! other. A bootstrapping node that has stored a proposal continues with that id. So only one id
//! passes step 1, and it never changes afterwards.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::command::NodeId;
use evermind_storage::data_dir::{ClusterId, DataDir, DataDirError, Enrolment};
use evermind_storage::disk::Disk;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::admission::NoMembers;
use crate::node::lifecycle::config::{JoinConfig, StartError};
use crate::peer::{
    Contact, EnrolReply, EnrolRequest, Listen, PeerEndpoint, Replaces, ask, serve_questions,
};

const BOOTSTRAP_WITHIN: Duration = Duration::from_secs(2);

/// Delay before a single-node cluster bootstraps. If this node belonged to a cluster and lost its
/// disk, its former peers can connect during the delay, which prevents the bootstrap.
const LISTEN_ALONE: Duration = Duration::from_millis(1_500);

/// Timeout of a join request. Long, because the contacted member may have to wait for an election.
const JOIN_WITHIN: Duration = Duration::from_secs(12);

const RETRY_AFTER: Duration = Duration::from_millis(200);

const LOG_AFTER: Duration = Duration::from_secs(5);

const LOG_EVERY: Duration = Duration::from_mins(1);

/// A node that belongs to no cluster yet.
pub(crate) struct Newcomer<'a> {
    /// The configured node id; 0 for a joining node.
    pub(crate) me: NodeId,
    pub(crate) initial_members: &'a BTreeMap<NodeId, String>,
    pub(crate) bootstraps: bool,
    pub(crate) join: Option<&'a JoinConfig>,
    pub(crate) disk: &'a dyn Disk,
    pub(crate) dir: Mutex<&'a mut DataDir>,
    /// The transport for connections to peers, used only until this node has a cluster id.
    pub(crate) endpoint: &'a PeerEndpoint,
    /// Rejects peer connections, and records any peer that lists this node as a member.
    pub(crate) nobody: &'a NoMembers,
    /// Set if the data directory could not be written.
    pub(crate) failure: Mutex<Option<DataDirError>>,
}

impl Newcomer<'_> {
    /// Joins or bootstraps a cluster. Returns the other members' addresses after a join, and none
    /// after a bootstrap. `new_cluster` is a random cluster id, used if this node bootstraps.
    pub(crate) async fn enrol(
        &self,
        listener: &mut dyn Listen,
        new_cluster: ClusterId,
    ) -> Result<BTreeMap<NodeId, String>, StartError> {
        if let Some(join) = self.join {
            return self.join(join).await;
        }
        let found = async {
            let bootstraps =
                self.bootstraps || matches!(self.enrolment(), Enrolment::Bootstrapping(_));
            if !bootstraps || !self.bootstrap(new_cluster).await? {
                std::future::pending::<()>().await;
            }
            Ok::<_, StartError>(())
        };
        let is_done =
            || matches!(self.enrolment(), Enrolment::Member(_)) || self.failure.lock().is_some();
        let reply = |_: &Contact, request: EnrolRequest| self.reply(&request);
        let waiting = async {
            // The nodes of a new cluster do not start at the same moment.
            sleep(LOG_AFTER).await;
            loop {
                self.log_waiting();
                sleep(LOG_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            result = found => result?,
            () = serve_questions(self.endpoint, listener, reply, is_done) => {}
            () = waiting => {}
        }
        match self.failure.lock().take() {
            Some(error) => Err(error.into()),
            None => Ok(BTreeMap::new()),
        }
    }

    fn enrolment(&self) -> Enrolment {
        self.dir.lock().enrolment()
    }

    fn set(&self, node: NodeId, enrolment: Enrolment) -> Result<(), DataDirError> {
        self.dir.lock().enrol(self.disk, node, enrolment)
    }

    fn log_waiting(&self) {
        if !self.bootstraps {
            tracing::warn!(
                "this node's data directory is empty, and it belongs to no cluster; hint: for a new cluster, start \
                 one of its nodes with --found; to join a cluster, or to replace a node that lost its disk, get a \
                 token with `evermind cluster token`, and start this node with --join and --join-token-file"
            );
        }
    }

    /// Replies to a peer's bootstrap or join request. May block on a write to the data directory.
    fn reply(&self, request: &EnrolRequest) -> EnrolReply {
        let me = self.me;
        let (node, cluster, is_final) = match *request {
            EnrolRequest::Propose { cluster, node } => (node, cluster, false),
            EnrolRequest::Bootstrap { cluster, node } => (node, cluster, true),
            EnrolRequest::Join { .. } | EnrolRequest::JoinReplacing { .. } => {
                return EnrolReply::NotNow("the contacted node belongs to no cluster".to_owned());
            }
        };
        if node != me {
            return EnrolReply::Refused(format!("its --node-id is {me}, but {node} was expected"));
        }
        let enrolment = match self.enrolment() {
            Enrolment::Bootstrapping(own) | Enrolment::Member(own) if own == cluster => {
                return EnrolReply::Accepted;
            }
            Enrolment::Bootstrapping(_) | Enrolment::Member(_) => {
                return EnrolReply::Refused(
                    "it already belongs to another cluster, or is bootstrapping one".to_owned(),
                );
            }
            Enrolment::Proposed(own) if is_final && own == cluster => Enrolment::Member(cluster),
            // The cluster may have run meanwhile, with votes of this node that are now forgotten.
            _ if is_final => {
                return EnrolReply::Refused(
                    "it has lost its data directory since the bootstrap began".to_owned(),
                );
            }
            Enrolment::Proposed(own) if own < cluster => return EnrolReply::Outbid,
            Enrolment::None | Enrolment::Proposed(_) => Enrolment::Proposed(cluster),
        };
        match self.set(me, enrolment) {
            Ok(()) => EnrolReply::Accepted,
            Err(error) => {
                let reply = EnrolReply::NotNow(error.to_string());
                *self.failure.lock() = Some(error);
                reply
            }
        }
    }

    /// Bootstraps the cluster. Returns `false` if another node's concurrent bootstrap wins.
    async fn bootstrap(&self, new_cluster: ClusterId) -> Result<bool, StartError> {
        let me = self.me;
        let others = || {
            let initial_members = self.initial_members.iter();
            initial_members.filter(move |(node, _)| **node != me)
        };
        let cluster = match self.enrolment() {
            // An id from an earlier start or from another node: both may bootstrap the same
            // cluster.
            Enrolment::Bootstrapping(cluster) | Enrolment::Proposed(cluster) => cluster,
            Enrolment::None | Enrolment::Member(_) => new_cluster,
        };
        if !matches!(self.enrolment(), Enrolment::Bootstrapping(_)) {
            self.set(me, Enrolment::Proposed(cluster))?;
            for (node, address) in others() {
                let node = *node;
                let request = EnrolRequest::Propose { cluster, node };
                if !self.ask_until_accepted(node, address, &request).await? {
                    return Ok(false);
                }
            }
            if self.initial_members.len() == 1 {
                sleep(LISTEN_ALONE).await;
            }
            if let Some(by) = self.nobody.claimed_by() {
                return Err(StartError::HasCluster { by });
            }
            // This step has no await, so no other proposal can interleave.
            if self.enrolment() != Enrolment::Proposed(cluster) {
                return Ok(false);
            }
            self.set(me, Enrolment::Bootstrapping(cluster))?;
        }
        for (node, address) in others() {
            let node = *node;
            let request = EnrolRequest::Bootstrap { cluster, node };
            self.ask_until_accepted(node, address, &request).await?;
        }
        tracing::info!(
            nodes = self.initial_members.len(),
            "bootstrapped the cluster"
        );
        Ok(true)
    }

    /// Resends a bootstrap request until `node` accepts. `false` if another node's bootstrap wins.
    async fn ask_until_accepted(
        &self,
        node: NodeId,
        address: &str,
        request: &EnrolRequest,
    ) -> Result<bool, StartError> {
        let mut logged_at = None;
        loop {
            let why = match ask(self.endpoint, address, request, BOOTSTRAP_WITHIN).await {
                Ok(EnrolReply::Accepted) => return Ok(true),
                Ok(EnrolReply::Outbid) => return Ok(false),
                Ok(EnrolReply::Refused(why)) => {
                    return Err(StartError::NotBootstrapped { node, why });
                }
                Ok(EnrolReply::NotNow(why)) => why,
                Ok(EnrolReply::Joined { .. }) => "unexpected reply".to_owned(),
                Err(error) => error.to_string(),
            };
            if logged_at.is_none_or(|at: Instant| at.elapsed() >= LOG_EVERY) {
                logged_at = Some(Instant::now());
                tracing::info!(node, address, %why, "waiting for an initial member");
            }
            sleep(RETRY_AFTER).await;
        }
    }

    async fn join(&self, join: &JoinConfig) -> Result<BTreeMap<NodeId, String>, StartError> {
        let (token, role) = (join.token, join.role);
        let request = match token.replaces() {
            Replaces::ByAddress => EnrolRequest::Join { token, role },
            replaces => EnrolRequest::JoinReplacing {
                token,
                role,
                replaces,
            },
        };
        let mut logged_at = None;
        loop {
            for address in &join.members {
                let why = match ask(self.endpoint, address, &request, JOIN_WITHIN).await {
                    Ok(EnrolReply::Joined {
                        cluster,
                        node,
                        peers,
                    }) => {
                        self.set(node, Enrolment::Member(cluster))?;
                        tracing::info!(node, "joined the cluster");
                        return Ok(peers.into_iter().collect());
                    }
                    Ok(EnrolReply::Refused(why)) => return Err(StartError::NotJoined { why }),
                    Ok(EnrolReply::NotNow(why)) => why,
                    Ok(EnrolReply::Accepted | EnrolReply::Outbid) => "unexpected reply".to_owned(),
                    Err(error) => error.to_string(),
                };
                if logged_at.is_none_or(|at: Instant| at.elapsed() >= LOG_EVERY) {
                    logged_at = Some(Instant::now());
                    tracing::warn!(address, %why, "cannot join the cluster yet");
                }
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::sync::Arc;

    use evermind_storage::disk::RealDisk;

    use super::*;
    use crate::node::testing;
    use crate::peer::AddressBook;

    #[test]
    fn a_disk_that_has_not_seen_the_proposal_does_not_complete_a_bootstrap() {
        let path = tempfile::tempdir().unwrap();
        let mut dir = DataDir::open(&RealDisk, path.path(), Some(1), 1, 1, None).unwrap();
        let nobody = Arc::<NoMembers>::default();
        let newcomer = Newcomer {
            me: 1,
            initial_members: &BTreeMap::new(),
            bootstraps: false,
            join: None,
            disk: &RealDisk,
            dir: Mutex::new(&mut dir),
            endpoint: &PeerEndpoint::new(
                testing::identity(),
                AddressBook::default(),
                nobody.clone(),
            ),
            nobody: &nobody,
            failure: Mutex::default(),
        };
        let (cluster, node) = ([7; 16], 1);
        let bootstrap = || newcomer.reply(&EnrolRequest::Bootstrap { cluster, node });
        assert!(matches!(bootstrap(), EnrolReply::Refused(_)));
        newcomer.reply(&EnrolRequest::Propose { cluster, node });
        assert!(matches!(bootstrap(), EnrolReply::Accepted));
    }
}
