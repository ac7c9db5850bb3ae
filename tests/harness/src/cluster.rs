//! A cluster of three `evermind serve` processes, which are killed when the test ends.
//!
//! A cluster forms as an operator's does: the nodes have names and seeds, and wait for
//! `evermind cluster bootstrap`. Only [`TestCluster::start_named`] adds TLS, which costs CPU time.

mod arguments;
pub mod held_lock;
mod members;
mod named;
mod operator;
mod redis;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

pub use self::arguments::{Secrets, Serve, remove_flag, serve_arguments};
use super::client::Client;
use super::http::{Answer, Connection, Request};
use super::ports::Ports;
use super::process::{NodeProcess, evermind};
use super::until::{until, until_or};

/// The ids of the nodes.
pub const NODES: [u64; 3] = [1, 2, 3];
/// The ids of two spare nodes that can join. Clients are not given their addresses.
pub const SPARES: [u64; 2] = [4, 5];

/// The machine may run other tests and compilers. Otherwise a node is ready in less than 1 s.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// A running node responds immediately. A suspended one must not delay the test.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The lines of each log that a failed test prints. It also prints the path of the whole log.
const LOG_LINES_SHOWN: usize = 40;

/// A cluster of three nodes. All methods take `&self`, because tests kill and start nodes while
/// clients run.
#[derive(Debug)]
pub struct TestCluster {
    test: String,
    pub api_key: String,
    /// The admin token of every node.
    pub admin_token: String,
    nodes: Vec<NodeProcess>,
    dir: Option<TempDir>,
    ports: Ports,
    /// True if the nodes start from the file of `evermind init`.
    is_named: bool,
}

impl TestCluster {
    /// Starts a three-node cluster and waits until it is ready.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts three nodes with additional arguments, and waits until they are ready.
    pub fn start_with(more: &[&str]) -> Self {
        let cluster = Self::prepare_with(more);
        cluster.start_and_bootstrap();
        cluster
    }

    /// Starts a cluster whose only member is node 1, and waits until it is ready.
    pub fn start_alone() -> Self {
        let cluster = Self::prepare();
        let seed = cluster.peer_address(1).to_string();
        cluster.node(1).start_with("--seeds", &seed);
        cluster.bootstrap_as(evermind(), &[1]);
        cluster.await_ready();
        cluster
    }

    /// Starts the three stopped nodes of an existing cluster, and waits until they are ready.
    pub fn start_all(&self) {
        for id in NODES {
            self.node(id).start();
        }
        self.await_ready();
    }

    /// Kills every running node with SIGKILL.
    pub fn kill_all(&self) {
        self.nodes.iter().for_each(NodeProcess::kill);
    }

