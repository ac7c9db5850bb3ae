//! The main part: clients that acquire and release locks without contention.

use anyhow::{Context as _, Result, ensure};

use crate::Plan;
use crate::groups::{Group, rotated};
use crate::load::closed_loop;
use crate::report::Report;
use crate::report::table;
use crate::results::Sample;
use crate::server::{cpu_seconds, total_cpu_seconds};
use crate::systems::{
    Consul, Etcd, Evermind, Kind, Limit, Postgres, Redlock, Setup, System, Zookeeper,
};
use crate::warm_up::warm_up;

/// Measures all rows of a group with the same servers.
pub(crate) async fn measure(
    plan: &Plan,
    round: u32,
    group: &Group,
    setup: &Setup,
    report: &mut Report,
) -> Result<()> {
    match group.servers {
        Kind::Evermind | Kind::EvermindRaw | Kind::EvermindShared | Kind::EvermindUnbatched => {
            on::<Evermind>(plan, round, group, setup, report).await
        }
        Kind::Consul => on::<Consul>(plan, round, group, setup, report).await,
        Kind::Postgres => on::<Postgres>(plan, round, group, setup, report).await,
        Kind::Limit => on::<Limit>(plan, round, group, setup, report).await,
        Kind::Etcd | Kind::EtcdHttp => on::<Etcd>(plan, round, group, setup, report).await,
        Kind::Zookeeper | Kind::ZookeeperNosync => {
            on::<Zookeeper>(plan, round, group, setup, report).await
        }
        Kind::Redlock | Kind::RedlockShared | Kind::RedlockEverysec | Kind::RedlockMemory => {
            on::<Redlock>(plan, round, group, setup, report).await
        }
    }
}

async fn on<S: System>(
    plan: &Plan,
    round: u32,
    group: &Group,
    setup: &Setup,
    report: &mut Report,
) -> Result<()> {
    let mut system = S::start(setup).await.context("starting")?;
    let command = system.servers()[0].command().to_owned();
    report.commands.insert(group.servers.name(), command);
    let warm_up = warm_up(&mut system, &group.rows).await?;
    report.warm_ups.extend(warm_up);
    for &count in &plan.clients {
        // The rows of a group follow each other within seconds, so that their ratios do not show
        // the drift of the machine.
        for row in rotated(&group.rows, round) {
            let sample = sample(plan, round, &mut system, row, count).await?;
            eprintln!("{}", table::progress(&sample, plan.bench.rounds));
            report.samples.push(sample);
        }
    }
    Ok(())
}

async fn sample<S: System>(
    plan: &Plan,
    round: u32,
    system: &mut S,
    row: Kind,
    count: u32,
) -> Result<Sample> {
    let clients = system.clients(row, count as usize).await?;
    let servers = system.servers();
    let meter = || {
        Ok((
            total_cpu_seconds(servers)?,
            cpu_seconds(std::process::id())?,
        ))
    };
    let (done, before, after) = closed_loop(clients, plan.bench.duration, meter).await?;
    let failures = &done.failures;
    ensure!(done.cycles > 0, "no cycle completed: {failures:?}");
    let memory = servers[system.leader()].peak_memory_mb()?;
    let (server_cpu, client_cpu) = (after.0 - before.0, after.1 - before.1);
    Ok(Sample::new(
        row, count, round, done, server_cpu, client_cpu, memory,
    ))
}
