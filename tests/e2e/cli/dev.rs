//! `evermind dev`: the printed commands and credentials work, the nodes do not outlive it, and a
//! data directory can be reused.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;

use super::doctor::without_slow_parts;
use crate::harness::client::Client;
use crate::harness::command::{Ended, Running, run};
use crate::harness::dev::{Dev, EXIT_TIMEOUT, READY_TIMEOUT, dev};
use crate::harness::http::Request;
use crate::harness::ports::{DEV_REDIS_OFFSET, Ports};
use crate::harness::process::{evermind, has_ended};
use crate::harness::until;
use crate::harness::worker_threads;

fn kill_nine(pid: u32) {
    nix::sys::signal::kill(
        nix::unistd::Pid::from_raw(pid.cast_signed()),
        Signal::SIGKILL,
    )
    .unwrap();
    until("the process is gone", Duration::from_secs(5), || {
        has_ended(pid).then_some(())
    });
}

#[test]
fn slow_the_demo_has_a_queue_and_a_deadlock_and_outlasts_a_killed_node() {
    let ports = Ports::reserve_for_dev();
    let mut command = dev(&ports, None);
    command.arg("--demo");
    let dev = Dev::run(command);
    let read = |key: &str| dev.client(1).get(&format!("/v1/locks?key={key}")).json();
    for key in ["deploy/production", "accounts/alice", "accounts/bob"] {
        until(&format!("{key} has a waiter"), READY_TIMEOUT, || {
            (read(key)["waiting"].as_u64() > Some(0)).then_some(())
        });
    }
    for (key, field) in [("staging/a", "anyOf"), ("deploy/payments", "freeze")] {
        until(&format!("{key} has {field}"), READY_TIMEOUT, || {
            read(key).get(field).map(drop)
        });
    }
    let token = until("the partition is held", READY_TIMEOUT, || {
        read("queue/partition-0")["fencingToken"].as_u64()
    });
    let path =
        format!("/admin/locks/default?key=queue/partition-0&fencingToken={token}&immediate=true");
    let release = Request::new("DELETE", path).bearer(&dev.secret("adminToken"));
    assert_eq!(dev.client(1).send(&release).status, 200);
    kill_nine(dev.pids()[0]);
    until("the partition is held again", READY_TIMEOUT, || {
        (read("queue/partition-0")["fencingToken"].as_u64() > Some(token)).then_some(())
    });
    dev.stop();
}

#[test]
fn the_rate_limit_applies_to_each_licence() {
    let ports = Ports::reserve_for_dev();
    let mut command = dev(&ports, None);
    command.args(["--rate-limit", "5/s"]);
    let dev = Dev::run(command);
    let answers: Vec<_> = (0..40).map(|_| dev.client(0).get("/v1/cluster")).collect();
    let refused = answers.iter().find(|answer| answer.status == 429);
    let refused = refused.expect("40 requests at once are more than 5 a second");
    assert_eq!(refused.json()["code"], "rate_limited");
    assert!(refused.header("retry-after").is_some(), "{refused}");
    // An API key of another licence has its own limit.
    let body = json!({ "licenceKey": dev.secret("licenceKey") });
    let made = dev.client(0).post("/api-key", &body).json();
    let other = Client {
        api_key: made["apiKey"].as_str().expect("a key").to_owned(),
        ..dev.client(0)
    };
    assert_eq!(other.get("/v1/cluster").status, 200);
    // A second API key of the same licence shares the limit.
    let made = dev.client(0).post("/api-key", &body).json();
    let second = Client {
        api_key: made["apiKey"].as_str().expect("a key").to_owned(),
        ..dev.client(0)
    };
    let spent = (0..40).any(|_| other.get("/v1/cluster").status == 429);
    assert!(spent && second.get("/v1/cluster").status == 429);
    dev.stop();
}

