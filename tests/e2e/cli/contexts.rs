//! Contexts: commands use the saved addresses and credentials, and send them nowhere else.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::doctor::without_slow_parts;
use crate::harness::TestCluster;
use crate::harness::command::{Ended, run};
use crate::harness::process::{EVERMIND, evermind};
use crate::harness::scripted_node::{Node, obliging};

/// A user with a configuration directory. Commands run in the directory of the cluster's secrets.
struct User<'a> {
    config: PathBuf,
    dir: &'a Path,
}

impl<'a> User<'a> {
    fn new(name: &str, dir: &'a Path) -> Self {
        let config = dir.join(name);
        Self { config, dir }
    }

    fn run_with(&self, line: &str, variables: &[(&str, &str)]) -> Ended {
        let mut command = evermind();
        command.args(line.split(' ')).current_dir(self.dir);
        command.env("XDG_CONFIG_HOME", &self.config);
        command.envs(variables.iter().copied());
        run(command, Duration::from_mins(1))
    }

    fn run(&self, line: &str) -> Ended {
        self.run_with(line, &[])
    }

    /// Runs a command that must succeed, and returns its stdout.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let ended = self.run(line);
        assert!(ended.status.success(), "{line}: {ended:?}");
        ended.stdout
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(line)).unwrap()
    }

    /// Adds the context `prod` from an export.
    fn import(&self, url: &str, key: &str) {
        let export = format!("urls = [{url:?}]\napi-key = {key:?}\n");
        fs::write(self.dir.join("export"), export).unwrap();
        self.ok("context add prod --from export");
    }

    /// Makes the only context record `cluster`, in place of the cluster that it has recorded.
    fn record(&self, cluster: &str) {
        let file = self.config.join("evermind/contexts.toml");
        let text = fs::read_to_string(&file).unwrap();
        let old = text.lines().find(|line| line.starts_with("cluster = "));
        let new = format!("cluster = \"{cluster}\"");
        fs::write(&file, text.replace(old.expect("a cluster"), &new)).unwrap();
    }
}

#[test]
fn a_context_is_saved_used_and_handed_on() {
    let cluster = TestCluster::start_named();
    let (ann, ben) = (
        User::new("ann", cluster.dir()),
        User::new("ben", cluster.dir()),
    );
    let export = |flags: &[&str]| {
        let command = cluster.operator(&[&["context", "export"], flags].concat());
        let exported = run(command, Duration::from_mins(1)).stdout;
        fs::write(cluster.dir().join("exported"), &exported).unwrap();
        exported
    };
    assert!(export(&["--admin"]).contains(&cluster.admin_token));
    ann.ok("context add prod --from exported");
    assert!(!export(&[]).contains(&cluster.admin_token));
    ben.ok("context add prod --from exported");

    ben.ok("lock acquire k --lease 10m");
    assert_eq!(ann.json("lock list --json")["locks"][0]["key"], "k");
    ann.ok("licences list");
    ben.ok("cluster");
    ben.run("licences list").failed(2, "`prod` has none");
    // The command of a session gets the CA too, whichever context is current.
    ben.ok("context use --none");
    let inner = format!("{} lock acquire inner", EVERMIND.display());
    ben.ok(&format!("session run --context prod -- {inner}"));

    for line in ["context", "context list --json", "context show"] {
        let shown = ann.ok(line);
        assert!(shown.contains(&cluster.name(3)), "{shown}");
        assert!(!shown.contains(&cluster.admin_token) && !shown.contains(&cluster.api_key));
    }

    // An application has no contexts.
    fs::write(cluster.dir().join("app.crt"), ann.ok("context ca")).unwrap();
    let printed = ann.ok("context env");
    let mut variables: Vec<_> = printed.lines().filter_map(|l| l.split_once('=')).collect();
    variables.push(("EVERMIND_CA_FILE", "app.crt"));
    let shown = User::new("app", cluster.dir()).run_with("lock show k", &variables);
    assert!(shown.status.success(), "{shown:?}");

    ann.run("context remove prod").failed(1, "--force");
    ann.ok("context remove prod --force");
    assert_eq!(ann.json("context list --json"), json!([]));
}

#[test]
fn credentials_go_only_to_the_urls_of_their_context() {
    let dir = tempfile::tempdir().unwrap();
    let (own, other) = (Node::new(obliging), Node::new(obliging));
    fs::write(dir.path().join("secret"), "0123456789abcdef".repeat(2)).unwrap();
    let ann = User::new("ann", dir.path());
    let secrets = "--api-key-file secret --admin-token-file secret";
    ann.ok(&format!("context add prod --url {} {secrets}", own.url));

    let elsewhere = [("EVERMIND_BASE_URL", other.url.as_str())];
    for line in ["lock acquire k", "licences list", "cluster"] {
        let both = format!("{line} --context prod --url {},{}", own.url, other.url);
        for ended in [ann.run(&both), ann.run_with(line, &elsewhere)] {
            ended.failed(2, "sent only to its own URLs");
        }
    }
    let mistyped = ann.run_with("lock acquire k", &[("EVERMIND_URL", &other.url)]);
    mistyped.failed(2, "unknown environment variable: EVERMIND_URL");
    assert!(own.paths().is_empty());

    let variables = [elsewhere[0], ("EVERMIND_APIKEY", "k")];
    let ended = ann.run_with("lock acquire k --context prod", &variables);
    assert!(ended.status.success(), "{ended:?}");
    let warning = "EVERMIND_APIKEY; did you mean EVERMIND_API_KEY?";
    assert!(ended.stderr.contains(warning), "{ended:?}");
    assert!(!own.paths().is_empty() && other.paths().is_empty());
}

