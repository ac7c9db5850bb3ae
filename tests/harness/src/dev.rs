//! A cluster that `evermind dev` runs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::client::Client;
use crate::command::Running;
use crate::ports::Ports;
use crate::process::{evermind, has_ended};
use crate::worker_threads;

pub const READY_TIMEOUT: Duration = Duration::from_secs(40);
pub const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// A development cluster, and the JSON that it printed.
pub struct Dev {
    pub running: Running,
    pub output: Value,
}

pub fn dev(ports: &Ports, data_dir: Option<&Path>) -> Command {
    let mut command = evermind();
    command.args(["dev", "--json", "--port", &ports.port(0).to_string()]);
    command.env(worker_threads::VARIABLE, worker_threads::list());
    if let Some(dir) = data_dir {
        command.arg("--data-dir").arg(dir);
    }
    command
}

impl Dev {
    pub fn start(ports: &Ports, data_dir: Option<&Path>) -> Self {
        Self::run(dev(ports, data_dir))
    }

    pub fn run(command: Command) -> Self {
        let mut running = Running::start(command);
        let Some(line) = running.line(READY_TIMEOUT) else {
            let status = running.exit(Duration::ZERO);
            panic!(
                "no line of JSON ({status:?}): {:?}",
                running.end(Duration::ZERO)
            );
        };
        let output = serde_json::from_str(&line).unwrap_or_else(|e| panic!("{e}: {line}"));
        Self { running, output }
    }

    pub fn client(&self, index: usize) -> Client {
        let endpoint = self.output["endpoints"][index]
            .as_str()
            .expect("an endpoint");
        let address = endpoint
            .strip_prefix("http://")
            .expect("a URL")
            .parse()
            .expect("an address");
        Client {
            address,
            api_key: self.api_key(),
        }
    }

    pub fn api_key(&self) -> String {
        self.secret("apiKey")
    }

    pub fn secret(&self, field: &str) -> String {
        self.output[field].as_str().expect("a secret").to_owned()
    }

    /// Creates an API key with a licence key, and returns the HTTP status.
    pub fn create_key(&self, licence_key: &str) -> u16 {
        let body = json!({ "licenceKey": licence_key });
        self.client(2).post("/api-key", &body).status
    }

    pub fn pids(&self) -> Vec<u32> {
        let nodes = self.output["nodes"].as_array().expect("nodes");
        nodes
            .iter()
            .map(|node| u32::try_from(node["pid"].as_u64().unwrap()).unwrap())
            .collect()
    }

    /// Stops the cluster with Ctrl-C, and returns the stderr of `dev`.
    pub fn stop(self) -> String {
        let pids = self.pids();
        self.running.signal(Signal::SIGINT);
        let ended = self.running.end(EXIT_TIMEOUT);
        assert!(ended.status.success(), "{ended:?}");
        assert!(pids.into_iter().all(has_ended), "a node outlived dev");
        ended.stderr
    }
}
