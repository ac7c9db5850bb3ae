//! Runs `evermind bench` against an existing cluster.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::systems::{API_KEY, Evermind, Setup};

/// The fields of `evermind bench --json` that the measurements use.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Load {
    pub(super) cycles: f64,
    pub(super) cycles_per_second: f64,
    #[serde(default)]
    acquire: Value,
    errors: Map<String, Value>,
}

impl Load {
    /// Returns the p99 latency of an acquire, in microseconds.
    pub(super) fn acquire_p99(&self) -> Result<f64> {
        self.acquire["p99"]
            .as_f64()
            .context("no acquire was measured")
    }
}

/// Runs one load. Any failed request fails the measurement.
pub(super) fn run(
    setup: &Setup,
    cluster: &Evermind,
    duration: Duration,
    workload: &[&str],
) -> Result<Load> {
    let duration = format!("{}ms", duration.as_millis());
    let output = Command::new(&setup.program)
        .env("XDG_CONFIG_HOME", "/dev/null")
        .args(["bench", "--json", "--duration", &duration])
        .args(["--url", &cluster.urls(), "--api-key", API_KEY])
        .args(workload)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start evermind bench")?;
    ensure!(output.status.success(), "evermind bench: {}", output.status);
    let load: Load = serde_json::from_slice(&output.stdout).context("evermind bench's JSON")?;
    let errors = &load.errors;
    ensure!(errors.is_empty(), "evermind bench {workload:?}: {errors:?}");
    Ok(load)
}

/// Acquires `leases` locks and leaves them held.
pub(super) fn hold(setup: &Setup, cluster: &Evermind, leases: u32) -> Result<Load> {
    let leases = leases.to_string();
    let workload = ["--workload", "hold", "--clients", "64", "--keys", &leases];
    // The duration is an upper limit: the run stops when all locks are acquired.
    run(setup, cluster, Duration::from_mins(30), &workload)
}
