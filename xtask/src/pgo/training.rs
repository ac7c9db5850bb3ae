//! The load under which the server counts its branches. Code that it does not reach is optimised
//! for size.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::process;
use crate::workspace::Workspace;

/// The base port of the cluster. Not the default, which a developer's own cluster may have.
const PORT: &str = "27600";

/// Hides the user's contexts and development clusters.
const WITHOUT_CONTEXTS: [(&str, &str); 2] = [
    ("XDG_CONFIG_HOME", "/dev/null"),
    ("XDG_RUNTIME_DIR", "/dev/null"),
];

/// `evermind dev` and its nodes.
const PROCESSES: usize = 4;

/// The arguments of each `evermind bench`. Few clients run for longer: they send fewer requests,
/// and the work for each batch must count as hot too.
const LOADS: [&str; 11] = [
    "--clients 1 --duration 4s",
    "--clients 8 --duration 4s",
    "--clients 64 --duration 2s",
    "--clients 256 --duration 2s",
    "--clients 64 --duration 1s --raw",
    "--clients 64 --duration 1s --idempotency-key",
    "--clients 64 --duration 1s --workload short-clients",
    "--clients 32 --duration 2s --workload contended",
    "--clients 64 --duration 1s --workload extend --keys 1000",
    "--clients 64 --duration 2s --workload hold",
    "--clients 256 --duration 2s --workload sessions",
];

/// The output of `evermind dev --json`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Announcement {
    endpoints: Vec<String>,
    api_key: String,
    ca_file: Option<String>,
}

/// Runs every load against a cluster of `program`, without TLS and with it. The nodes write their
/// counts to `counts`.
pub(super) fn run(workspace: &Workspace, program: &Path, counts: &Path) -> Result<()> {
    let program = program.to_string_lossy();
    for (name, tls) in [("plain", None), ("tls", Some("--tls"))] {
        let counts = counts.join(name);
        let mut dev = workspace.program(&program, &["dev", "--json", "--port", PORT]);
        // One worker and several have different schedulers, and users run both.
        dev.args(["--worker-threads", "2,1,1"]);
        dev.args(tls)
            .envs(WITHOUT_CONTEXTS)
            .env("LLVM_PROFILE_FILE", counts.join("%p.profraw"))
            .stdout(Stdio::piped());
        let mut dev = dev.spawn().context("starting evermind dev")?;
        let loaded = load(workspace, &program, &mut dev);
        // A process writes its counts when it exits, so it must not be killed.
        let terminate = format!("kill -TERM {}", dev.id());
        process::output(workspace.program("sh", &["-c", &terminate]))?;
        let status = dev.wait().context("waiting for evermind dev")?;
        loaded?;
        ensure!(status.success(), "evermind dev: {status}");
        check_counts(&counts)?;
    }
    Ok(())
}

/// `evermind dev` outlives a node that crashes. Without the leader's counts, its work would be
/// optimised for size.
fn check_counts(counts: &Path) -> Result<()> {
    let mut written = 0;
    for file in fs::read_dir(counts).with_context(|| format!("reading {}", counts.display()))? {
        written += usize::from(file?.metadata()?.len() > 0);
    }
    ensure!(
        written == PROCESSES,
        "{written} of {PROCESSES} processes wrote their counts\nhint: see above why a node stopped"
    );
    Ok(())
}

fn load(workspace: &Workspace, program: &str, dev: &mut Child) -> Result<()> {
    let stdout = dev.stdout.as_mut().context("standard output was piped")?;
    let mut line = String::new();
    BufReader::new(stdout).read_line(&mut line)?;
    let cluster: Announcement =
        serde_json::from_str(&line).context("evermind dev did not become ready")?;
    for load in LOADS {
        eprintln!("$ evermind bench {load}");
        let mut bench = workspace.program(program, &["bench", "--json"]);
        bench
            .args(load.split(' '))
            .envs(WITHOUT_CONTEXTS)
            .env_remove("EVERMIND_CONTEXT")
            .env("EVERMIND_BASE_URL", cluster.endpoints.join(","))
            .env("EVERMIND_API_KEY", &cluster.api_key)
            .env_remove("EVERMIND_CA_FILE")
            .envs(cluster.ca_file.iter().map(|ca| ("EVERMIND_CA_FILE", ca)))
            // Only the server is to be optimised.
            .env("LLVM_PROFILE_FILE", "/dev/null");
        process::output(bench)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_wrote_no_counts_fails_the_training() -> Result<()> {
        let counts = tempfile::tempdir()?;
        for (process, text) in ["dev", "one", "two", ""].iter().enumerate() {
            fs::write(counts.path().join(process.to_string()), text)?;
        }
        assert!(check_counts(counts.path()).is_err());
        fs::write(counts.path().join("3"), "three")?;
        check_counts(counts.path())
    }
}
