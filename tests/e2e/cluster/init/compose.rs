//! Rehearses `docker-compose.yml` without an engine: its commands run as processes, in its order.

use std::fs;
use std::time::Duration;

use super::{Machines, SOON, examples};
use crate::harness::command::{Running, run};

const COMPOSE: &str = include_str!("../../../../docker-compose.yml");

/// Returns a setting of a service whose value is a list of strings.
fn setting(service: &str, name: &str) -> Vec<String> {
    let (_, rest) = COMPOSE.split_once(&format!("\n  {service}:\n")).unwrap();
    let start = format!("    {name}: ");
    let json = rest.lines().find_map(|line| line.strip_prefix(&start));
    serde_json::from_str(json.unwrap()).unwrap()
}

fn start_nodes(machines: &Machines) -> [Running; 3] {
    let (_, config) = COMPOSE
        .split_once("EVERMIND_CONFIG: /etc/evermind/")
        .unwrap();
    let config = config.split(' ').next().unwrap();
    machines.succeeds(&setting("init", "command"));
    [0, 1, 2].map(|machine| {
        let mut serve = machines.on(machine, &setting(machines.hosts[machine], "command"));
        serve.env("EVERMIND_CONFIG", config);
        Running::start(serve)
    })
}

/// Returns the URL of a node's published HTTP port.
fn published_url(node: &str) -> String {
    let ports = setting(node, "ports");
    let address = ports.iter().find_map(|port| port.strip_suffix(":7600"));
    format!("https://{}", address.unwrap())
}

#[test]
fn up_gives_a_ready_cluster_with_the_hosts_urls_and_never_replaces_a_lost_one() {
    let machines = Machines::new(["n1", "n2", "n3"]);
    let bootstrap = setting("bootstrap", "command");
    let urls = machines.hosts.map(published_url);
    let mut environments = Vec::new();
    for _ in 0..2 {
        let _nodes = start_nodes(&machines);
        machines.succeeds(&bootstrap);
        let advised = COMPOSE.replace("exec -T", "exec");
        let advised = examples(&advised, "#   docker compose exec cli evermind ");
        let printed: Vec<_> = advised
            .iter()
            .map(|words| machines.succeeds(words).stdout)
            .collect();
        let [_, env, ca, console] = &printed[..] else {
            panic!("{printed:?}");
        };
        assert!(env.contains(&urls.join(",")), "{env}");
        assert!(env.contains("EVERMIND_API_KEY=") && ca.contains("BEGIN CERTIFICATE"));
        let is_published = |url| console.starts_with(&format!("{url}/console/#ticket="));
        assert!(urls.iter().any(is_published), "{console}");
        machines.succeeds(&["lock", "run", "k", "--", "true"]);
        environments.push(env.clone());
    }
    assert_eq!(environments[0], environments[1]);

    // `exec` needs the service `cli`, also after the first API key was deleted.
    let nodes = start_nodes(&machines);
    machines.succeeds(&bootstrap);
    machines.succeeds(&["keys", "delete", "key_1"]);
    let mut cli = Running::start(machines.command(&setting("cli", "command")));
    assert_eq!(cli.exit(Duration::from_secs(2)), None);
    drop((cli, nodes));

    for machine in 0..3 {
        fs::remove_dir_all(machines.dir.path().join(format!("data-{machine}"))).unwrap();
    }
    let _nodes = start_nodes(&machines);
    run(machines.command(&bootstrap), SOON).failed(2, "ran here before");
}
