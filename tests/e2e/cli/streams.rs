//! Commands that print a stream: where it starts, and when it ends.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;

use crate::harness::command::Running;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);

#[test]
fn a_stream_ends_quietly_when_its_reader_exits() {
    let cluster = TestCluster::start();
    cluster.client(1).take("db", "u", 600_000);
    for (words, has_first_line) in [
        (&["lock", "watch", "db"][..], true),
        (&["elect", "db", "--observe"], true),
        (&["audit", "--follow"], false),
        // The reader has exited before the first write.
        (&["lock", "watch", "db"], false),
    ] {
        let mut command = cluster.command(words);
        command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        if has_first_line {
            assert!(stdout.read_line(&mut String::new()).unwrap() > 0);
        }
        drop(stdout);
        until("the command exits", SOON, || child.try_wait().unwrap());
        let mut stderr = String::new();
        let mut pipe = child.stderr.take().unwrap();
        pipe.read_to_string(&mut stderr).unwrap();
        assert!(child.wait().unwrap().success(), "{words:?}: {stderr}");
        assert!(!stderr.contains("error: "), "{words:?}: {stderr}");
    }
}

#[test]
fn a_watch_marks_its_start_and_resumes_after_a_cursor() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    let watch = |words: &[&str]| {
        let mut command = cluster.command(&["lock", "watch", "db", "--json"]);
        command.args(words);
        Running::start(command)
    };
    let next = |watching: &Running, kind: &str| {
        let event: Value = serde_json::from_str(&watching.line(SOON).unwrap()).unwrap();
        assert_eq!(event["type"], kind);
        event
    };
    client.take("db", "u", 600_000);
    let first = watch(&["--snapshot", "--types", "released"]);
    next(&first, "held");
    let start = next(&first, "progress");
    client.release("db", "u");
    next(&first, "released");
    next(
        &watch(&["--after", start["cursor"].as_str().unwrap()]),
        "released",
    );

    // The cursor is from another cluster, so the current state counts.
    client.take("db", "v", 600_000);
    let foreign = watch(&["--after", "x-1"]);
    next(&foreign, "lagged");
    next(&foreign, "held");
}