#[test]
fn no_error_repeats_a_credential() {
    const SECRET: &str = "0123456789abcdef0123456789abcdef";
    let dir = tempfile::tempdir().unwrap();
    let node = Node::new(|_, _| Some((400, json!({"code": "echo", "message": SECRET}))));
    let ann = User::new("ann", dir.path());
    ann.import(&node.url, SECRET);
    for line in ["lock acquire k --json", "lock watch k", "licences list"] {
        let ended = ann.run_with(line, &[("EVERMIND_ADMIN_TOKEN", SECRET)]);
        assert!(ended.stderr.contains("[redacted]"), "{ended:?}");
        assert!(!(ended.stdout + &ended.stderr).contains(SECRET), "{line}");
    }
}

#[test]
fn a_shell_reads_the_printed_variables_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let url = "http://a$(id);b:1";
    let key = r#"~0123456789$HOME`id`,'"\;{a,b}"#;
    let ann = User::new("ann", dir.path());
    ann.import(url, key);
    let script = ann.ok("context env") + r#"printf %s "$EVERMIND_BASE_URL $EVERMIND_API_KEY""#;
    let read = Command::new("sh").args(["-c", &script]).output().unwrap();
    assert_eq!(
        String::from_utf8_lossy(&read.stdout),
        format!("{url} {key}")
    );
}

#[test]
fn a_context_moves_on_to_a_successor() {
    let dir = tempfile::tempdir().unwrap();
    let headers = "evermind-cluster: 0000000a/1\r\nevermind-ancestors: 0000000c,0000000b\r\n";
    let node = Node::with_headers(headers, obliging);
    let ann = User::new("ann", dir.path());
    ann.import(&node.url, "0123456789abcdef");
    ann.ok("lock acquire k");
    ann.record("0000000b/900");
    let moved = ann.run("lock acquire k");
    assert!(moved.status.success(), "{moved:?}");
    assert!(moved.stderr.contains("has replaced 0000000b"), "{moved:?}");
    assert_eq!(ann.json("context show --json")["clusterId"], "0000000a");
}

#[test]
fn a_context_refuses_an_unrelated_cluster_of_any_age() {
    let cluster = TestCluster::start();
    fs::write(cluster.dir().join("key"), &cluster.api_key).unwrap();
    let ann = User::new("ann", cluster.dir());
    let urls = cluster.urls();
    ann.ok(&format!("context add prod --url {urls} --api-key-file key"));
    let id = cluster.status(1).expect("a status")["clusterId"].clone();
    let recorded = || ann.json("context show --json")["clusterId"].clone();
    let rejected = ann.run_with(
        "lock list",
        &[("EVERMIND_API_KEY", "not-a-key-of-this-one")],
    );
    assert!(!rejected.status.success(), "{rejected:?}");
    assert_eq!(recorded(), Value::Null);
    ann.ok("lock list");
    assert_eq!(recorded(), id);

    for first_token in [1, i64::MAX] {
        ann.record(&format!("00000002/{first_token}"));
        ann.run("lock acquire k").failed(69, "--forget-cluster");
        assert_eq!(recorded(), "00000002");
    }
    let doctor = ann.run("doctor");
    assert_eq!(doctor.status.code(), Some(2), "{doctor:?}");
    assert!(doctor.stdout.contains("00000002"), "{doctor:?}");
    ann.ok("context set --forget-cluster");
    assert_eq!(ann.json("lock list --json")["locks"], json!([]));
}

#[test]
fn the_admin_token_is_enough_to_look_at_a_cluster() {
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "u", 600_000);
    let revoked = cluster.admin(1, "DELETE", "/admin/licences/lic_1", &Value::Null);
    assert_eq!(revoked.status, 204);
    let (ann, urls) = (User::new("ann", cluster.dir()), cluster.urls());
    let variables = [
        ("EVERMIND_BASE_URL", urls.as_str()),
        ("EVERMIND_ADMIN_TOKEN", &cluster.admin_token),
        ("EVERMIND_API_KEY", &cluster.api_key),
    ];
    for (line, expected) in [
        ("cluster wait", ""),
        ("cluster", "leader"),
        ("doctor", "3 of 3"),
        ("lock list --tenant default --json", "\"k\""),
        ("lock show k --tenant default --json", "\"k\""),
    ] {
        // Without an API key, and with a revoked one.
        for count in [2, 3] {
            let ended = without_slow_parts(|| ann.run_with(line, &variables[..count]));
            assert!(ended.status.success(), "{line}: {ended:?}");
            assert!(ended.stdout.contains(expected), "{line}: {ended:?}");
        }
    }
}
