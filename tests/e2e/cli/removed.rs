//! A removed setting or command exits with a hint that names its replacement.

use std::fs;
use std::process::Command;
use std::time::Duration;

use crate::harness::command::run;
use crate::harness::process::evermind;

const SOON: Duration = Duration::from_secs(20);
const VALUE: &str = "a-secret-value";

#[track_caller]
fn assert_removed(command: Command, written: &str, replacement: &str) {
    let ended = run(command, SOON);
    ended.failed(2, &format!("`{written}` was removed"));
    let (_, hint) = ended.stderr.split_once("hint:").unwrap();
    assert!(hint.contains(replacement), "{ended:?}");
    assert!(!ended.stderr.contains(VALUE), "{ended:?}");
}

#[test]
fn a_removed_setting_names_its_replacement_and_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let file = dir.path().join("node.toml");
    let serve = |more: &[&str]| {
        let mut command = evermind();
        command.args(["serve", "--seeds", "127.0.0.1", "--data-dir"]);
        command.arg(&data_dir).args(more);
        command
    };
    for (name, replacement) in [
        ("node-id", "--seeds"),
        ("initial-cluster", "--seeds"),
        ("found", "cluster bootstrap"),
        ("join", "--seeds"),
        ("join-token", "cluster add"),
        ("join-token-file", "cluster add"),
        ("learner", "cluster add --learner"),
    ] {
        let flag = format!("--{name}");
        assert_removed(serve(&[&flag, VALUE]), &flag, replacement);
        assert_removed(serve(&[&format!("{flag}={VALUE}")]), &flag, replacement);

        let variable = format!("EVERMIND_{}", name.replace('-', "_").to_uppercase());
        let mut command = serve(&[]);
        command.env(&variable, VALUE);
        assert_removed(command, &variable, replacement);

        fs::write(&file, format!("{name} = '{VALUE}'")).unwrap();
        assert_removed(
            serve(&["--config", file.to_str().unwrap()]),
            name,
            replacement,
        );
    }
    assert!(!data_dir.exists());
}

#[test]
fn a_removed_command_names_its_replacement() {
    for (name, replacement) in [
        ("cluster token", "cluster add"),
        ("tls init", "evermind init"),
        ("tls sign", "ca-key"),
    ] {
        let mut command = evermind();
        command.args(name.split(' '));
        assert_removed(command, &format!("evermind {name}"), replacement);
    }
}
