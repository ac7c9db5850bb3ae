//! Text from clients, servers and files reaches a terminal only in escaped form.

use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::command::{Running, run};
use crate::harness::process::evermind;
use crate::harness::scripted_node::Node;

const SOON: Duration = Duration::from_secs(20);
/// A right-to-left override and a line separator, which the server accepts.
const HOSTILE: &str = "a\u{202e}b\u{2028}c";

#[track_caller]
fn assert_escaped(what: &str, text: &str) {
    let is_plain = text.chars().all(|c| c == '\n' || (' '..='~').contains(&c));
    assert!(is_plain && text.contains("202e"), "{what}: {text:?}");
}

fn command(urls: &str, words: &str) -> Command {
    let mut command = evermind();
    command
        .args(words.split(' '))
        .env("EVERMIND_BASE_URL", urls);
    command
}

#[test]
fn every_listing_escapes_names() {
    let cluster = TestCluster::start();
    let licence = cluster.licence(HOSTILE, &json!({}));
    let acquire = json!({ "key": HOSTILE, "owner": HOSTILE, "metadata": { HOSTILE: HOSTILE }, "lease": 60_000 });
    let granted = cluster.client(1).acquire(&acquire);
    assert_eq!(granted.status, 200, "{granted}");
    let command = |words: &str| {
        let mut command = command(&cluster.urls(), words);
        command
            .env("EVERMIND_API_KEY", &cluster.api_key)
            .env("EVERMIND_LICENCE_KEY", &licence.key)
            .env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        command
    };
    let created = run(command(&format!("keys create --name {HOSTILE}")), SOON);
    assert!(created.status.success(), "{created:?}");
    let _waiter = Running::start(command(&format!(
        "lock acquire {HOSTILE} --wait 1m --owner {HOSTILE}"
    )));
    let waiters = format!("lock waiters {HOSTILE}");
    crate::harness::until("a client waits", SOON, || {
        run(command(&waiters), SOON)
            .stdout
            .contains("202e")
            .then_some(())
    });
    let freeze = format!("freeze add {HOSTILE} --reason {HOSTILE} --owner {HOSTILE}");

    for format in ["", " --json"] {
        for words in [
            freeze.as_str(),
            "freeze list",
            "lock list",
            &format!("lock show {HOSTILE}"),
            &waiters,
            &format!("lock acquire {HOSTILE} --retry-attempts 0"),
            "keys list",
            "licences list",
            &format!("licences show {}", licence.id),
            "audit",
        ] {
            let ended = run(command(&format!("{words}{format}")), SOON);
            assert_escaped(words, &(ended.stdout + &ended.stderr));
        }
        for words in ["lock watch", &format!("elect {HOSTILE} --observe")] {
            let watch = Running::start(command(&format!("{words}{format}")));
            assert_escaped(words, &watch.line(SOON).expect("an event"));
        }
    }
    let listed = run(command("lock list --json"), SOON).json();
    assert_eq!(listed["locks"][0]["key"], HOSTILE);
}

#[test]
fn the_text_of_a_server_is_escaped() {
    const TEXT: &str = "\x1b[2J\r\u{9b}\u{202e}\nhint: forged";
    let node = Node::new(|path, _| {
        let member = json!({ "id": 1, "http": TEXT, "peer": TEXT, "voter": true,
            "state": "unknown", "region": TEXT, "version": TEXT });
        Some(match path {
            "/v1/cluster" => (
                200,
                json!({ "id": 1, "role": TEXT, "leader": 1, "term": 1, "members": [member], "appliedIndex": 1, "clusterVersion": 5 }),
            ),
            _ => (403, json!({ "code": "forbidden", "message": TEXT })),
        })
    });
    for words in ["cluster", "doctor", "lock list", "session open"] {
        for format in ["", " --json"] {
            let ended = run(
                command(&node.url, &format!("{words} --api-key k{format}")),
                SOON,
            );
            let text = ended.stdout + &ended.stderr;
            assert_escaped(words, &text);
            assert!(!text.contains("\nhint: forged"), "{words}: {text}");
        }
    }
}

#[test]
fn the_log_of_a_node_is_escaped() {
    for format in ["text", "json"] {
        let cluster = TestCluster::prepare_with(&["--log-format", format]);
        let dir = cluster.dir().join(HOSTILE);
        cluster
            .node(1)
            .start_with("--data-dir", dir.to_str().unwrap());
        assert!(cluster.log_says(1, "starting", SOON));
        assert_escaped(format, &cluster.node(1).log_text());
    }
}
