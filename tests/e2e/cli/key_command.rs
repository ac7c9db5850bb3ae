//! `--api-key-command`, and JWTs in the command line. A deleted API key stands in for an expired token.

use std::fs;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::Command;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;

use crate::cli::session_run::{SOON, alive};
use crate::harness::command::{Running, run};
use crate::harness::process::{EVERMIND, evermind, has_ended};
use crate::harness::scripted_node::{Node, obliging};
use crate::harness::{TestCluster, until};

/// Expires in 2100.
const JWT: &str = "eyJhbGciOiJFUzI1NiJ9.eyJleHAiOjQxMDI0NDQ4MDB9.c2ln";
/// Needs SIGTERM, which `lock run` blocks. Hangs while the file `pause` exists, for up to 20 s.
const PRINT_KEY: &str = "sleep 60 & kill $!; wait; i=0
    while [ -e pause ] && [ $((i += 1)) -lt 400 ]; do echo $$ >paused; sleep 0.05; done; cat key";

fn in_directory(directory: &Path, url: &str, line: &str) -> Command {
    let mut command = evermind();
    command.current_dir(directory).args(line.split(' '));
    command.env("EVERMIND_BASE_URL", url);
    command
}

/// Waits for the key command to pause, and returns its process id.
fn paused(directory: &Path) -> u32 {
    let read = || {
        fs::read_to_string(directory.join("paused"))
            .ok()?
            .trim()
            .parse()
            .ok()
    };
    until("the key command pauses", SOON, read)
}

#[test]
fn a_job_outlasts_its_keys_and_ctrl_c_spares_the_key_command() {
    let cluster = TestCluster::start_alone();
    let directory = cluster.dir();
    let licence = cluster.licence("ci", &json!({}));
    let reader = cluster.client_with(1, &cluster.make_key(1, &licence));
    let keys = [(); 3].map(|()| cluster.make_key(1, &licence));
    let expire = |old: usize| {
        fs::write(directory.join("key"), &keys[old + 1]).unwrap();
        assert_eq!(cluster.delete_key(1, &licence, &keys[old]).status, 204);
    };
    fs::write(directory.join("key"), &keys[0]).unwrap();
    let line = "lock run k --lease 12s -- sh -c";
    let mut command = in_directory(directory, &cluster.urls(), line);
    command.arg("echo ${EVERMIND_API_KEY_COMMAND-none}; exec sleep 600");
    command
        .env("EVERMIND_API_KEY_COMMAND", PRINT_KEY)
        .process_group(0);
    let running = Running::start(command);
    assert_eq!(running.line(SOON).as_deref(), Some("none"));

    expire(0);
    let left_ms = || reader.get("/v1/locks/k").number("expiresIn");
    let mut before_ms = left_ms();
    until("the lock is extended", SOON, || {
        let earlier_ms = std::mem::replace(&mut before_ms, left_ms());
        (before_ms > earlier_ms + 1_000).then_some(())
    });

    fs::write(directory.join("pause"), "").unwrap();
    expire(1);
    let interrupt = || killpg(Pid::from_raw(running.pid().cast_signed()), Signal::SIGINT).unwrap();
    interrupt();
    // The release needs the third key.
    paused(directory);
    interrupt();
    fs::remove_file(directory.join("pause")).unwrap();
    let ended = running.end(SOON);
    assert_eq!(
        ended.status.signal(),
        Some(Signal::SIGINT as i32),
        "{ended:?}"
    );
    assert!(!ended.stderr.contains("warning"), "{ended:?}");
    assert_eq!(reader.get("/v1/locks/k").status, 404);
}

#[test]
fn the_key_command_dies_with_evermind() {
    let directory = tempfile::tempdir().unwrap();
    let line = "lock list --api-key-command";
    let mut command = in_directory(directory.path(), "http://127.0.0.1:1", line);
    command.arg("echo $$ >paused; exec sleep 120");
    let running = Running::start(command);
    let pid = paused(directory.path());
    running.signal(Signal::SIGKILL);
    until("the key command exits", SOON, || {
        has_ended(pid).then_some(())
    });
}

