//! Starts a node: opens its data directory, then connects its parts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use evermind_lock::command::{MemberReport, NodeId};
use evermind_lock::level::LEVEL_MAX;
use evermind_lock::member::NodeInfo;
use evermind_storage::data_dir::{ClusterId, DataDir, DirLock, Enrolment};
use evermind_storage::disk::Disk;
use evermind_storage::entry::LogIdRecord;
use evermind_storage::log::LogStore;
use evermind_storage::state_machine::{CheckpointTask, Checkpointer, SnapshotStore};
use openraft::base::BoxFuture;
use parking_lot::Mutex;

use super::config::{Environment, NodeConfig, StartError, Timing};
use super::shutdown::{BackgroundTasks, Resources, SharedCheckpoints, StopReason};
use super::storage::Storage;
use crate::node::consensus::{self, Raft, initialize};
use crate::node::leader::elections;
use crate::node::leader::leader_tasks::{Bootstrap, LeaderTasks};
use crate::node::leader::leadership;
use crate::node::membership::admission::{NoMembers, PeerAdmission};
use crate::node::membership::enrolment::Newcomer;
use crate::node::membership::history_store::HistoryStore;
use crate::node::membership::members;
use crate::node::peer_handler::Handler;
use crate::node::reads::read_barrier::ReadBarrier;
use crate::node::state::NodeState;
use crate::node::writes::keep_alives::KeepAlives;
use crate::node::writes::lanes::Lanes;
use crate::node::writes::proposer;
use crate::node::{Inner, Node, tasks};
use crate::peer::{
    self, AddressBook, Connect, Listen, PeerClient, PeerEndpoint, PeerNetworkFactory, PeerStream,
};

impl Node {
    /// Starts a node on this machine's disk and clocks. Blocks the calling thread while the log and
    /// the checkpoint are read. With an empty data directory, waits until a cluster is formed.
    ///
    /// # Errors
    /// If the configuration is invalid, the data directory cannot be used, or the cluster refuses
    /// the join or bootstrap. See [`StartError::hint`].
    pub async fn start(
        config: NodeConfig,
        connector: Arc<dyn Connect>,
        timing: Timing,
    ) -> Result<Node, StartError> {
        let lock = DirLock::take(&config.data_dir)?;
        let environment = Environment {
            connector,
            ..Environment::default()
        };
        Self::start_with(config, environment, timing, Some(lock)).await
    }

    /// Starts a node with the disk, network and clocks in `environment`, for simulation.
    ///
    /// # Errors
    /// See [`Node::start`].
    pub async fn start_with(
        mut config: NodeConfig,
        environment: Environment,
        timing: Timing,
        lock: Option<DirLock>,
    ) -> Result<Node, StartError> {
        // 1. Open the storage. Nothing is applied before consensus runs.
        let storage = Storage::open(&config, &environment, lock)?;
        let mut dir = storage.dir;

        // 2. Wait until the node belongs to a cluster.
        let addresses = enrol(&mut config, &mut dir, &environment, timing, storage.has_log).await?;
        let id = dir.node();
        let table = storage.state_machine.handle();
        let clocks = Arc::clone(&environment.clocks);
        let (state, queue) =
            NodeState::new(id, dir.incarnation(), clocks, table, addresses.clone());
        state.statistics.expect_failover(timing.failover);
        let _ = storage.observer.0.set(Arc::clone(&state));

        // 3. Connect consensus and the peers.
        let histories = storage.histories;
        let admission = PeerAdmission {
            state: Arc::clone(&state),
            histories: Arc::clone(&histories),
        };
        let identity = identity(&config, &dir, storage.last);
        let mut endpoint = PeerEndpoint::new(identity, addresses, Arc::new(admission));
        endpoint.commit_notices = Arc::clone(&state.commit_notices);
        let terms = members::Terms::of(&config, timing);
        let endpoint = Arc::new(in_environment(endpoint, &config, &environment, timing));
        let peers = PeerClient::new(Arc::clone(&endpoint));
        let snapshots = storage.state_machine.snapshots();
        let failed = |error: &dyn std::fmt::Display| StartError::Consensus(error.to_string());
        let raft_config =
            consensus::config(timing, config.log_kept.entries).map_err(|error| failed(&error))?;
        let network = PeerNetworkFactory::new(peers.clone());
        let (log, state_machine) = (storage.log.clone(), storage.state_machine);
        let raft = Raft::build(id, Arc::new(raft_config), network, log, state_machine)
            .await
            .map_err(|error| failed(&error))?;
        let handler = Arc::new(Handler {
            state: Arc::clone(&state),
            raft: raft.clone(),
            snapshots: Arc::clone(&snapshots),
            endpoint: Arc::clone(&endpoint),
            histories: Arc::clone(&histories),
        });
        let bootstrap = bootstrap(&config, &dir);
        let bootstrap_key = config.bootstrap_key.as_ref().map(|(key, _)| *key);
        let server = peer::serve(endpoint, config.peer_listener, handler);
        raft.run();
        let initial_members = config.initial_cluster.keys().copied().collect();
        finish_bootstrap(
            &raft,
            &storage.log,
            initial_members,
            &mut dir,
            &*environment.disk,
        )
        .await?;

        // 4. Start the background tasks.
        let background = BackgroundTasks::default();
        let shared = || (Arc::clone(&state), raft.clone(), peers.clone());
        let read_barrier = ReadBarrier::start(Arc::clone(&state), raft.clone(), peers.clone());
        let is_caught_up = Arc::new(AtomicBool::new(false));
        start_cluster_tasks(&background, shared(), terms);
        start_peer_tasks(&background, &state, &peers, &histories, &storage.log);
        let proposer = proposer::run(Arc::clone(&state), raft.clone(), peers.clone(), queue);
        background.spawn(proposer);
        let leader_tasks =
            LeaderTasks::new(Arc::clone(&state), raft.clone(), bootstrap, timing.dead);
        background.spawn(leader_tasks.run());
        background.spawn(tasks::catch_up::run(
            Arc::clone(&state),
            read_barrier.clone(),
            bootstrap_key,
            Arc::clone(&is_caught_up),
        ));
        let log = (storage.log.clone(), config.log_kept.bytes);
        start_snapshot_tasks(&background, &state, &raft, log, snapshots);
        let checkpoints = start_checkpoints(&state, storage.checkpointer, &environment);
        background.spawn(tasks::checkpoints::run(
            state.applied.subscribe(),
            state.table.clone(),
            Arc::clone(&checkpoints),
        ));

        Ok(Node {
            inner: Arc::new(Inner {
                keep_alives: KeepAlives::start(Arc::clone(&state)),
                lanes: Lanes::new(timing.lane_scale),
                state,
                raft,
                peers,
                histories,
                read_barrier,
                is_caught_up,
                timing: timing.profile,
                executor: Arc::clone(&environment.executor),
                listings: Arc::default(),
                resources: Resources {
                    server: Mutex::new(Some(server)),
                    background,
                    checkpoints,
                    log: storage.log,
                    _dir: dir,
                },
            }),
        })
    }
}

