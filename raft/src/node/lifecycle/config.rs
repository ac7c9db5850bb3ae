//! The configuration of a node, and why it may not start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::node::time::clock::{Clocks, SystemClocks};
use crate::peer::{Connect, JoinToken, Listen, PeerConfig, Secret, Tcp, Wrap};
use evermind_lock::command::{KeyHash, NodeId};
use evermind_lock::level::LEVEL_MAX;
use evermind_lock::member::Role;
use evermind_lock::names::IdentityId;
use evermind_lock::table::ApplyBudget;
use evermind_storage::blocking::BlockingExecutor;
use evermind_storage::data_dir::{DataDirError, REPLACE_OR_RESTORE};
use evermind_storage::disk::Disk;
use evermind_storage::log::{LogOpenError, LogOptions};
use evermind_storage::state_machine::{StateOpenError, TableEngine};

/// The beginning of the reason for which a node with the address of a member is refused.
pub(crate) const ADDRESS_IN_USE: &str = "address_in_use";

/// The configuration of a node.
pub struct NodeConfig {
    /// The id of this node in `initial_cluster`. `None` for a node that joins: the cluster gives it one.
    /// Checked against the data directory at every later start.
    pub node_id: Option<NodeId>,
    /// The directory of its log, checkpoint and snapshots. Created if it is missing.
    pub data_dir: PathBuf,
    /// Accepts peers. The caller binds the port, so that an occupied port is reported before
    /// anything starts.
    pub peer_listener: Box<dyn Listen>,
    /// `host:port` under which peers reach `peer_listener`.
    pub advertise_peer: String,
    /// `http://host:port` under which clients reach this node. Shown by `/v1/cluster`.
    pub advertise_http: String,
    /// The operator's label for the place of this node; may be empty.
    pub region: String,
    /// How much this node is to lead, from 0 to 100. The leader hands over to a node with a higher number. 0:
    /// this node leads only if no other can.
    pub leader_preference: u8,
    /// While this node leads, a learner that has caught up takes the place of a voter that has been silent for so
    /// long. `None`: only an operator replaces nodes.
    pub replace_dead_after: Option<Duration>,
    /// While this node leads, it raises the level once every member has run a newer version for so long. `None`:
    /// only an operator does.
    pub auto_level_after: Option<Duration>,
    /// The ids and peer addresses (`host:port`) of all founding members, including this one. The
    /// addresses are used at every start, the ids only at the first.
    pub initial_cluster: BTreeMap<NodeId, String>,
    /// Whether this node founds the cluster if its data directory is empty. One node must.
    pub founds: bool,
    /// The cluster to join if the data directory is empty.
    pub join: Option<JoinConfig>,
    /// The secret that peers must prove.
    pub cluster_secret: Option<Secret>,
    /// Secures the connections to other nodes.
    pub peer_security: Arc<dyn Wrap>,
    /// The prefix of displayed lock names. Used only when the cluster is formed.
    pub global_prefix: String,
    /// The hash of the operator's first API key, and its identity.
    pub bootstrap_key: Option<(KeyHash, IdentityId)>,
    /// When the log is compacted.
    pub log_kept: LogKept,
}

/// How a node joins a running cluster.
#[derive(Debug, Clone)]
pub struct JoinConfig {
    /// The peer addresses (`host:port`) of some members. One of them must be up.
    pub members: Vec<String>,
    /// The operator's consent.
    pub token: JoinToken,
    /// What the node is to be.
    pub role: Role,
}

/// How much log a node keeps. Tests use less than the default, to get snapshots sooner.
#[derive(Debug, Clone, Copy)]
pub struct LogKept {
    /// The size in bytes from which on a snapshot replaces the log: the limit that is documented
    /// for operators.
    pub bytes: u64,
    /// The entries that are kept behind a snapshot. A peer that lags further is sent the snapshot.
    pub entries: u64,
}

impl Default for LogKept {
    fn default() -> Self {
        Self {
            bytes: 64 << 20,
            entries: 10_000,
        }
    }
}

