//! Backups in a real S3-compatible server. Run by `just s3`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod commands;
mod connections;
mod scheduled;
mod server;
mod stores;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use evermind_harness::TestCluster;
use evermind_harness::command::{Ended, run};
use evermind_harness::process::evermind;
use serde_json::{Value, json};

use self::server::S3;

const STEP_TIMEOUT: Duration = Duration::from_mins(2);

#[track_caller]
fn succeeds(command: Command) -> Ended {
    let ended = run(command, STEP_TIMEOUT);
    assert!(ended.status.success(), "{ended:?}");
    ended
}

/// Adds the cluster's URLs and credentials to a command.
fn at(cluster: &TestCluster, mut command: Command) -> Command {
    command.env("EVERMIND_BASE_URL", cluster.urls());
    command.env("EVERMIND_API_KEY", &cluster.api_key);
    command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
    command
}

/// Acquires `hundreds` times 100 locks, and saves a backup in a file. A lock takes over 2 KiB.
fn backup_of(cluster: &TestCluster, hundreds: u32) -> PathBuf {
    for hundred in 0..hundreds {
        let acquire = |number: u32| {
            let body = json!({"key": format!("{:0500}", hundred * 100 + number), "uuid": "u", "lease": 3_600_000,
                "owner": "o".repeat(128), "metadata": {"m": "m".repeat(1_000)}});
            json!({"op": "acquire", "body": body})
        };
        for part in 0..4 {
            let operations: Vec<_> = (part * 25..(part + 1) * 25).map(acquire).collect();
            let answer = cluster.client(1).post("/v1/batch", &json!(operations));
            assert_eq!(answer.json()[24]["status"], 200, "{answer}");
        }
    }
    let file = cluster.dir().join(format!("backup-{hundreds}"));
    let mut save = at(cluster, evermind());
    save.args(["backup", "save"]).arg(&file);
    succeeds(save);
    file
}

/// Returns the URL of the scheduled backup of `day` (1 to 9), for the cluster of `backup`.
fn scheduled_url(backup: &Path, day: u8) -> String {
    let header = evermind_storage::state_machine::BackupFile::open(backup).unwrap();
    let cluster = data_encoding::HEXLOWER.encode(&header.header().cluster[..4]);
    format!("s3://backups/p/evermind-2026010{day}T000000Z-{cluster}.backup")
}

/// Returns the command with which a leader saves `backup` as `url`, and keeps `keep` backups.
fn store(s3: &S3, backup: &Path, url: &str, keep: u32) -> Command {
    let evermind = s3.command(&format!("backup store {keep} {url}"));
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" <"$0""#]).arg(backup);
    shell.arg(evermind.get_program()).args(evermind.get_args());
    for (name, value) in evermind.get_envs() {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    shell
}

/// Returns the sorted URLs of the backups under the prefix `p`.
fn listed(s3: &S3) -> Vec<String> {
    let all = succeeds(s3.command("backup list --json s3://backups/p")).json();
    let url = |backup: &Value| backup["file"].as_str().unwrap().to_owned();
    let mut urls: Vec<_> = all.as_array().unwrap().iter().map(url).collect();
    urls.sort();
    urls
}