async fn finish_bootstrap(
    raft: &Raft,
    log: &LogStore,
    initial_members: BTreeSet<NodeId>,
    dir: &mut DataDir,
    disk: &dyn Disk,
) -> Result<(), StartError> {
    if let Enrolment::Bootstrapping(cluster) = dir.enrolment() {
        initialize(raft, log, initial_members).await?;
        dir.enrol(disk, dir.node(), Enrolment::Member(cluster))?;
    }
    Ok(())
}

/// Returns the initial cluster settings, which this node proposes as leader if they are missing.
fn bootstrap(config: &NodeConfig, dir: &DataDir) -> Bootstrap {
    Bootstrap {
        global_prefix: config.global_prefix.clone(),
        api_key: config.bootstrap_key.clone(),
        report: MemberReport {
            node: dir.node(),
            disk: dir.disk_id(),
            info: info(config),
        },
    }
}

fn info(config: &NodeConfig) -> NodeInfo {
    NodeInfo {
        http: config.advertise_http.clone(),
        peer: config.advertise_peer.clone(),
        region: config.region.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        level: LEVEL_MAX,
    }
}

fn start_peer_tasks(
    background: &BackgroundTasks,
    state: &Arc<NodeState>,
    peers: &PeerClient,
    histories: &Arc<HistoryStore>,
    log: &LogStore,
) {
    let (known, synced) = (Arc::clone(histories), log.watch_synced());
    background.spawn(tasks::members::run(Arc::clone(state), peers.clone(), known));
    background.spawn(tasks::disk_history::run(
        Arc::clone(state),
        peers.clone(),
        Arc::clone(histories),
        synced,
    ));
    let stall = tasks::disk_stall::run(Arc::clone(state), log.clone(), Arc::clone(histories));
    background.spawn(stall);
    background.spawn(tasks::log_failure::run(Arc::clone(state), log.clone()));
}

fn start_cluster_tasks(
    background: &BackgroundTasks,
    (state, raft, peers): (Arc<NodeState>, Raft, PeerClient),
    terms: members::Terms,
) {
    let members::Terms {
        timing, preference, ..
    } = terms;
    background.spawn(members::run(Arc::clone(&state), raft.clone(), terms));
    let elections = elections::run(Arc::clone(&state), raft.clone(), timing, preference);
    background.spawn(elections);
    background.spawn(tasks::heartbeats::run(raft.clone(), timing.heartbeat));
    background.spawn(tasks::disk_stall::step_down(
        Arc::clone(&state),
        raft.clone(),
    ));
    background.spawn(tasks::backoff::run(raft.clone(), peers.clone()));
    background.spawn(leadership::run(state, raft, peers, timing));
}

