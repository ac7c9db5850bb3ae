//! `evermind dev` as a test fixture and in a container, and how commands find it.

use std::path::Path;

use nix::sys::signal::Signal;

use super::{Dev, ENDS_WITHIN, READY_WITHIN};
use crate::harness::command::{Ended, run};
use crate::harness::process::evermind;

fn start(runtime_dir: &Path, more: &[&str]) -> Dev {
    let mut command = evermind();
    command.args(["dev", "--json", "--port", "0"]).args(more);
    command.env("XDG_RUNTIME_DIR", runtime_dir);
    // A killed `dev` cannot delete its data.
    command.env("TMPDIR", runtime_dir);
    Dev::run(command)
}

fn command(runtime_dir: &Path, line: &str) -> Ended {
    let mut command = evermind();
    command.args(line.split(' '));
    command.env("XDG_RUNTIME_DIR", runtime_dir);
    run(command, READY_WITHIN)
}

#[test]
fn commands_find_a_running_dev_on_any_port() {
    let dir = tempfile::tempdir().unwrap();
    let command = |line: &str| command(dir.path(), line);
    let first = start(dir.path(), &["--nodes", "1", "--tls"]);
    assert_eq!(first.pids().len(), 1);
    let granted = command("lock acquire k --lease 10m --json").json();
    let token = granted["fencingToken"].as_u64().expect("a token");
    assert!(token > u32::MAX.into(), "tokens start from the clock");
    for line in ["keys create", "licences list", "cluster", "doctor"] {
        let ended = command(line);
        assert!(ended.status.success(), "{line}: {ended:?}");
    }

    let mut second = start(dir.path(), &[]);
    let url = second.output["endpoints"][0].as_str().unwrap().to_owned();
    command("lock show k").failed(2, &format!("--url {url}"));
    let in_second = format!("lock show k --url {url}");
    command(&in_second).failed(3, "not held");

    // Another program may get its ports, so its credentials are no longer sent there.
    second.running.signal(Signal::SIGKILL);
    second.running.exit(ENDS_WITHIN).expect("it was killed");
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
    let first = start(dir.path(), &flags);
    let token = first.client(0).take("k", "u", 600_000).token();
    first.stop();

    let line = format!("dev --port 0 --data-dir {data_dir}");
    command(dir.path(), &line).failed(2, "not created with --nodes 3");

    let second = start(dir.path(), &[&flags[..], &["--host", "127.0.0.2"]].concat());
    let client = second.client(0);
    assert_eq!(client.address.ip().to_string(), "127.0.0.2");
    assert_eq!(client.get("/v1/locks/k").token(), token);
    second.stop();
}
