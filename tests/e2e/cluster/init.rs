//! `evermind init`, and the commands that the help and `docker-compose.yml` give for a new cluster.

mod compose;
mod redis;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::harness::command::{Ended, Running, run};
use crate::harness::ports::Ports;
use crate::harness::process::evermind;
use crate::harness::{TestCluster, until, worker_threads};

const SOON: Duration = Duration::from_mins(1);

/// Three machines that share one directory. Each has a loopback address of its own.
struct Machines {
    dir: TempDir,
    hosts: [&'static str; 3],
    ports: Ports,
}

impl Machines {
    fn new(hosts: [&'static str; 3]) -> Self {
        let (dir, ports) = (tempfile::tempdir().unwrap(), Ports::reserve());
        Self { dir, hosts, ports }
    }

    fn ip(&self, machine: usize) -> String {
        let [high, low] = self.ports.block().to_be_bytes();
        format!("127.{}.{low}.{}", 100 + high, machine + 1)
    }

    /// Returns a command, with addresses in place of the hosts, and without `/etc/evermind/`.
    fn command(&self, words: &[impl AsRef<str>]) -> Command {
        let mut command = evermind();
        for word in words.iter().map(AsRef::as_ref) {
            match self.hosts.iter().position(|host| *host == word) {
                Some(machine) => command.arg(self.ip(machine)),
                None => command.arg(word.trim_start_matches("/etc/evermind/")),
            };
        }
        command.current_dir(self.dir.path());
        command.env(
            "EVERMIND_CONTEXTS_FILE",
            self.dir.path().join("contexts.toml"),
        );
        command
    }

    /// Returns a command on one machine. All have every loopback address, so it needs its name.
    fn on(&self, machine: usize, words: &[impl AsRef<str>]) -> Command {
        let mut command = self.command(words);
        command.env("EVERMIND_NAME", self.ip(machine));
        command.env("EVERMIND_DATA_DIR", format!("data-{machine}"));
        let workers = worker_threads::of_node(machine as u64 + 1);
        command.env(worker_threads::VARIABLE, workers);
        command
    }

    #[track_caller]
    fn succeeds(&self, words: &[impl AsRef<str>]) -> Ended {
        let ended = run(self.command(words), SOON);
        assert!(ended.status.success(), "{ended:?}");
        ended
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap()
    }
}

/// Returns the words of each line that starts with `start`, up to a wide gap or a comment.
fn examples<'a>(text: &'a str, start: &str) -> Vec<Vec<&'a str>> {
    let lines = text.lines().filter_map(|line| line.strip_prefix(start));
    let commands = lines.filter_map(|line| line.split("  ").next());
    commands.map(|line| line.split(' ').collect()).collect()
}

#[test]
fn the_three_commands_in_the_help_start_a_cluster_with_tls() {
    let machines = Machines::new(["a.example", "b.example", "c.example"]);
    let help = machines.succeeds(&["serve", "--help"]).stdout;
    let [init, serve, bootstrap] = &examples(&help, "  evermind ")[..] else {
        panic!("{help}");
    };
    let next = machines.succeeds(init).stdout;
    assert_eq!(
        examples(&next, "  evermind "),
        [serve.clone(), bootstrap.clone()]
    );
    let _nodes = [0, 1, 2].map(|machine| Running::start(machines.on(machine, serve)));
    machines.succeeds(bootstrap);
    machines.succeeds(&["lock", "run", "k", "--", "true"]);

    until("the health check passes", SOON, || {
        let check = machines.on(1, &["healthcheck", "--config", "node.toml"]);
        run(check, SOON).status.success().then_some(())
    });
    let plain = format!("http://{}:7600", machines.ip(1));
    run(machines.command(&["healthcheck", "--url", &plain]), SOON).failed(69, "not ready");
    let doctor = run(machines.on(1, &["doctor", "--config", "node.toml"]), SOON);
    let found = &doctor.stdout;
    assert!(found.contains("self-issued, CA valid until"), "{doctor:?}");
}