/// Every time that depends on the network between the nodes. The numbers only make sense together.
/// Nodes with different timing can work together, and may then be unavailable more often.
#[derive(Debug, Clone, Copy)]
pub struct Timing {
    /// The name of the profile.
    pub profile: &'static str,
    /// The time between two heartbeats.
    pub heartbeat: Duration,
    /// The shortest election timeout.
    pub election_min: Duration,
    /// The longest election timeout.
    pub election_max: Duration,
    /// From the loss of a leader to the next grant, if the first election succeeds. Advice on leases allows for it.
    pub failover: Duration,
    /// A new node votes after it has kept up for this long.
    pub promotion: Duration,
    /// A member that has been silent for this long may lose its place to a node at its address.
    pub lost: Duration,
    /// A leader that has heard no majority for this long takes no requests. Neither does a follower that has not
    /// heard its leader for this long. An early "no leader" is better than an unknown outcome later. Well above
    /// the election timeout, so that a busy machine does not refuse requests that it could serve.
    pub silence: Duration,
    /// A node that has acknowledged nothing for this long is considered dead, and its waiting clients are
    /// skipped until they return. That it can still connect to the leader is not enough: it applies only what
    /// the leader sends, so a grant would never reach its client.
    ///
    /// Longer than `silence`, for which such a node serves clients, and longer than the pause in which a leader
    /// tests whether it still reaches a majority (`quorum_loss_probe_interval`).
    pub dead: Duration,
    /// The time limits of connections.
    pub peers: &'static PeerConfig,
}

impl Timing {
    /// For nodes with a round trip of a few milliseconds.
    pub const LAN: Self = Self {
        profile: "lan",
        heartbeat: Duration::from_millis(175),
        election_min: Duration::from_millis(200),
        election_max: Duration::from_millis(350),
        failover: Duration::from_secs(1),
        promotion: Duration::from_secs(10),
        lost: Duration::from_secs(30),
        silence: Duration::from_millis(1_500),
        dead: Duration::from_millis(1_600),
        peers: &PeerConfig::LAN,
    };

    /// For nodes with a round trip of 60 to 150 ms.
    pub const WAN: Self = Self {
        profile: "wan",
        heartbeat: Duration::from_millis(300),
        election_min: Duration::from_millis(600),
        election_max: Duration::from_millis(1_200),
        failover: Duration::from_secs(3),
        promotion: Duration::from_secs(20),
        lost: Duration::from_secs(30),
        silence: Duration::from_secs(5),
        dead: Duration::from_millis(5_500),
        peers: &PeerConfig::WAN,
    };

    /// The shortest time between an append of the leader and an election, unless the leader
    /// transfers its leadership. It consists of the leader's lease, which lasts for the longest
    /// election timeout, and the shortest timeout.
    pub(crate) fn silence_min(self) -> Duration {
        self.election_max + self.election_min
    }
}

/// Everything that a simulation replaces.
pub struct Environment {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// Runs work that blocks.
    pub executor: Arc<dyn BlockingExecutor>,
    /// Stores the checkpoint of the lock table.
    pub tables: Arc<dyn TableEngine>,
    /// The sizes of the log's files.
    pub log: LogOptions,
    /// How many expired leases and waits one entry ends. The same on every node of a cluster.
    pub apply_budget: ApplyBudget,
    /// Connects to peers.
    pub connector: Arc<dyn Connect>,
    /// The clocks of the machine.
    pub clocks: Arc<dyn Clocks>,
    /// Fills a buffer with bytes that never repeat, for disk ids and nonces.
    pub random: Random,
}

/// See [`Environment::random`].
pub(crate) type Random = Arc<dyn Fn(&mut [u8]) + Send + Sync>;