#[test]
fn the_printed_command_restarts_a_killed_node() {
    let ports = Ports::reserve_for_dev();
    let dev = Dev::start(&ports, None);
    let token = dev.client(0).take("k", "u", 600_000).token();
    kill_nine(dev.pids()[1]);
    // The node is not restarted. The other two continue.
    assert_eq!(dev.client(0).get("/v1/locks/k").token(), token);
    until(
        "the dead node's port is free",
        Duration::from_secs(5),
        || TcpListener::bind(dev.client(1).address).ok().map(drop),
    );

    let words: Vec<String> =
        serde_json::from_value(dev.output["nodes"][1]["command"].clone()).expect("words");
    let mut command = Command::new(&words[0]);
    // The command depends neither on variables nor on the working directory.
    command.args(&words[1..]).env_clear().current_dir("/");
    let node = Running::start(command);
    until("node 2 is ready again", READY_TIMEOUT, || {
        let ready = dev.client(1).try_send(&Request::get("/readyz")).ok()?;
        (ready.status == 200).then_some(())
    });
    assert_eq!(dev.client(1).get("/v1/locks/k").token(), token);
    drop(node);
    dev.stop();
}

#[test]
fn the_nodes_stop_when_dev_is_killed() {
    let ports = Ports::reserve_for_dev();
    let dev = Dev::start(&ports, None);
    let pids = dev.pids();
    assert!(!pids.iter().any(|pid| has_ended(*pid)));
    let data_dir = Path::new(dev.output["nodes"][0]["dataDir"].as_str().unwrap()).to_owned();
    dev.running.signal(Signal::SIGKILL);
    until("every node is gone", EXIT_TIMEOUT, || {
        pids.iter().all(|pid| has_ended(*pid)).then_some(())
    });
    // A killed process cannot delete its temporary directory.
    fs::remove_dir_all(data_dir.parent().expect("the directory of dev")).unwrap();
}

#[test]
fn a_port_in_use_is_reported_with_a_hint() {
    let ports = Ports::reserve_for_dev();
    for offset in [2, 13, 3 + DEV_REDIS_OFFSET] {
        let taken: SocketAddr = ([127, 0, 0, 1], ports.port(0) + offset).into();
        let _listener = TcpListener::bind(taken).unwrap();
        let ended = run(dev(&ports, None), EXIT_TIMEOUT);
        assert!(!ended.status.success(), "{ended:?}");
        assert!(
            ended.stderr.contains(&taken.port().to_string()),
            "{ended:?}"
        );
        assert!(ended.stderr.contains("hint: "), "{ended:?}");
        assert!(ended.stdout.is_empty(), "{ended:?}");
    }
}

#[test]
fn slow_a_data_directory_can_be_reused() {
    let ports = Ports::reserve_for_dev();
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let first = Dev::start(&ports, Some(&data_dir));
    let token = first.client(0).take("k", "u", 600_000).token();
    let first_key = first.api_key();
    let (first_licence, first_token) = (first.secret("licenceKey"), first.secret("adminToken"));
    first.stop();
    assert!(data_dir.is_dir(), "--data-dir is not deleted");

    let second = Dev::start(&ports, Some(&data_dir));
    assert_ne!(second.api_key(), first_key, "a new key at every start");
    let again = second.client(1).take("k", "u", 600_000);
    assert_eq!(again.token(), token);
    assert!(second.client(2).take("k-2", "u", 1000).token() > token);
    assert_ne!(second.secret("adminToken"), first_token);
    assert_eq!(
        second.secret("licenceKey"),
        first_licence,
        "a valid licence key is reused"
    );
    assert_eq!(second.create_key(&first_licence), 200);
    second.stop();

    // A new cluster in the same directory rejects the earlier credentials.
    for id in 1..=3 {
        fs::remove_dir_all(data_dir.join(format!("node-{id}"))).unwrap();
    }
    let third = Dev::start(&ports, Some(&data_dir));
    assert_ne!(third.secret("licenceKey"), first_licence);
    assert_eq!(third.create_key(&third.secret("licenceKey")), 200);
    let revoke = Request::new("DELETE", "/admin/licences/lic_1");
    let revoke = revoke.bearer(&third.secret("adminToken"));
    assert_eq!(third.client(0).send(&revoke).status, 204);
    third.stop();

    // The built-in licence is revoked now, so the API key of `dev` can never become valid.
    let ended = run(dev(&ports, Some(&data_dir)), READY_TIMEOUT);
    assert!(!ended.status.success(), "{ended:?}");
    assert!(
        ended.stderr.contains("lic_1") && ended.stderr.contains("hint: "),
        "{ended:?}"
    );
}

