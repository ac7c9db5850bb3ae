//! One node of the development cluster, which runs in a child process.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use evermind_api::Origin;
use evermind_process::exit::Failure;
use evermind_process::say;
use evermind_server::RateLimit;
use evermind_storage::data_dir::DataDir;
use evermind_storage::disk::RealDisk;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::watch;

use super::directory::Directory;
use super::ports::{Ports, redis_address};

const LOG_TAIL_LINES: usize = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    None,
    Terminate,
    Kill,
}

/// The addresses, files and command of a node, whether or not it is running.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: u16,
    /// The URL of the node's HTTP API.
    pub(super) http: String,
    /// The address for Redis clients.
    pub(super) redis: SocketAddr,
    /// The address for Raft traffic, as `host:port`.
    pub(super) peer: String,
    pub(super) data_dir: PathBuf,
    /// True if the data directory belonged to no cluster before this start.
    pub(super) was_empty: bool,
    log: PathBuf,
    /// The node's command line. It depends on no environment variable or working directory.
    pub(super) command: Vec<String>,
}

#[derive(Debug)]
pub(super) struct NodeExit {
    id: u16,
    status: std::io::Result<ExitStatus>,
}

impl Node {
    pub(super) fn new(
        id: u16,
        ports: &Ports,
        rate_limit: Option<RateLimit>,
        cors_origins: &[Origin],
        directory: &Directory,
    ) -> Result<Self, Failure> {
        let program = std::env::current_exe().map_err(|error| {
            Failure::new(format!(
                "cannot find the path of the evermind binary: {error}"
            ))
            .hint("/proc must be mounted")
        })?;
        let listen = ports.clients[usize::from(id - 1)];
        let peer = ports.peers[usize::from(id - 1)].to_string();
        let data_dir = directory.path().join(format!("node-{id}"));
        let was_empty = matches!(DataDir::cluster_of(&RealDisk, &data_dir), Ok(None));
        let seeds: Vec<_> = ports.peers.iter().map(ToString::to_string).collect();
        let mut command = vec![
            text(&program)?,
            "serve".to_owned(),
            "--name".to_owned(),
            format!("node-{id}"),
            "--data-dir".to_owned(),
            text(&data_dir)?,
            "--listen".to_owned(),
            listen.to_string(),
            "--redis-listen".to_owned(),
            redis_address(listen).to_string(),
            "--peer-listen".to_owned(),
            peer.clone(),
            "--seeds".to_owned(),
            seeds.join(","),
            "--bootstrap-api-key-file".to_owned(),
            text(&directory.key_file())?,
            "--admin-token-file".to_owned(),
            text(&directory.admin_token_file())?,
            "--cluster-secret-file".to_owned(),
            text(&directory.cluster_secret_file())?,
        ];
        let mut scheme = "http";
        if directory.ca_file().is_some() {
            scheme = "https";
            command.extend(["--config".to_owned(), text(&directory.tls_config_file())?]);
        } else if !listen.ip().is_loopback() {
            command.push("--insecure-http".to_owned());
        }
        let address = SocketAddr::new(reachable(listen.ip()), listen.port());
        let http = format!("{scheme}://{address}");
        // By default, a node advertises the host of its peer address.
        if address.ip() != Ipv4Addr::LOCALHOST {
            command.extend(["--advertise-http".to_owned(), http.clone()]);
        }
        if let Some(limit) = rate_limit {
            command.extend(["--rate-limit".to_owned(), limit.to_string()]);
        }
        for origin in cors_origins {
            command.extend(["--cors-origin".to_owned(), origin.to_string()]);
        }
        let log = directory.path().join(format!("node-{id}.log"));
        Ok(Self {
            id,
            http,
            redis: redis_address(address),
            peer,
            data_dir,
            was_empty,
            log,
            command,
        })
    }

    /// Starts the process. Returns its id and a future that resolves when it has exited.
    pub(super) fn start(
        &self,
        stop: watch::Receiver<Stop>,
    ) -> Result<(u32, impl Future<Output = NodeExit> + use<>), Failure> {
        let failed = |error: std::io::Error| {
            Failure::new(format!("cannot start node {}: {error}", self.id))
                .hint(format!("its command is: {}", shell_line(&self.command)))
        };
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .map_err(failed)?;
        let mut command = Command::new(&self.command[0]);
        command
            .args(&self.command[1..])
            // The kernel closes this pipe when `dev` exits, even by SIGKILL. Then the node stops.
            .arg("--stop-with-stdin")
            // No earlier node has the cluster secret of this start.
            .arg("--no-former-peers")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            // In its own group a node does not receive Ctrl-C. `dev` stops the nodes.
            .process_group(0)
            .kill_on_drop(true);
        // Only the printed command configures a node, not the variables of this shell.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("EVERMIND_") && name != "EVERMIND_LOG" {
                command.env_remove(name);
            }
        }
        let child = command.spawn().map_err(failed)?;
        let pid = child
            .id()
            .ok_or_else(|| failed(std::io::ErrorKind::NotFound.into()))?;
        Ok((pid, exit(self.id, child, stop)))
    }

    fn log_tail(&self) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = &lines[lines.len().saturating_sub(LOG_TAIL_LINES)..];
        let mut text = String::new();
        for line in tail {
            text.extend(["  ", line, "\n"]);
        }
        text
    }
}

