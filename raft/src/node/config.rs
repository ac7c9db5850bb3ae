//! The configuration of a node, and its startup errors.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::time::clock::{Clocks, SystemClocks};
use super::waiting::Waiting;
use crate::peer::{Connect, Listen, Secret, Tcp, Wrap};
use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::{KeyHash, NodeId};
use evermind_lock::names::{NodeName, TenantId};
use evermind_lock::table::ApplyBudget;
use evermind_storage::blocking::BlockingExecutor;
use evermind_storage::data_dir::{DataDirError, IF_EVERY_LOG_IS_LOST, REPLACE_OR_RESTORE};
use evermind_storage::disk::Disk;
use evermind_storage::log::{LogOpenError, LogOptions};
use evermind_storage::restore::RestoreError;
use evermind_storage::state_machine::{StateOpenError, TableEngine};

/// The configuration of a node.
pub struct NodeConfig {
    /// The name of this node. Must match the name stored in a data directory that has data.
    pub name: NodeName,
    /// The peer addresses (`host:port`) at which this node looks for its cluster, at every start.
    pub seeds: Vec<String>,
    /// Reports why an empty node waits, and passes it bootstrap requests.
    pub waiting: Waiting,
    /// Directory for the log, checkpoint and snapshots. Created if missing.
    pub data_dir: PathBuf,
    /// The listener for peer connections. The caller binds it, so that a port conflict fails early.
    pub peer_listener: Box<dyn Listen>,
    /// The `host:port` at which peers reach `peer_listener`.
    pub advertise_peer: String,
    /// The `http://host:port` at which clients reach this node. Shown by `/v1/cluster`.
    pub advertise_http: String,
    /// The region label of this node; may be empty.
    pub region: String,
    /// Leader priority, from 0 to 100. The leader transfers leadership to a node with a higher
    /// priority, and such a node campaigns first.
    pub leader_preference: u8,
    /// Time after which this node, as leader, replaces an unresponsive voter with an up-to-date
    /// learner. `None` disables automatic replacement.
    pub replace_dead_after: Option<Duration>,
    /// Time for which every member must run a newer binary before this node, as leader, raises the
    /// cluster version. `None` disables automatic upgrades.
    pub auto_upgrade_after: Option<Duration>,
    /// The shared secret that authenticates peers.
    pub cluster_secret: Option<Secret>,
    /// The transport security (TLS or none) for connections to other nodes.
    pub peer_security: Arc<dyn Wrap>,
    /// The prefix of displayed lock names. Used only at bootstrap.
    pub global_prefix: String,
    /// The hash of an initial API key to create, and the tenant (lock namespace) that owns it.
    pub bootstrap_key: Option<(KeyHash, TenantId)>,
    /// Log compaction thresholds.
    pub log_kept: LogKept,
}

/// Log compaction thresholds. Tests lower them to get snapshots sooner.
#[derive(Debug, Clone, Copy)]
pub struct LogKept {
    /// A snapshot is taken and the log compacted once the log has grown by this many bytes
    /// (default: 64 MiB) since the last snapshot, or by that snapshot's size if it is larger.
    pub bytes: u64,
    /// Number of log entries kept after a snapshot has covered them (default: 10,000). A follower
    /// that needs older entries is sent the snapshot instead.
    pub entries: u64,
    /// The most bytes that those entries may take (default: 64 MiB), because a tenant chooses their
    /// size.
    pub covered_bytes: u64,
}

impl Default for LogKept {
    fn default() -> Self {
        Self {
            bytes: 64 << 20,
            entries: 10_000,
            covered_bytes: 64 << 20,
        }
    }
}

/// The disk, network, clocks and randomness that a node uses. The simulator substitutes its own.
pub struct Environment {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// Runs blocking work.
    pub executor: Arc<dyn BlockingExecutor>,
    /// Stores the checkpoint of the lock table.
    pub tables: Arc<dyn TableEngine>,
    /// Segment and cache sizes of the log.
    pub log: LogOptions,
    /// The maximum total of expired leases and timed-out waits that one log entry removes. Must be
    /// equal on all nodes.
    pub apply_budget: ApplyBudget,
    /// The highest version at which a new cluster starts. The simulator lowers it to test upgrades.
    pub first_cluster_version: u8,
    /// Connects to peers.
    pub connector: Arc<dyn Connect>,
    /// The clocks of the machine.
    pub clocks: Arc<dyn Clocks>,
    /// Fills a buffer with random bytes, for data directory ids, cluster ids and handshake nonces.
    pub random: Random,
}