impl Default for Environment {
    fn default() -> Self {
        Self {
            disk: Arc::new(evermind_storage::disk::RealDisk),
            executor: Arc::new(evermind_storage::blocking::ThreadExecutor),
            tables: Arc::new(evermind_storage::state_machine::SledTables),
            log: LogOptions::default(),
            apply_budget: ApplyBudget::default(),
            connector: Arc::new(Tcp),
            clocks: Arc::new(SystemClocks),
            // Without randomness neither a disk's number nor a proof means anything.
            random: Arc::new(|bytes| getrandom::fill(bytes).expect("the system gives randomness")),
        }
    }
}

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node id is 0.
    #[error("a node's id is 1 or more")]
    NodeId,
    /// The node is not a founding member.
    #[error("node {node} is not in the initial cluster, which has {members:?}")]
    NotAMember {
        /// This node.
        node: NodeId,
        /// The founding members.
        members: Vec<NodeId>,
    },
    /// The node would found a second cluster if it lost its disk: it founded one alone, and others have joined.
    #[error("--found is set, and other nodes have joined this one")]
    StillFounds,
    /// The data directory is empty, and nothing says which cluster the node belongs to.
    #[error("the data directory is empty, and neither --initial-cluster nor --join is set")]
    NoCluster,
    /// A founding node does not agree.
    #[error("the cluster was not founded, because node {node} refuses: {why}")]
    NotFounded {
        /// The node that refuses.
        node: NodeId,
        /// Its reason.
        why: String,
    },
    /// The node would found a second cluster, because it has lost its disk.
    #[error(
        "the cluster was not founded: node {by} belongs to a cluster that has this node as a member"
    )]
    HasCluster {
        /// The node that says so.
        by: NodeId,
    },
    /// The cluster does not let the node join.
    #[error("the cluster does not let this node join: {why}")]
    NotJoined {
        /// The reason.
        why: String,
    },
    /// The other nodes would refuse this one.
    #[error("the TLS certificate is not that of node {node}, which this node is")]
    WrongCertificate {
        /// This node.
        node: NodeId,
    },
    /// The cluster has a higher level than this program knows.
    #[error("the cluster is at level {0}, and this program knows levels up to {LEVEL_MAX}")]
    TooOld(u8),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A node that has run before has no log.
    #[error("{} has no segment, but this node has run before: its log is missing", path.display())]
    LogMissing {
        /// The directory of the log.
        path: PathBuf,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] LogOpenError),
    /// The state machine cannot be restored.
    #[error(transparent)]
    StateMachine(#[from] StateOpenError),
    /// openraft does not start.
    #[error("consensus does not start: {0}")]
    Consensus(String),
}

impl StartError {
    /// Whether a restart would end in the same way.
    pub fn needs_operator(&self) -> bool {
        !matches!(
            self,
            Self::DataDir(
                DataDirError::Io { .. }
                    | DataDirError::InUse { .. }
                    | DataDirError::Unwritable { .. }
            ) | Self::Log(LogOpenError::Io(_))
                | Self::StateMachine(StateOpenError::Io { .. } | StateOpenError::Table { .. })
                | Self::Consensus(_)
        )
    }

    /// Returns what the operator can do about the error.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::NodeId => Some("--node-id 1".to_owned()),
            Self::NotAMember { .. } => Some(
                "--initial-cluster lists every founding node as id=host:port, including this one"
                    .to_owned(),
            ),
            Self::NoCluster => Some(
                "for a new cluster, set --node-id and --initial-cluster; to join one, set --join and \
                 --join-token-file"
                    .to_owned(),
            ),
            Self::StillFounds => Some(
                "remove --found: if this node lost its disk, it would found a second cluster, and grant locks that are \
                 held in this one"
                    .to_owned(),
            ),
            Self::HasCluster { .. } => Some(format!(
                "this node has lost its data: {REPLACE_OR_RESTORE}"
            )),
            Self::NotFounded { .. } => Some(format!(
                "if the cluster has never served, empty the data directories of all founding nodes and start again; if \
                 this node belonged to it, its data is lost: {REPLACE_OR_RESTORE}"
            )),
            Self::NotJoined { why } if why.starts_with(ADDRESS_IN_USE) => Some(
                "give this node another --advertise-peer, or stop the other node and use a token that replaces it".to_owned(),
            ),
            Self::NotJoined { .. } => {
                Some("make a new token with `evermind cluster token`".to_owned())
            }
            Self::WrongCertificate { node } => Some(format!(
                "`evermind tls sign --node {node}=HOST` makes one; then start the node again, with the same data \
                 directory"
            )),
            Self::TooOld(_) => Some("start the node with a newer version".to_owned()),
            Self::DataDir(error) => error.hint(),
            Self::LogMissing { .. } => Some(REPLACE_OR_RESTORE.to_owned()),
            Self::Log(error) => error.hint(),
            Self::StateMachine(error) => error.hint(),
            Self::Consensus(_) => None,
        }
    }
}
