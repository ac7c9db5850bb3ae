//! The exit codes, messages and flags on which scripts rely.

use serde_json::{Value, json};

use super::{EXIT_TIMEOUT, UNAVAILABLE};
use crate::harness::command::run;
use crate::harness::process::evermind;
use crate::harness::scripted_node::{Node, obliging};

fn refusal(status: u16, code: &str) -> (u16, Value) {
    (status, json!({ "code": code, "message": "refused" }))
}

#[test]
fn a_skip_has_the_chosen_exit_code_and_can_be_quiet() {
    let node = Node::new(|_, _| Some(refusal(423, "lock_held")));
    node.run(&["--conflict-exit-code", "99", "--", "true"])
        .failed(99, "refused");
    let ended = node.run(&["--quiet", "-E", "0", "--", "echo", "ran"]);
    assert!(ended.status.success(), "{ended:?}");
    assert_eq!(ended.stdout + &ended.stderr, "");
}

#[test]
fn only_a_held_lock_is_a_skip() {
    let words = ["--wait", "0", "-q", "-E", "0", "--", "sh", "-c", "exit 75"];
    for (node, code) in [
        (
            Node::with_headers("retry-after: 3600\r\n", |_, _| {
                Some(refusal(429, "limit_reached"))
            }),
            UNAVAILABLE,
        ),
        (Node::new(|_, _| Some(refusal(409, "kind_mismatch"))), 1),
    ] {
        node.run(&words).failed(code, "refused");
    }
    assert_eq!(Node::new(obliging).run(&words).status.code(), Some(75));
}

#[test]
fn a_grace_above_a_third_of_the_lease_is_refused() {
    let node = Node::new(obliging);
    for (form, flag) in [
        ("lock run k", "--lease"),
        ("elect k", "--lease"),
        ("session run", "--ttl"),
    ] {
        let mut command = evermind();
        command.args(form.split(' '));
        command.args(["--url", &node.url, "--api-key", "evk"]);
        command.args([flag, "30s", "--grace", "11s", "--", "true"]);
        run(command, EXIT_TIMEOUT).failed(2, &format!("raise {flag} to 33"));
    }
    assert!(node.paths().is_empty());
}

#[test]
fn a_leader_gets_the_api_key_only_on_request() {
    let node = Node::new(obliging);
    for (flag, printed) in [(None, "none\n"), (Some("--pass-api-key"), "evk\n")] {
        let mut command = evermind();
        command.args(["elect", "k", "--url", &node.url]).args(flag);
        command.args(["--", "sh", "-c", "echo ${EVERMIND_API_KEY-none}"]);
        command.env("EVERMIND_API_KEY", "evk");
        assert_eq!(run(command, EXIT_TIMEOUT).stdout, printed);
    }
}

#[test]
fn the_release_reports_how_the_command_ended() {
    for (script, expected) in [
        ("true", json!(["success", null])),
        ("exit 7", json!(["failure", "exit code 7"])),
        ("kill -9 $$", json!(["failure", "signal SIGKILL"])),
    ] {
        let node = Node::new(obliging);
        // More than 2^32 ms, which no timer of the watchdog may overflow on.
        node.run(&["--lease", "60d", "--", "sh", "-c", script]);
        let (_, release) = node.seen.lock().unwrap().pop().unwrap();
        assert_eq!(
            json!([release["outcome"], release["outcomeMessage"]]),
            expected
        );
    }
}