/// Starts a cluster on free ports, where commands with the same `runtime_dir` find it.
pub(super) fn fixture(runtime_dir: &Path, more: &[&str]) -> Dev {
    let mut command = evermind();
    command.args(["dev", "--json", "--port", "0"]).args(more);
    command.env(worker_threads::VARIABLE, worker_threads::list());
    command.env("XDG_RUNTIME_DIR", runtime_dir);
    // A killed `dev` cannot delete its data.
    command.env("TMPDIR", runtime_dir);
    Dev::run(command)
}

pub(super) fn run_beside(runtime_dir: &Path, line: &str) -> Ended {
    let mut command = evermind();
    command.args(line.split(' '));
    command.env("XDG_RUNTIME_DIR", runtime_dir);
    run(command, READY_TIMEOUT)
}

#[test]
fn commands_find_a_running_dev_on_any_port() {
    let dir = tempfile::tempdir().unwrap();
    let command = |line: &str| run_beside(dir.path(), line);
    let first = fixture(dir.path(), &["--nodes", "1", "--tls"]);
    assert_eq!(first.pids().len(), 1);
    let granted = command("lock acquire k --lease 10m --json").json();
    let token = granted["fencingToken"].as_u64().expect("a token");
    assert!(token > u32::MAX.into(), "tokens start from the clock");
    let listed = command("keys list");
    assert!(listed.stdout.contains("key_1"), "{listed:?}");
    for line in ["keys create", "licences list", "cluster", "doctor"] {
        let ended = without_slow_parts(|| command(line));
        assert!(ended.status.success(), "{line}: {ended:?}");
    }

    let mut second = fixture(dir.path(), &[]);
    let url = second.output["endpoints"][0].as_str().unwrap().to_owned();
    command("lock show k").failed(2, &format!("--url {url}"));
    let in_second = format!("lock show k --url {url}");
    command(&in_second).failed(3, "is free");

    // Another program may get its ports, so its credentials are no longer sent there.
    second.running.signal(Signal::SIGKILL);
    second.running.exit(EXIT_TIMEOUT).expect("it was killed");
    command(&in_second).failed(2, "no API key given");
    assert_eq!(command("lock show k --json").json()["fencingToken"], token);
    first.stop();
    command("lock show k").failed(2, "no API key given");
}

#[test]
fn a_single_node_keeps_its_data_on_other_ports_and_another_host() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data").display().to_string();
    let flags = ["--nodes", "1", "--data-dir", &data_dir];
    let first = fixture(dir.path(), &flags);
    let token = first.client(0).take("k", "u", 600_000).token();
    first.stop();

    let line = format!("dev --port 0 --data-dir {data_dir}");
    run_beside(dir.path(), &line).failed(2, "not created with --nodes 3");

    let second = fixture(dir.path(), &[&flags[..], &["--host", "127.0.0.2"]].concat());
    let client = second.client(0);
    assert_eq!(client.address.ip().to_string(), "127.0.0.2");
    assert_eq!(client.get("/v1/locks/k").token(), token);
    until("the node advertises its new URL", READY_TIMEOUT, || {
        let status = client.get("/v1/cluster").json();
        (status["members"][0]["http"] == second.output["endpoints"][0]).then_some(())
    });
    second.stop();
}