fn start_snapshot_tasks(
    background: &BackgroundTasks,
    state: &Arc<NodeState>,
    raft: &Raft,
    (log, log_bytes_kept): (LogStore, u64),
    snapshots: Arc<SnapshotStore>,
) {
    background.spawn(tasks::compaction::run(
        state.applied.subscribe(),
        raft.clone(),
        log,
        Arc::clone(&snapshots),
        log_bytes_kept,
    ));
    background.spawn(tasks::snapshot_repair::run(
        Arc::clone(state),
        raft.clone(),
        snapshots,
    ));
}

fn start_checkpoints(
    state: &Arc<NodeState>,
    checkpointer: Checkpointer,
    environment: &Environment,
) -> SharedCheckpoints {
    let state = Arc::clone(state);
    let failed = move |error| {
        state
            .shutdown
            .request(StopReason::Checkpoint(Arc::new(error)));
    };
    let checkpoints = CheckpointTask::start(checkpointer, &*environment.executor, failed);
    Arc::new(Mutex::new(Some(checkpoints)))
}

/// Fails if the TLS certificate was not issued for `node`. Skips id 0 (not assigned yet).
fn check_certificate(config: &NodeConfig, node: NodeId) -> Result<(), StartError> {
    if node == 0 || config.peer_security.is_own(node) {
        return Ok(());
    }
    Err(StartError::WrongCertificate { node })
}

/// Waits until the node belongs to a cluster. Returns the known addresses of the other members.
async fn enrol(
    config: &mut NodeConfig,
    dir: &mut DataDir,
    environment: &Environment,
    timing: Timing,
    has_log: bool,
) -> Result<AddressBook, StartError> {
    check_certificate(config, config.node_id.unwrap_or(dir.node()))?;
    let joined = join_or_bootstrap(config, dir, environment, timing, has_log).await?;
    check_certificate(config, dir.node())?;
    let mut known = config.initial_cluster.clone();
    known.remove(&dir.node());
    known.extend(joined);
    Ok(AddressBook::new(known))
}

/// Joins or bootstraps a cluster if necessary. Returns the peer addresses learned from a member.
async fn join_or_bootstrap(
    config: &mut NodeConfig,
    dir: &mut DataDir,
    environment: &Environment,
    timing: Timing,
    has_log: bool,
) -> Result<BTreeMap<NodeId, String>, StartError> {
    let is_enrolled = match dir.enrolment() {
        Enrolment::Member(_) => true,
        // It has written the first entry already.
        Enrolment::Bootstrapping(_) => has_log,
        Enrolment::None | Enrolment::Proposed(_) => false,
    };
    if is_enrolled {
        return Ok(BTreeMap::new());
    }
    if config.join.is_none() {
        let members = &config.initial_cluster;
        match config.node_id {
            Some(0) => return Err(StartError::NodeId),
            Some(node) if members.contains_key(&node) => {}
            Some(node) if !members.is_empty() => {
                let members = members.keys().copied().collect();
                return Err(StartError::NotAMember { node, members });
            }
            _ => return Err(StartError::NoCluster),
        }
    }
    let mut new_cluster = ClusterId::default();
    (environment.random)(&mut new_cluster);
    let mut listener = std::mem::replace(&mut config.peer_listener, Box::new(NoListener));
    let identity = identity(config, dir, None);
    let nobody = Arc::<NoMembers>::default();
    let endpoint = PeerEndpoint::new(identity, AddressBook::default(), nobody.clone());
    let endpoint = in_environment(endpoint, config, environment, timing);
    let newcomer = Newcomer {
        me: config.node_id.unwrap_or_default(),
        initial_members: &config.initial_cluster,
        bootstraps: config.bootstraps,
        join: config.join.as_ref(),
        endpoint: &endpoint,
        nobody: &nobody,
        disk: &*environment.disk,
        dir: Mutex::new(dir),
        failure: Mutex::default(),
    };
    let enrolled = newcomer.enrol(&mut *listener, new_cluster).await;
    config.peer_listener = listener;
    enrolled
}

/// A placeholder for `NodeConfig::peer_listener` while a join or bootstrap uses the real listener.
struct NoListener;

impl Listen for NoListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(PeerStream, SocketAddr)>> {
        Box::pin(std::future::pending())
    }
}

/// Returns the details that this node sends in peer handshakes. `last` is its last log entry.
fn identity(config: &NodeConfig, dir: &DataDir, last: Option<LogIdRecord>) -> peer::Identity {
    peer::Identity {
        cluster: dir.enrolment().settled(),
        node: dir.node(),
        history: dir.history(last),
        info: info(config),
        secret: config.cluster_secret.clone(),
    }
}

fn in_environment(
    mut endpoint: PeerEndpoint,
    config: &NodeConfig,
    environment: &Environment,
    timing: Timing,
) -> PeerEndpoint {
    endpoint.config = timing.peers.clone();
    endpoint.connector = Arc::clone(&environment.connector);
    endpoint.wrap = Arc::clone(&config.peer_security);
    endpoint.leader_preference = config.leader_preference;
    let random = Arc::clone(&environment.random);
    endpoint.nonces = Arc::new(move |nonce| random(nonce));
    endpoint
}