    /// Returns an `evermind` command that has the URLs of all nodes and the API key.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = evermind();
        command
            .args(arguments)
            .env("EVERMIND_BASE_URL", self.urls())
            .env("EVERMIND_API_KEY", &self.api_key);
        command
    }

    /// Prepares three nodes without starting them. Start them, then call [`Self::bootstrap`].
    pub fn prepare() -> Self {
        Self::prepare_with(&[])
    }

    /// Prepares three nodes with additional arguments.
    pub fn prepare_with(more: &[&str]) -> Self {
        let dir = tempfile::Builder::new()
            .prefix("evermind-test-")
            .tempdir()
            .unwrap();
        let ports = Ports::reserve();
        let Secrets {
            api_key,
            admin_token,
        } = Secrets::write(dir.path());
        let members = NODES.map(|id| peer_address(&ports, id).to_string());
        let nodes = NODES.into_iter().chain(SPARES);
        let nodes = nodes
            .map(|id| {
                let data_dir = dir.path().join(format!("node-{id}"));
                let log = dir.path().join(format!("node-{id}.log"));
                let http = http_address(&ports, id);
                let mut arguments = serve_arguments(&Serve {
                    id,
                    data_dir: &data_dir,
                    http,
                    peer: peer_address(&ports, id),
                    members: &members.join(","),
                    dir: dir.path(),
                });
                arguments.extend(more.iter().map(OsString::from));
                NodeProcess::new(id, http, data_dir, log, arguments)
            })
            .collect();
        let test = thread::current().name().unwrap_or("?").to_owned();
        Self {
            test,
            api_key,
            admin_token,
            nodes,
            dir: Some(dir),
            ports,
            is_named: false,
        }
    }

    pub fn node(&self, id: u64) -> &NodeProcess {
        self.nodes
            .iter()
            .find(|node| node.id == id)
            .expect("nodes are 1 to 5")
    }

    /// The three nodes whose addresses clients are given.
    fn known(&self) -> &[NodeProcess] {
        &self.nodes[..NODES.len()]
    }

    /// The directory of the cluster. It is deleted at the end, unless the test fails.
    pub fn dir(&self) -> &Path {
        self.dir.as_ref().expect("kept until drop").path()
    }

    /// A port of the reserved block that no node uses.
    pub fn spare_port(&self, which: u16) -> u16 {
        self.ports.port(6 + which)
    }

    /// The name of the node on a machine: `n1` to `n5`, or its IP address with `evermind init`.
    pub fn name(&self, machine: u64) -> String {
        if self.is_named {
            return self.node(machine).http.ip().to_string();
        }
        arguments::node_name(machine)
    }

    /// The peer address of node `id`.
    pub fn peer_address(&self, id: u64) -> SocketAddr {
        if self.is_named {
            return SocketAddr::new(self.node(id).http.ip(), named::PEER_PORT);
        }
        peer_address(&self.ports, id)
    }

    /// The HTTP address of every node, sorted by id.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.known().iter().map(|node| node.http).collect()
    }

    /// The address of every node, as the value of `--url`.
    pub fn urls(&self) -> String {
        let urls: Vec<_> = self
            .known()
            .iter()
            .map(|node| format!("http://{}", node.http))
            .collect();
        urls.join(",")
    }

    /// A client of one node.
    pub fn client(&self, id: u64) -> Client {
        Client {
            address: self.node(id).http,
            api_key: self.api_key.clone(),
        }
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&self, id: u64) {
        self.node(id).kill();
    }

    /// Suspends a node with SIGSTOP, and waits until it is stopped. Its sockets stay open.
    pub fn pause(&self, id: u64) {
        self.node(id).signal(Signal::SIGSTOP);
        // Signals are delivered asynchronously, and running threads continue until then.
        until(&format!("node {id} is stopped"), STATUS_TIMEOUT, || {
            self.node(id).is_stopped().then_some(())
        });
    }

    /// Resumes a node with SIGCONT.
    pub fn resume(&self, id: u64) {
        self.node(id).signal(Signal::SIGCONT);
    }

    /// Sends SIGTERM and returns the exit status, or `None` if the node does not exit in time.
    pub fn terminate(&self, id: u64, within: Duration) -> Option<ExitStatus> {
        self.node(id).signal(Signal::SIGTERM);
        self.node(id).exit(within)
    }

    /// Starts a stopped node on its existing data, and waits until it is ready.
    pub fn restart(&self, id: u64) {
        self.node(id).start();
        self.await_node_ready(id);
    }

    /// Waits until every running node is ready.
    pub fn await_ready(&self) {
        for id in self.running() {
            self.await_node_ready(id);
        }
    }

    fn await_node_ready(&self, id: u64) {
        until(&format!("node {id} is ready"), READY_TIMEOUT, || {
            assert!(
                self.node(id).is_running(),
                "node {id} exited during startup"
            );
            self.look(id, "/readyz")
                .filter(|answer| answer.status == 200)
        });
    }

    pub fn running(&self) -> Vec<u64> {
        self.nodes
            .iter()
            .filter(|node| node.is_running())
            .map(|node| node.id)
            .collect()
    }

    /// Waits for a leader that a majority agrees on.
    pub fn leader(&self) -> u64 {
        until("a majority agrees on a leader", LEADER_TIMEOUT, || {
            self.leader_now(&self.running())
        })
    }

    /// Waits for an agreed leader, querying only `ids`. Use it while other nodes are suspended.
    pub fn leader_among(&self, ids: &[u64]) -> u64 {
        until("two nodes agree on a leader", LEADER_TIMEOUT, || {
            self.leader_now(ids)
        })
    }

    fn leader_now(&self, ids: &[u64]) -> Option<u64> {
        let views: Vec<Value> = ids.iter().filter_map(|id| self.status(*id)).collect();
        let head = views.iter().find(|view| view["role"] == "leader")?;
        let agree = views
            .iter()
            .filter(|view| view["leader"] == head["id"] && view["term"] == head["term"])
            .count();
        if agree >= 2 {
            head["id"].as_u64()
        } else {
            None
        }
    }

    /// The running nodes except the leader.
    pub fn followers(&self) -> Vec<u64> {
        let leader = self.leader();
        self.running()
            .into_iter()
            .filter(|id| *id != leader)
            .collect()
    }

    /// The body of `GET /v1/cluster` from a node, or `None` if the request fails.
    pub fn status(&self, id: u64) -> Option<Value> {
        self.look(id, "/v1/cluster")
            .filter(|answer| answer.status == 200)
            .map(|a| a.json())
    }

    fn look(&self, id: u64, path: &str) -> Option<Answer> {
        let mut connection = Connection::open(self.node(id).http).ok()?;
        connection
            .call(&Request::get(path).bearer(&self.api_key), STATUS_TIMEOUT)
            .ok()
    }

    /// Waits until the replicated state has the address of every member.
    pub fn await_members_recorded(&self) {
        until(
            "each node has the address of every member",
            LEADER_TIMEOUT,
            || {
                self.running()
                    .iter()
                    .all(|id| {
                        self.status(*id).is_some_and(|view| {
                            view["members"].as_array().is_some_and(|members| {
                                members.len() == 3
                                    && members
                                        .iter()
                                        .all(|m| m["http"].as_str().is_some_and(|h| !h.is_empty()))
                            })
                        })
                    })
                    .then_some(())
            },
        );
    }

    /// Waits until a node's log contains `what`; `false` on timeout. Only for operator-facing
    /// messages.
    pub fn log_says(&self, id: u64, what: &str, within: Duration) -> bool {
        let found = || {
            self.node(id)
                .log_text()
                .to_lowercase()
                .contains(what)
                .then_some(())
        };
        until_or(within, found).is_some()
    }

    fn report(&self, dir: &Path) {
        for node in self.nodes.iter().filter(|node| node.log.exists()) {
            let text = node.log_text();
            let lines: Vec<&str> = text.lines().collect();
            let from = lines.len().saturating_sub(LOG_LINES_SHOWN);
            eprintln!(
                "--- the end of {} ({} lines)",
                node.log.display(),
                lines.len()
            );
            for line in &lines[from..] {
                eprintln!("{line}");
            }
        }
        eprintln!("--- logs and data are kept in {}", dir.display());
        if let Some(target) = test_target() {
            eprintln!("--- run again: cargo test --test {target} {}", self.test);
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.kill_all();
        if thread::panicking() {
            let dir = self.dir.take().expect("kept until drop").keep();
            self.report(&dir);
        }
    }
}

/// The test target that this process runs, which cargo names `TARGET-HASH`.
fn test_target() -> Option<String> {
    let program = std::env::current_exe().ok()?;
    let (target, hash) = program.file_name()?.to_str()?.rsplit_once('-')?;
    u64::from_str_radix(hash, 16).is_ok().then(|| target.into())
}

/// The port for clients is at offset 0 to 2, and at 15 and 16 for the spare nodes.
fn http_address(ports: &Ports, id: u64) -> SocketAddr {
    let id = u16::try_from(id).expect("1 to 5");
    let offset = if id > 3 { id + 11 } else { id - 1 };
    (Ipv4Addr::LOCALHOST, ports.port(offset)).into()
}

/// The port for peers is at offset 3 to 5, and at 17 and 18 for the spare nodes.
fn peer_address(ports: &Ports, id: u64) -> SocketAddr {
    let id = u16::try_from(id).expect("1 to 5");
    let offset = if id > 3 { id + 13 } else { id + 2 };
    (Ipv4Addr::LOCALHOST, ports.port(offset)).into()
}
