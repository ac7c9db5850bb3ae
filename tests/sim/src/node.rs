//! A node: the real code on a simulated machine.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use evermind_api::{Access, AdminTokens, App, Gateway, Limits, MetricsAccess};
use evermind_lock::cluster_version::CLUSTER_VERSION_MIN;
use evermind_lock::names::{NodeName, TenantId};
use evermind_lock::table::ApplyBudget;
use evermind_raft::node::{Environment, LogKept, Node, NodeConfig, Timing, Waiting};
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
/// The port for Redis clients.
pub const REDIS_PORT: u16 = 63;
/// The port for peers.
pub const PEER_PORT: u16 = 70;
/// The configured API key.
pub const API_KEY: &str = "evermind-simulation-key-0123456789abcdef";
/// The token of the admin API.
pub const ADMIN_TOKEN: &str = "evermind-simulation-admin-token-0123456789abcdef";
/// The tenant of the configured API key.
pub const TENANT: &str = "sim";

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
    /// The reason why the node has no cluster, until it has started.
    pub waiting: Waiting,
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
    /// The name of the node.
    pub name: NodeName,
    /// The machine whose addresses the node advertises: usually its own.
    pub advertised: HostId,
    /// The only DNS zone that exists.
    pub zone: Zone,
    /// The peer addresses at which the node looks for its cluster.
    pub seeds: Vec<String>,
    /// The silence after which a learner replaces a voter; `None` disables replacements.
    pub replace_dead_after: Option<Duration>,
    /// True if the node serves Redis clients.
    pub has_redis: bool,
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
    /// The node's timing.
    pub timing: Timing,
    /// The node's leader priority.
    pub leader_preference: u8,
}

/// The name of the node on a machine.
pub fn name(id: HostId) -> NodeName {
    NodeName::new(&format!("n{id}")).expect("a valid name")
}

/// A DNS zone: the letter that precedes a machine's id in its host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Zone(char);

impl Zone {
    /// The zone in which host names equal node names.
    pub const FIRST: Self = Self('n');
    /// The zone after all addresses have changed.
    pub const MOVED: Self = Self('m');

    /// The peer address of a machine.
    pub fn address(self, id: HostId) -> String {
        format!("{}{id}:{PEER_PORT}", self.0)
    }
}

/// Timing with faster membership changes than in production, because simulated runs are short.
pub const TIMING: Timing = Timing {
    promotion: Duration::from_millis(700),
    replacement_delay: Duration::from_secs(2),
    ..Timing::DEFAULT
};

struct Dialer {
    from: HostId,
    zone: Zone,
    net: Net,
}

impl Connect for Dialer {
    fn connect(&self, address: String) -> BoxFuture<'static, io::Result<PeerStream>> {
        let (from, zone, net) = (self.from, self.zone, self.net.clone());
        Box::pin(async move {
            let to = address
                .strip_prefix(zone.0)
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
        let ended = Box::pin(self.serve(&process)).await;
        process.seen().ended = Some(ended);
    }

    async fn serve(self, process: &Process) -> Ended {
        let refused = |error: io::Error| Ended::NotStarted(error.to_string());
        let peers = match self.net.listen(self.id, PEER_PORT) {
            Ok(listener) => listener,
            Err(error) => return refused(error),
        };
        let mut callers = match self.net.listen(self.id, HTTP_PORT) {
            Ok(listener) => listener,
            Err(error) => return refused(error),
        };
        let tenant = TenantId::new(TENANT).expect("a valid tenant");
        let waiting = process.seen().waiting.clone();
        let config = NodeConfig {
            name: self.name.clone(),
            seeds: self.seeds.clone(),
            waiting: waiting.clone(),
            data_dir: PathBuf::from(DATA_DIR),
            peer_listener: Box::new(peers),
            advertise_peer: self.zone.address(self.advertised),
            advertise_http: format!("http://{}{}", self.zone.0, self.advertised),
            region: String::new(),
            leader_preference: self.leader_preference,
            replace_dead_after: self.replace_dead_after,
            auto_upgrade_after: None,
            cluster_secret: Some(Secret::new(*b"a secret of the simulation")),
            peer_security: Arc::new(Plain),
            global_prefix: "Evermind".to_owned(),
            bootstrap_key: Some((evermind_api::hash(API_KEY.as_bytes()), tenant)),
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
            first_cluster_version: CLUSTER_VERSION_MIN,
            connector: Arc::new(Dialer {
                from: self.id,
                zone: self.zone,
                net: self.net.clone(),
            }),
            clocks: Arc::new(self.clock.clone()),
            random: Arc::new(move |bytes| random.fill(bytes)),
        };
        let admin = Some(AdminTokens::parse(ADMIN_TOKEN).expect("long enough"));
        let started = tokio::select! {
            biased;
            started = Node::start_with(config, environment, self.timing, None) => started,
            () = evermind_api::serve_starting(&mut callers, waiting, admin.clone()) => {
                return Ended::Stopped("the HTTP server stopped".to_owned());
            }
        };
        let node = match started {
            Ok(node) => node,
            Err(error) => {
                let causes = format!("{:#}", anyhow::Error::from(error));
                return Ended::NotStarted(causes);
            }
        };
        process.seen().node = Some(node.clone());
        let (app, gateway) = App::with_gateway(node.clone(), Limits::default(), Access::default());
        app.reload(admin, MetricsAccess::Off, None);
        if self.has_redis {
            self.spawn_redis_listener(gateway);
        }
        tokio::select! {
            biased;
            reason = node.stopped() => Ended::Stopped(reason.to_string()),
            () = evermind_api::serve(callers, app, std::future::pending()) => {
                Ended::Stopped("the HTTP server stopped".to_owned())
            }
        }
    }

    fn spawn_redis_listener(&self, gateway: Gateway<Node>) {
        let listener = self.net.listen(self.id, REDIS_PORT).expect("a free port");
        let scripts = evermind_redis::ScriptPool::inline();
        let serving = evermind_redis::serve(
            listener,
            gateway,
            scripts,
            REDIS_PORT,
            std::future::pending(),
        );
        tokio::spawn(serving);
    }
}
