//! The nodes of a run, with their disks, network and clocks.
//!
//! A node is addressed by its id at the bootstrap, also after it has rejoined under a new id.

mod deployment;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use evermind_harness::client::Client;
use evermind_harness::cluster::NODES;
use evermind_harness::http::{Answer, Connection, Request};
use evermind_harness::ports::{Ports, redis_address};
use evermind_harness::process::{EVERMIND, NodeProcess, stripped};
use evermind_harness::until::until;
use nix::sys::signal::Signal;
use serde_json::Value;

use self::deployment::{Deployment, Machine};
use crate::setup::{Clocks, RATES, Setup};
use crate::system::image::Images;
use crate::system::lan::{Lan, REDIS_PORT};
use crate::system::name_server::NameServer;

const READY_TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// A running node answers a status request at once; a stopped one must not delay the row.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// A cluster. Fields are dropped in order: processes before their disks and network.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) api_key: String,
    pub(crate) admin_token: String,
    nodes: Vec<NodeProcess>,
    /// The network between the nodes, if the row needs one.
    pub(crate) lan: Option<Lan>,
    /// The nodes' DNS server, if the row needs one.
    pub(crate) name_server: Option<NameServer>,
    /// The nodes' disks, if the row needs them.
    pub(crate) images: Option<Images>,
    pub(crate) deployment: Deployment,
    variables: Vec<(String, OsString)>,
    dir: PathBuf,
    _ports: Ports,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct View {
    /// The current id of the node.
    pub(crate) id: u64,
    pub(crate) leads: bool,
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
    pub(crate) applied: u64,
}

impl Cluster {
    /// Prepares the environment of the nodes in an empty directory, and starts none.
    pub(crate) fn prepare(setup: &Setup, dir: &Path) -> Self {
        if setup.clocks == Clocks::Rates {
            for (id, rate) in RATES {
                let text = format!("+0 x{rate}\n");
                std::fs::write(dir.join(format!("clock-{id}")), text).expect("a file for a clock");
            }
        }
        let ports = Ports::reserve();
        let lan = setup
            .network
            .then(|| Lan::create(ports.block(), setup.voters));
        let images = setup
            .image_mib
            .map(|mib| Images::create(dir, mib, setup.voters));
        let name_server = setup.dns.then(|| NameServer::start(ports.block(), dir));
        let machines = (1..=setup.voters).map(|id| machine(id, setup, lan.as_ref(), &ports));
        let deployment = Deployment::create(setup, machines.collect(), dir);
        let nodes = (1..)
            .zip(&deployment.machines)
            .map(|(id, machine)| {
                let node_dir = dir.join(format!("node-{id}"));
                std::fs::create_dir_all(&node_dir).expect("a directory for a node");
                let data_dir = node_dir.join("data");
                let arguments = deployment.serve_arguments(id, machine, &data_dir);
                let log = dir.join(format!("node-{id}.stderr"));
                NodeProcess::new(id, machine.http, data_dir, log, arguments)
            })
            .collect();
        Self {
            api_key: deployment.secrets.api_key.clone(),
            admin_token: deployment.secrets.admin_token.clone(),
            nodes,
            lan,
            name_server,
            images,
            deployment,
            variables: setup.variables(dir),
            dir: dir.to_owned(),
            _ports: ports,
        }
    }

    pub(crate) fn start(&self) {
        for id in self.ids() {
            self.launch(id);
        }
        self.deployment.bootstrap();
        self.await_ready();
        for id in self.ids() {
            let view = until("the node has the API key", READY_TIMEOUT, || self.view(id));
            assert_eq!(view.id, id, "ids follow the order of the seeds");
        }
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Starts a stopped node on its data, without waiting for it.
    pub(crate) fn launch(&self, id: u64) {
        let mut command = match &self.lan {
            Some(lan) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", &lan.namespace(id)]);
                command.arg(&*EVERMIND);
                command
            }
            None => match &self.name_server {
                Some(server) => server.command(&*EVERMIND),
                None => Command::new(&*EVERMIND),
            },
        };
        for (name, value) in &self.variables {
            let value = value.to_string_lossy().replace("{node}", &id.to_string());
            command.env(name, value);
        }
        self.node(id).start_as(stripped(command));
    }

    /// Starts a stopped node, and waits until it is ready.
    pub(crate) fn restart(&self, id: u64) {
        self.launch(id);
        self.await_node_ready(id);
    }

