//! Locks and sessions from a shell.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::command::{Running, run};
use crate::harness::lock_command::{lines_of, lock, lock_run};
use crate::harness::scripted_node::{Node, renews_soon};
use crate::permit::Permit;

const EXIT_TIMEOUT: Duration = Duration::from_secs(40);
/// The documented codes of `evermind lock --help`.
const NOT_HELD: i32 = 3;
const LOST: i32 = 76;
const REFUSED: i32 = 77;

#[test]
fn a_shell_can_acquire_extend_show_and_release() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    let run_lock = |arguments: &[&str]| run(lock(&cluster, arguments), EXIT_TIMEOUT);
    let json = |arguments: &[&str]| -> Value {
        let ended = run_lock(arguments);
        assert!(ended.status.success(), "{ended:?}");
        serde_json::from_str(&ended.stdout).unwrap_or_else(|e| panic!("{e}: {ended:?}"))
    };
    let taken = json(&["acquire", "k", "--lease", "60s", "--uuid", "u", "--json"]);
    assert_eq!(taken["acquired"], true);
    assert_eq!(taken["config"]["lease"], 60_000);
    let extended = json(&["extend", "k", "--uuid", "u", "--by", "10s", "--json"]);
    assert_eq!(extended["fencingToken"], taken["fencingToken"]);
    let shown = json(&["show", "k", "--json"]);
    assert_eq!(shown["fencingToken"], taken["fencingToken"]);
    let listed = json(&["list", "--prefix", "k", "--json"]);
    assert_eq!(listed["locks"][0]["key"], "k");
    assert_eq!(
        run_lock(&["release", "k", "--uuid", "another"])
            .status
            .code(),
        Some(NOT_HELD)
    );
    assert!(run_lock(&["release", "k", "--uuid", "u"]).status.success());
    let free = run_lock(&["show", "k"]);
    assert_eq!(free.status.code(), Some(NOT_HELD), "{free:?}");
    assert!(free.stderr.contains("hint: "), "{free:?}");

    let mut stranger = lock(&cluster, &["show", "k"]);
    stranger.env(
        "EVERMIND_API_KEY",
        "evk_0000000000000000000000000000000000000000",
    );
    let ended = run(stranger, EXIT_TIMEOUT);
    assert_eq!(ended.status.code(), Some(REFUSED), "{ended:?}");
}

#[test]
fn commands_under_one_lock_never_overlap() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    let file = cluster.dir().join("diary");
    let script = format!(
        "echo in $$ >> '{0}'; sleep 0.05; echo out $$ >> '{0}'",
        file.display()
    );
    let flags = ["--lease", "30s", "--wait", "60s"];
    let contenders: Vec<Running> = (0..8)
        .map(|_| Running::start(lock_run(&cluster, "job", &flags, &script)))
        .collect();
    for contender in contenders {
        let ended = contender.end(EXIT_TIMEOUT);
        assert!(ended.status.success(), "{ended:?}");
    }
    let diary = lines_of(&file, 16);
    for pair in diary.chunks(2) {
        let (inside, outside) = (pair[0].strip_prefix("in "), pair[1].strip_prefix("out "));
        assert!(
            inside.is_some() && inside == outside,
            "two at the same time: {diary:#?}"
        );
    }
}

#[test]
fn the_command_is_terminated_when_the_lock_is_lost() {
    let node = Node::new(|path, body| {
        Some(match path {
            "/lock/acquire" => renews_soon(path, body)?,
            _ => (404, json!({ "code": "lock_not_found", "message": "gone" })),
        })
    });
    let ended = node.run(&["--lease", "1m", "--", "sleep", "600"]);
    ended.failed(LOST, "error: the lock was lost: gone");
    // A renewal has no number, so the node also records a hedged copy.
    let mut paths = node.paths();
    paths.dedup_by(|path, previous| path == previous && path == "extend");
    assert_eq!(paths, ["acquire", "extend", "release"]);
}

#[test]
fn a_shell_keeps_many_locks_with_one_command() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    let evermind = |words: &[&str]| run(cluster.command(words), Duration::from_secs(20));
    let opened = evermind(&["session", "open", "--ttl", "1m", "--owner", "ann"]);
    let id = opened.stdout.trim_end();
    for key in ["a", "b"] {
        let taken = evermind(&["lock", "acquire", key, "--session", id]);
        assert!(taken.status.success(), "{taken:?}");
    }
    assert_eq!(evermind(&["lock", "list"]).stdout.matches("ann").count(), 2);
    assert!(evermind(&["session", "close", id]).status.success());
    assert!(!evermind(&["lock", "list"]).stdout.contains("ann"));
    // The session has ended: the command reports that and exits.
    let late = evermind(&["lock", "acquire", "a", "--session", id]);
    assert_eq!(late.status.code(), Some(3), "{late:?}");
    assert!(late.stderr.contains("session open"), "{late:?}");
}
