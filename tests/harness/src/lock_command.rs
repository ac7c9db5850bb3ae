//! Runs `evermind lock` against a cluster.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::{TestCluster, until};

pub fn lock(cluster: &TestCluster, arguments: &[&str]) -> Command {
    let mut command = cluster.command(&["lock"]);
    command.args(arguments);
    command
}

/// `evermind lock run KEY … -- sh -c SCRIPT`.
pub fn lock_run(cluster: &TestCluster, key: &str, flags: &[&str], script: &str) -> Command {
    let mut arguments = vec!["run", key];
    arguments.extend(flags);
    arguments.extend(["--", "sh", "-c", script]);
    lock(cluster, &arguments)
}

/// Waits until a script has written this many lines to a file.
pub fn lines_of(file: &Path, count: usize) -> Vec<String> {
    until(
        "the script has written its lines",
        Duration::from_secs(20),
        || {
            let text = fs::read_to_string(file).ok()?;
            let lines: Vec<String> = text.lines().map(str::to_owned).collect();
            (text.ends_with('\n') && lines.len() >= count).then_some(lines)
        },
    )
}