pub(crate) type Random = Arc<dyn Fn(&mut [u8]) + Send + Sync>;

impl Default for Environment {
    fn default() -> Self {
        Self {
            disk: Arc::new(evermind_storage::disk::RealDisk),
            executor: Arc::new(evermind_storage::blocking::ThreadExecutor),
            tables: Arc::new(evermind_storage::state_machine::SledTables),
            log: LogOptions::default(),
            apply_budget: ApplyBudget::default(),
            first_cluster_version: CLUSTER_VERSION_MAX,
            connector: Arc::new(Tcp),
            clocks: Arc::new(SystemClocks),
            // Disk ids and handshake proofs are worthless without randomness.
            random: Arc::new(|bytes| {
                getrandom::fill(bytes).expect("the system provides randomness");
            }),
        }
    }
}

/// An error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An initial member refused the bootstrap.
    #[error("the cluster was not bootstrapped, because node {node} refused: {why}")]
    NotBootstrapped {
        /// The member that refused.
        node: NodeId,
        /// The reason that the member gave.
        why: String,
    },
    /// The TLS certificate does not cover the node's name, so peers would reject it.
    #[error("this node is named {0}, but its TLS certificate does not cover that name")]
    NameNotCovered(NodeName),
    /// The backup of a bootstrap could not be written.
    #[error("cannot restore the backup")]
    Restore(#[from] RestoreError),
    /// This binary does not support the cluster version.
    #[error(
        "the cluster version is {0}, but this binary supports versions up to {CLUSTER_VERSION_MAX}"
    )]
    TooOld(u8),
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The data directory was used before, but its Raft log is missing.
    #[error("this node has run before, but its log is missing: {} has no segment files", path.display())]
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
    /// openraft failed to start.
    #[error("failed to start Raft: {0}")]
    Consensus(String),
}

impl StartError {
    /// Returns `true` if a restart would fail with the same error.
    pub fn needs_operator(&self) -> bool {
        !matches!(
            self,
            Self::DataDir(
                DataDirError::Io { .. }
                    | DataDirError::InUse { .. }
                    | DataDirError::Unwritable { .. }
            ) | Self::Log(LogOpenError::Io(_))
                | Self::StateMachine(StateOpenError::Io { .. } | StateOpenError::Table { .. })
                | Self::Restore(_)
                | Self::Consensus(_)
        )
    }

    /// Returns the error of the file system, if a failed operation on a file is the cause.
    pub fn io_error(&self) -> Option<&io::Error> {
        match self {
            Self::DataDir(
                DataDirError::Io { source, .. } | DataDirError::Unwritable { source, .. },
            )
            | Self::StateMachine(StateOpenError::Io { source, .. }) => Some(source),
            Self::Log(LogOpenError::Io(failed)) => Some(&failed.error),
            _ => None,
        }
    }

    /// Returns advice for the operator on how to fix the error, if there is any.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::NotBootstrapped { .. } => Some(format!(
                "if the cluster has never served requests, empty the data directories of all initial members and start again; if \
                 this node was a member of a running cluster, the node has lost its data: {REPLACE_OR_RESTORE}"
            )),
            Self::NameNotCovered(name) => Some(format!(
                "issue a certificate for {name}; then start the node again, with the same data directory"
            )),
            Self::Restore(_) => Some(
                "no cluster was created; fix the error, start the node again, and repeat the bootstrap".to_owned(),
            ),
            Self::TooOld(_) => Some("start the node with a newer version of the binary".to_owned()),
            Self::DataDir(error) => error.hint(),
            Self::LogMissing { .. } => Some(format!(
                "{IF_EVERY_LOG_IS_LOST}. Otherwise {REPLACE_OR_RESTORE}"
            )),
            Self::Log(error) => error.hint(),
            Self::StateMachine(error) => error.hint(),
            Self::Consensus(_) => None,
        }
    }
}
