//! The rounds: each group of rows gets new servers, which are stopped before the next group starts.

use std::fs;

use anyhow::{Context as _, Result};

use crate::groups::{groups, order};
use crate::report::Report;
use crate::report::versions;
use crate::results::Part;
use crate::systems::{Kind, Setup};
use crate::{Plan, cycles, parts};

/// Runs all measurements, prints them and writes them to `compare.json`.
pub(crate) async fn all(plan: &Plan) -> Result<()> {
    let etcd = plan.etcd.as_deref();
    let consul = plan.consul.as_deref();
    let program = |kind: Kind| kind.program(&plan.bench.evermind, etcd, consul);
    let (groups, not_measured) = groups(&plan.only, program)?;
    for row in &not_measured {
        eprintln!("not measured: {row}");
    }
    let dir = plan.bench.directory()?;
    let mut report = Report {
        versions: versions::of(&groups)?,
        rounds: plan.bench.rounds,
        seconds: plan.bench.duration.as_secs_f64(),
        not_measured,
        ..Report::default()
    };
    for round in 1..=plan.bench.rounds {
        for group in order(&groups, round) {
            let setup = Setup {
                kind: group.servers,
                dir: dir.join("compare-data"),
                program: group.program.clone(),
            };
            if plan.parts.contains(&Part::Cycles) {
                setup.clear_dir()?;
                let measured = cycles::measure(plan, round, &group, &setup, &mut report).await;
                // After a failure the logs of the servers are kept for inspection.
                measured.with_context(|| format!("{}, round {round}", group.servers.name()))?;
            }
            parts::measure(plan, round, &setup, &mut report).await?;
            fs::remove_dir_all(&setup.dir).context("removing the servers' data")?;
        }
    }
    let values = serde_json::to_string_pretty(&report).context("writing JSON")?;
    let rows: Vec<Kind> = groups.into_iter().flat_map(|group| group.rows).collect();
    let tables = report.text(&rows, &plan.clients);
    plan.bench
        .report(&dir.join("compare.json"), &values, &tables)
}
