//! A node: the real code on a simulated machine.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use evermind_api::{Access, AdminTokens, App, Limits};
use evermind_lock::names::IdentityId;
use evermind_lock::table::ApplyBudget;
use evermind_raft::node::{Environment, JoinConfig, LogKept, Node, NodeConfig, Timing};
use evermind_raft::peer::{Connect, PeerStream, Plain, Secret};
use evermind_storage::log::LogOptions;
use openraft::base::BoxFuture;

use crate::clock::HostClock;
use crate::disk::{DATA_DIR, HostDisk};
use crate::net::{HostId, Net};
use crate::rng::Rng;

/// The machines of a cluster of three nodes. Every larger cluster has them too.
pub const NODES: [HostId; 3] = [1, 2, 3];
/// The port for clients.
pub const HTTP_PORT: u16 = 80;
/// The port for peers.
pub const PEER_PORT: u16 = 70;
/// The configured API key.
pub const API_KEY: &str = "evermind-simulation-key-0123456789abcdef";
/// The token of the admin API.
pub const ADMIN_TOKEN: &str = "evermind-simulation-admin-token-0123456789abcdef";
/// The identity of the configured API key.
pub const IDENTITY: &str = "sim";

/// The reason why a process exited on its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ended {
    /// The node failed to start, with this error.
    NotStarted(String),
    /// The node stopped after starting, with this error.
    Stopped(String),
}

/// The visible state of a process.
#[derive(Default)]
pub struct Seen {
    /// The node, once it has started.
    pub node: Option<Node>,
    /// The exit reason, once the process has exited on its own.
    pub ended: Option<Ended>,
}

/// A handle to a simulated process. Clones share their state.
#[derive(Clone, Default)]
pub struct Process(Arc<Mutex<Seen>>);

impl Process {
    /// Locks and returns the process's current state.
    pub fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The environment of a process.
pub struct Machine {
    /// The id of the machine.
    pub id: HostId,
    /// The id of the node; `None` if the cluster assigns it when the node joins.
    pub node: Option<u64>,
    /// The peer addresses of the initial members, by node id.
    pub initial_cluster: BTreeMap<u64, String>,
    /// True if the node bootstraps the cluster when its disk is empty.
    pub bootstraps: bool,
    /// The silence after which a learner replaces a voter; `None` disables replacements.
    pub replace_dead_after: Option<Duration>,
    /// The simulated network.
    pub net: Net,
    /// The machine's disk.
    pub disk: HostDisk,
    /// The machine's clocks.
    pub clock: HostClock,
    /// The process's random number stream.
    pub rng: Rng,
    /// The node's log retention.
    pub log_kept: LogKept,
    /// The work budget of one log entry.
    pub apply_budget: ApplyBudget,
    /// The settings for joining a cluster; `None` for an initial member.
    pub join: Option<JoinConfig>,
    /// The node's timing profile.
    pub timing: Timing,
    /// The node's leader priority.
    pub leader_preference: u8,
}

/// The peer address of a machine.
pub fn address(id: HostId) -> String {
    format!("n{id}:{PEER_PORT}")
}

/// Timing with faster membership changes than in production, because simulated runs are short.
pub const TIMING: Timing = Timing {
    promotion: Duration::from_millis(700),
    lost: Duration::from_secs(2),
    ..Timing::LAN
};

struct Dialer {
    from: HostId,
    net: Net,
}

impl Connect for Dialer {
    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        let (from, net) = (self.from, self.net.clone());
        Box::pin(async move {
            let to = address
                .strip_prefix('n')
                .and_then(|rest| rest.split(':').next())
                .and_then(|id| id.parse().ok())
                .ok_or(io::ErrorKind::NotFound)?;
            let stream = net.connect(from, to, PEER_PORT).await?;
            Ok(Box::new(stream) as PeerStream)
        })
    }
}

impl Machine {
    /// Runs the equivalent of `evermind serve` on this machine until it exits.
    pub async fn run(self, process: Process) {
        let ended = self.serve(&process).await;
        process.seen().ended = Some(ended);
    }

    async fn serve(self, process: &Process) -> Ended {
        let refused = |error: io::Error| Ended::NotStarted(error.to_string());
        let peers = match self.net.listen(self.id, PEER_PORT) {
            Ok(listener) => listener,
            Err(error) => return refused(error),
        };
        let callers = match self.net.listen(self.id, HTTP_PORT) {
            Ok(listener) => listener,
            Err(error) => return refused(error),
        };
        let identity = IdentityId::new(IDENTITY).expect("a valid identity");
        let config = NodeConfig {
            node_id: self.node,
            data_dir: PathBuf::from(DATA_DIR),
            peer_listener: Box::new(peers),
            advertise_peer: address(self.id),
            advertise_http: format!("http://n{}", self.id),
            initial_cluster: self.initial_cluster.clone(),
            region: String::new(),
            leader_preference: self.leader_preference,
            replace_dead_after: self.replace_dead_after,
            auto_level_after: None,
            bootstraps: self.bootstraps,
            join: self.join.clone(),
            cluster_secret: Some(Secret::new(*b"a secret of the simulation")),
            peer_security: Arc::new(Plain),
            global_prefix: "Evermind".to_owned(),
            bootstrap_key: Some((evermind_api::hash(API_KEY.as_bytes()), identity)),
            log_kept: self.log_kept,
        };
        let random = self.rng.clone();
        let environment = Environment {
            disk: Arc::new(self.disk.now()),
            executor: Arc::new(self.disk.clone()),
            tables: Arc::new(self.disk.tables()),
            log: LogOptions {
                segment_bytes: 64 << 10,
                frame_bytes_max: 16 << 10,
                cache_bytes_max: 32 << 10,
            },
            apply_budget: self.apply_budget,
            connector: Arc::new(Dialer {
                from: self.id,
                net: self.net.clone(),
            }),
            clocks: Arc::new(self.clock.clone()),
            random: Arc::new(move |bytes| random.fill(bytes)),
        };
        let node = match Node::start_with(config, environment, self.timing, None).await {
            Ok(node) => node,
            Err(error) => {
                let causes = format!("{:#}", anyhow::Error::from(error));
                return Ended::NotStarted(causes);
            }
        };
        process.seen().node = Some(node.clone());
        let access = Access {
            admin: Some(AdminTokens::parse(ADMIN_TOKEN).expect("long enough")),
            ..Access::default()
        };
        let app = App::new(node.clone(), Limits::default(), access);
        tokio::select! {
            biased;
            reason = node.stopped() => Ended::Stopped(reason.to_string()),
            () = evermind_api::serve(callers, app, std::future::pending()) => {
                Ended::Stopped("the HTTP server stopped".to_owned())
            }
        }
    }
}