impl NodeExit {
    pub(super) fn before_ready(&self, nodes: &[(Node, u32)]) -> Failure {
        let (what, node) = self.describe(nodes);
        let log = node.map_or_default(Node::log_tail);
        Failure::new(format!(
            "{what} before the cluster was ready\n{}",
            log.trim_end()
        ))
        .hint("if --data-dir was created by another version, use a new directory")
    }

    /// Reports that the node exited after the cluster was ready.
    pub(super) fn report(&self, nodes: &[(Node, u32)]) {
        let (what, node) = self.describe(nodes);
        say!("{what}");
        let Some(node) = node else { return };
        if self
            .status
            .as_ref()
            .is_ok_and(|status| status.signal().is_none())
        {
            say!("{}", node.log_tail().trim_end());
        }
        say!("hint: restart it with: {}", shell_line(&node.command));
    }

    fn describe<'a>(&self, nodes: &'a [(Node, u32)]) -> (String, Option<&'a Node>) {
        let how = match &self.status {
            Ok(status) => match (status.signal().map(Signal::try_from), status.code()) {
                (Some(Ok(signal)), _) => format!("was killed by {signal}"),
                (_, Some(code)) => format!("exited with code {code}"),
                _ => format!("exited: {status}"),
            },
            Err(error) => format!("has an unknown exit status: {error}"),
        };
        match nodes.iter().find(|(node, _)| node.id == self.id) {
            Some((node, pid)) => (format!("node {} (pid {pid}) {how}", self.id), Some(node)),
            None => (format!("node {} {how}", self.id), None),
        }
    }
}

async fn exit(id: u16, mut child: Child, mut stop: watch::Receiver<Stop>) -> NodeExit {
    // `Child::wait` closes the pipe, which would stop the node.
    let pipe = child.stdin.take();
    let status = loop {
        tokio::select! {
            status = child.wait() => break status,
            request = next_request(&mut stop) => if request == Stop::Terminate {
                let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
                if let Some(pid) = pid {
                    let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
                }
            } else {
                let _ = child.start_kill();
                break child.wait().await;
            },
        }
    };
    drop(pipe);
    NodeExit { id, status }
}

/// Waits for a stop request. A closed channel means `Kill`, so that no node outlives `dev`.
async fn next_request(stop: &mut watch::Receiver<Stop>) -> Stop {
    match stop.changed().await {
        Ok(()) => *stop.borrow_and_update(),
        Err(_) => Stop::Kill,
    }
}

/// Returns the address at which this machine reaches a node that listens on `host`.
fn reachable(host: IpAddr) -> IpAddr {
    match host {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        host => host,
    }
}

/// Formats a command so that a POSIX shell splits it into the same words.
pub(super) fn shell_line<S: AsRef<str>>(words: &[S]) -> String {
    shlex::try_join(words.iter().map(AsRef::as_ref)).expect("no argument contains a NUL byte")
}

fn text(path: &Path) -> Result<String, Failure> {
    path.to_str().map(str::to_owned).ok_or_else(|| {
        Failure::new(format!("{} is not UTF-8", path.display())).hint("use another --data-dir")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_has_every_setting() {
        let directory = Directory::open(None).unwrap();
        let node = Node::new(
            2,
            &Ports::above(Ipv4Addr::LOCALHOST.into(), 7600, 3),
            "100/s".parse().ok(),
            &["*".parse().unwrap()],
            &directory,
        )
        .unwrap();
        let line = shell_line(&node.command);
        let dir = directory.path().display();
        assert!(line.starts_with('/'), "{line}");
        let flags = format!(
            " serve --name node-2 --data-dir {dir}/node-2 --listen 127.0.0.1:7602 \
             --redis-listen 127.0.0.1:7802 --peer-listen 127.0.0.1:7612 \
             --seeds '127.0.0.1:7611,127.0.0.1:7612,127.0.0.1:7613' \
             --bootstrap-api-key-file {dir}/api-key --admin-token-file {dir}/admin-token \
             --cluster-secret-file {dir}/cluster-secret --rate-limit 100/s --cors-origin '*'"
        );
        assert!(line.ends_with(&flags), "{line}");
        directory.close();
    }

    #[test]
    fn only_clients_are_accepted_on_all_interfaces() {
        let directory = Directory::open(None).unwrap();
        let ports = Ports::above(Ipv4Addr::UNSPECIFIED.into(), 7600, 1);
        let node = Node::new(1, &ports, None, &[], &directory).unwrap();
        assert_eq!(node.http, "http://127.0.0.1:7601");
        let line = shell_line(&node.command);
        let listeners =
            "--listen 0.0.0.0:7601 --redis-listen 0.0.0.0:7801 --peer-listen 127.0.0.1:7611 ";
        assert!(line.contains(listeners) && line.contains("--insecure-http"));
        directory.close();
    }
}
