//! Clusters that start from the file of `evermind init`, with names and self-issued certificates.
//!
//! Each machine has a loopback address of its own, which is also its name, and uses the default
//! ports. The nodes accept plain HTTP too, which the clients of this harness use by default. The
//! numbers 1 to 5 identify machines: the cluster may give their nodes other ids.

use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::thread;

use super::arguments::random_hex;
use super::operator::COMMAND_TIMEOUT;
use super::{NODES, SPARES, TestCluster};
use crate::command::run;
use crate::ports::Ports;
use crate::process::NodeProcess;
use crate::worker_threads;

const HTTP_PORT: u16 = 7600;
pub(super) const PEER_PORT: u16 = 7610;
pub(super) const REDIS_PORT: u16 = 7800;

impl TestCluster {
    /// Runs `init`, `serve` on three machines and `cluster bootstrap`, and waits for readiness.
    pub fn start_named() -> Self {
        let cluster = Self::prepare_named(&[]);
        cluster.start_and_bootstrap();
        cluster
    }

    /// Runs `evermind init` for machines 1 to 3, and starts nothing. All five machines get the same
    /// `serve` arguments, including `more`, except for their names, data directories and workers.
    pub fn prepare_named(more: &[&str]) -> Self {
        let dir = tempfile::Builder::new().prefix("evermind-test-").tempdir();
        let (dir, ports) = (dir.unwrap(), Ports::reserve());
        let [high, low] = ports.block().to_be_bytes();
        let nodes = NODES.into_iter().chain(SPARES).map(|machine| {
            let ip = Ipv4Addr::new(127, 100 + high, low, u8::try_from(machine).unwrap());
            let data_dir = dir.path().join(format!("node-{machine}"));
            let mut arguments: Vec<OsString> = vec!["serve".into()];
            for (flag, value) in [
                ("--config", dir.path().join("node.toml").into()),
                ("--name", ip.to_string().into()),
                ("--worker-threads", worker_threads::of_node(machine).into()),
                ("--data-dir", data_dir.clone().into()),
            ] {
                arguments.extend([flag.into(), value]);
            }
            arguments.extend(more.iter().chain(&["--insecure-http"]).map(OsString::from));
            let log = dir.path().join(format!("node-{machine}.log"));
            let http = SocketAddr::from((ip, HTTP_PORT));
            NodeProcess::new(machine, http, data_dir, log, arguments)
        });
        let mut cluster = Self {
            test: thread::current().name().unwrap_or("?").to_owned(),
            api_key: format!("evk_{}", random_hex()),
            admin_token: String::new(),
            nodes: nodes.collect(),
            dir: Some(dir),
            ports,
            is_named: true,
        };
        let mut init = cluster.operator(&["init", "--out"]);
        init.arg(cluster.node_file());
        init.args(NODES.map(|machine| cluster.name(machine)));
        let ended = run(init, COMMAND_TIMEOUT);
        assert!(ended.status.success(), "{ended:?}");
        let contexts = fs::read_to_string(cluster.dir().join("contexts.toml")).unwrap();
        let (_, token) = contexts.split_once("admin-token = \"").unwrap();
        cluster.admin_token = token.split_once('"').unwrap().0.into();
        cluster
    }

    /// The file that `evermind init` wrote, which all nodes read.
    pub fn node_file(&self) -> PathBuf {
        self.dir().join("node.toml")
    }
}