#[test]
fn init_replaces_nothing_and_keeps_the_admin_token_out_of_the_file() {
    let machines = Machines::new(["a", "b", "c"]);
    let fails = |words: &[&str], why| run(machines.command(words), SOON).failed(2, why);
    fails(&["init", "a", "b", "a"], "listed twice");
    fails(&["init", "x.example:7600"], "the port for clients");
    fails(&["init", "a", "b", "--public-url=https://x"], "one URL for");
    fails(&["init", "a", "--public-url=http://x"], "does not use TLS");
    let printed = machines.succeeds(&["init", "a", "b", "c", "--tls-name", "locks.example"]);
    let (file, contexts) = (machines.read("node.toml"), machines.read("contexts.toml"));
    let mode = fs::metadata(machines.dir.path().join("node.toml"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    let token = contexts
        .split_once("admin-token = \"")
        .unwrap()
        .1
        .split('"')
        .next()
        .unwrap();
    assert!(!file.contains(token) && !format!("{printed:?}").contains(token));
    assert!(file.contains("tls-names = [\"locks.example\"]") && !contexts.contains("PRIVATE KEY"));

    fails(&["init", "a"], "node.toml already exists");
    fails(&["init", "a", "--out", "other.toml"], "--context");
    machines.succeeds(&["init", "a", "--if-missing"]);
    assert!(!machines.dir.path().join("other.toml").exists());
    assert_eq!(
        (machines.read("node.toml"), machines.read("contexts.toml")),
        (file.clone(), contexts)
    );

    // All three seeds are addresses of this machine.
    let listen = format!("127.0.0.1:{}", machines.ports.port(0));
    fails(
        &[
            "serve",
            "--config",
            "node.toml",
            "--data-dir",
            "d",
            "--listen",
            &listen,
        ],
        "--name",
    );

    let secret = file
        .split_once("cluster-secret = \"")
        .unwrap()
        .1
        .split('"')
        .next()
        .unwrap();
    let damaged = file.replace(&format!("{secret}\""), secret);
    fs::write(machines.dir.path().join("node.toml"), damaged).unwrap();
    for command in [
        &["serve"][..],
        &["healthcheck"],
        &["doctor"],
        &["tls", "rotate"],
    ] {
        let ended = run(
            machines.command(&[command, &["--config", "node.toml"]].concat()),
            SOON,
        );
        ended.failed(2, "line ");
        assert!(!ended.stderr.contains(&secret[..16]), "{ended:?}");
    }
}

#[test]
fn the_hints_name_the_firewall_the_checks_on_a_node_and_a_lost_context() {
    let machines = Machines::new(["a", "b", "c"]);
    let ended = |words: &[&str]| run(machines.command(words), SOON);
    let init = || machines.succeeds(&["init", "a", "b", "c", "--if-missing"]);
    init();
    assert!(!init().stderr.contains("warning"));
    ended(&["cluster", "bootstrap", "--timeout", "1s"]).failed(69, "firewall");
    ended(&["cluster"]).failed(69, "doctor --config");

    fs::remove_file(machines.dir.path().join("contexts.toml")).unwrap();
    assert!(init().stderr.contains("but its context `default`"));
    ended(&["cluster"]).failed(2, "healthcheck --config");
}

#[test]
fn a_removed_node_restarts_by_itself_and_joins_when_it_is_admitted_again() {
    let cluster = TestCluster::start_named();
    let change = |words: &[&str]| {
        let ended = run(cluster.operator(words), SOON);
        assert!(ended.status.success(), "{ended:?}");
    };
    let id = || cluster.status(3).and_then(|view| view["id"].as_u64());
    let (name, before) = (cluster.name(3), id().unwrap());
    change(&["cluster", "remove", &name]);
    until("the node waits with an empty directory", SOON, || {
        assert!(cluster.node(3).is_running());
        let log = cluster.node(3).log_text();
        log.split_once("restarting")?
            .1
            .contains("cluster add")
            .then_some(())
    });
    change(&["cluster", "add", &name, "--no-wait"]);
    assert!(until("it is a member again", SOON, id) > before);
}