    pub(crate) fn node(&self, id: u64) -> &NodeProcess {
        let found = self.nodes.iter().find(|node| node.id == id);
        found.expect("a node of this cluster")
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.http).collect()
    }

    pub(crate) fn peer(&self, id: u64) -> SocketAddr {
        self.deployment.machines[usize::try_from(id - 1).expect("a small id")].peer
    }

    pub(crate) fn redis(&self, id: u64) -> SocketAddr {
        self.deployment.machines[usize::try_from(id - 1).expect("a small id")].redis
    }

    pub(crate) fn client(&self, id: u64) -> Client {
        Client {
            address: self.node(id).http,
            api_key: self.api_key.clone(),
        }
    }

    pub(crate) fn kill(&self, id: u64) {
        self.node(id).kill();
    }

    /// Kills all nodes at one moment. Otherwise the survivors would replace a killed leader within
    /// milliseconds, and commit another entry.
    pub(crate) fn kill_all(&self) {
        for id in self.ids() {
            if self.node(id).is_running() {
                self.node(id).signal(Signal::SIGSTOP);
            }
        }
        for id in self.ids() {
            self.kill(id);
        }
    }

    /// SIGSTOP. Returns when every thread is stopped.
    pub(crate) fn pause(&self, id: u64) {
        self.node(id).signal(Signal::SIGSTOP);
        until(&format!("node {id} is stopped"), STATUS_TIMEOUT, || {
            self.node(id).is_stopped().then_some(())
        });
    }

    pub(crate) fn resume(&self, id: u64) {
        self.node(id).signal(Signal::SIGCONT);
    }

    /// SIGTERM. Returns the exit status, or `None` if the node does not exit in time.
    pub(crate) fn terminate(&self, id: u64, within: Duration) -> Option<ExitStatus> {
        self.node(id).signal(Signal::SIGTERM);
        self.node(id).exit(within)
    }

    pub(crate) fn running(&self) -> Vec<u64> {
        let running = self.nodes.iter().filter(|node| node.is_running());
        running.map(|node| node.id).collect()
    }

    pub(crate) fn await_ready(&self) {
        for id in self.running() {
            self.await_node_ready(id);
        }
    }

    pub(crate) fn await_node_ready(&self, id: u64) {
        until(&format!("node {id} is ready"), READY_TIMEOUT, || {
            assert!(
                self.node(id).is_running(),
                "node {id} exited during startup: {}",
                self.last_log_lines(id)
            );
            let answer = self.get(id, "/readyz");
            answer.filter(|answer| answer.status == 200)
        });
    }

    /// The leader on which a majority of the voters agree, all of them in `ids`.
    pub(crate) fn leader_among(&self, ids: &[u64]) -> u64 {
        until("a majority agrees on a leader", LEADER_TIMEOUT, || {
            self.leader_now(ids)
        })
    }

    pub(crate) fn leader(&self) -> u64 {
        self.leader_among(&self.ids())
    }

    fn leader_now(&self, ids: &[u64]) -> Option<u64> {
        let views: Vec<(u64, View)> = ids
            .iter()
            .filter_map(|id| Some((*id, self.view(*id)?)))
            .collect();
        let (head, of) = views.iter().find(|(_, view)| view.leads)?;
        let agree = views
            .iter()
            .filter(|(_, view)| view.leader == Some(of.id) && view.term == of.term);
        (agree.count() > self.nodes.len() / 2).then_some(*head)
    }

    pub(crate) fn followers(&self) -> Vec<u64> {
        let leader = self.leader();
        self.ids().into_iter().filter(|id| *id != leader).collect()
    }

    pub(crate) fn term(&self) -> u64 {
        let views = self.ids().into_iter().filter_map(|id| self.view(id));
        views.map(|view| view.term).max().unwrap_or_default()
    }

    pub(crate) fn view(&self, id: u64) -> Option<View> {
        let answer = self.get(id, "/v1/cluster")?;
        if answer.status != 200 {
            return None;
        }
        let body: Value = answer.json();
        Some(View {
            id: body["id"].as_u64()?,
            leads: body["role"] == "leader",
            leader: body["leader"].as_u64(),
            term: body["term"].as_u64()?,
            applied: body["appliedIndex"].as_u64()?,
        })
    }

    pub(crate) fn get(&self, id: u64, path: &str) -> Option<Answer> {
        let mut connection = Connection::open(self.node(id).http).ok()?;
        let request = Request::get(path).bearer(&self.api_key);
        connection.call(&request, STATUS_TIMEOUT).ok()
    }

    /// The number of occurrences of `text` in a node's log, since its first start.
    pub(crate) fn reports(&self, id: u64, text: &str) -> u64 {
        self.node(id).log_text().matches(text).count() as u64
    }

    pub(crate) fn last_log_lines(&self, id: u64) -> String {
        let text = self.node(id).log_text();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(3)..].join(" | ")
    }
}

/// The other two nodes of a cluster of three.
pub(crate) fn others(id: u64) -> Vec<u64> {
    NODES.into_iter().filter(|other| *other != id).collect()
}

fn machine(id: u64, setup: &Setup, lan: Option<&Lan>, ports: &Ports) -> Machine {
    let number = u8::try_from(id).expect("a small id");
    // The host of a seed is the node's name. Without DNS, each node needs its own IP address.
    let ip = Ipv4Addr::new(127, 0, 0, if setup.dns { 1 } else { number });
    let loopback = |offset: u8| SocketAddr::from((ip, ports.port(offset.into())));
    let http = lan.map_or_else(|| loopback(number), |lan| lan.http(id));
    let redis = lan.map_or_else(|| redis_address(http), |_| (http.ip(), REDIS_PORT).into());
    let peer = lan.map_or_else(|| loopback(10 + number), |lan| lan.peer(id));
    let seed = if setup.dns {
        format!("n{id}.evermind.test:{}", peer.port())
    } else {
        peer.to_string()
    };
    Machine {
        http,
        redis,
        peer,
        seed,
    }
}