#[test]
fn a_failure_of_the_key_command_is_reported_without_its_output() {
    let list = || in_directory(Path::new("/"), "http://127.0.0.1:1", "lock list");
    let mut command = list();
    command.args([
        "--api-key-command",
        "echo secret; echo no login >&2; exit 3",
    ]);
    let ended = run(command, SOON);
    ended.failed(69, "--api-key-command exited with code 3");
    assert!(
        ended.stderr.matches("no login").count() == 1 && !ended.stderr.contains("secret"),
        "{ended:?}"
    );

    let mut command = list();
    command.envs([
        ("EVERMIND_API_KEY", "evk"),
        ("EVERMIND_API_KEY_COMMAND", "echo evk"),
    ]);
    run(command, SOON).failed(2, "both EVERMIND_API_KEY and EVERMIND_API_KEY_COMMAND");
}

#[test]
fn the_first_run_is_repeated_unless_the_program_is_missing() {
    let node = Node::new(obliging);
    for (code, exit, runs) in [(22, 0, 2), (126, 69, 1), (127, 69, 1)] {
        let directory = tempfile::tempdir().unwrap();
        let line = "lock acquire k --api-key-command";
        let mut command = in_directory(directory.path(), &node.url, line);
        command.arg(format!(
            "[ -e runs ] && c=0; echo >>runs; echo evk; exit ${{c-{code}}}"
        ));
        let ended = run(command, SOON);
        assert_eq!(ended.status.code(), Some(exit), "{ended:?}");
        assert_eq!(fs::read(directory.path().join("runs")).unwrap().len(), runs);
    }
}

#[test]
fn a_session_passes_on_the_source_of_a_jwt_and_sends_no_owner() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("key"), JWT).unwrap();
    for source in [
        ["--api-key-command", "cat \"$PWD/key\""],
        ["--api-key-file", "key"],
    ] {
        let node = Node::new(|path, body| match path {
            "/v1/sessions" | "/v1/sessions/keepalive" => Some(alive(600_000)),
            "/v1/sessions/close" => Some((204, json!({}))),
            "/v1/freezes" => Some((
                200,
                json!({ "id": "f", "key": "k", "reason": "r", "frozenFor": 0 }),
            )),
            _ => obliging(path, body),
        });
        let mut command = in_directory(directory.path(), &node.url, "session run");
        command
            .args(source)
            .env("EVERMIND_API_KEY", "evk_overridden");
        let script = r#"[ -z "$EVERMIND_API_KEY" ]; unset EVERMIND_SESSION
            "$0" lock acquire k; "$0" lock run k -- true; "$0" freeze add k --reason r --json
            "$0" lock acquire k --owner ann"#;
        command.args(["--", "sh", "-ec", script]).arg(&*EVERMIND);
        let ended = run(command, SOON);
        assert!(ended.status.success(), "{ended:?}");
        let seen = node.seen.lock().unwrap();
        let owners: Vec<_> = seen
            .iter()
            .filter_map(|(_, body)| body["owner"].as_str())
            .collect();
        assert_eq!(owners, ["ann"], "{seen:?}");
    }
}

#[test]
fn the_hint_for_a_refused_jwt_names_the_trust_rules() {
    let cluster = TestCluster::start_alone();
    let line = format!("lock list --api-key {JWT}");
    let ended = run(in_directory(cluster.dir(), &cluster.urls(), &line), SOON);
    ended.failed(77, "the token is refused");
    assert!(ended.stderr.contains("licences show ID"), "{ended:?}");
}

#[test]
fn the_console_refuses_a_jwt() {
    let line = format!("console --print --api-key {JWT}");
    let command = in_directory(Path::new("/"), "http://127.0.0.1:1", &line);
    run(command, SOON).failed(2, "the console does not accept a JWT");
}
