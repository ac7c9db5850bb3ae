//! The workloads of the comparison other than the uncontended cycles. Each starts new servers.

mod failover;
mod hand_off;
mod held;
mod idle;

use anyhow::{Context as _, Result};

use crate::Plan;
use crate::report::Report;
use crate::results::{Measured, Part};
use crate::server::Server;
use crate::systems::{
    Consul, Etcd, Evermind, Kind, LockService, Postgres, Redlock, Replicated, Setup, System,
    Zookeeper,
};
use crate::warm_up::warm_up;

/// Measures the chosen parts on one system. A failure is reported and does not abort the run.
pub(crate) async fn measure(
    plan: &Plan,
    round: u32,
    setup: &Setup,
    report: &mut Report,
) -> Result<()> {
    let system = setup.kind;
    // Settings that are not durable are measured only if `--only` names them.
    if system == Kind::Limit || (plan.only.is_empty() && !system.is_durable()) {
        return Ok(());
    }
    let parts = plan.parts.iter().filter(|part| **part != Part::Cycles);
    for &part in parts {
        for _ in 0..part.times() {
            setup.clear_dir()?;
            let (values, failure) = match values(part, plan, setup, report).await {
                Ok(None) => continue,
                Ok(Some(values)) => (values, None),
                Err(error) => (Vec::new(), Some(format!("{error:#}"))),
            };
            let name = system.name();
            match &failure {
                None => eprintln!("round {round}  {name:18} {part:?}: {values:.2?}"),
                Some(why) => eprintln!("round {round}  {name:18} {part:?} FAILED: {why}"),
            }
            report.parts.push(Measured {
                system,
                part,
                round,
                values,
                failure,
            });
        }
    }
    Ok(())
}

/// Returns `None` if the part has no meaning for the system.
async fn values(
    part: Part,
    plan: &Plan,
    setup: &Setup,
    report: &mut Report,
) -> Result<Option<Vec<f64>>> {
    match setup.kind.servers() {
        Kind::Evermind => of_replicated::<Evermind>(part, plan, setup, report).await,
        Kind::Etcd => of_replicated::<Etcd>(part, plan, setup, report).await,
        Kind::Zookeeper | Kind::ZookeeperNosync => {
            of_replicated::<Zookeeper>(part, plan, setup, report).await
        }
        Kind::Redlock | Kind::RedlockEverysec | Kind::RedlockMemory => {
            of_service::<Redlock>(part, plan, setup, report).await
        }
        Kind::Consul => of_replicated::<Consul>(part, plan, setup, report).await,
        // The other parts are about three servers and the memory of one process.
        Kind::Postgres if part == Part::HandOff => {
            of_service::<Postgres>(part, plan, setup, report).await
        }
        _ => Ok(None),
    }
}

async fn of_replicated<S: LockService + Replicated>(
    part: Part,
    plan: &Plan,
    setup: &Setup,
    report: &mut Report,
) -> Result<Option<Vec<f64>>> {
    let fault = match part {
        Part::Failover => Server::kill,
        Part::Hang => Server::stop,
        _ => return of_service::<S>(part, plan, setup, report).await,
    };
    let system = S::start(setup).await.context("starting")?;
    Ok(Some(vec![failover::first_grant_ms(system, fault).await?]))
}

async fn of_service<S: LockService>(
    part: Part,
    plan: &Plan,
    setup: &Setup,
    report: &mut Report,
) -> Result<Option<Vec<f64>>> {
    Ok(match part {
        Part::HandOff => {
            let mut system = warm::<S>(setup, report).await?;
            Some(vec![
                hand_off::p50_ms(&mut system, plan.bench.duration).await?,
            ])
        }
        Part::Held => {
            let mut system = warm::<S>(setup, report).await?;
            Some(held::seconds_and_mb(&mut system, setup.kind).await?.into())
        }
        Part::Idle => {
            let system = S::start(setup).await.context("starting")?;
            Some(vec![idle::percent_of_a_core(system.servers()).await?])
        }
        Part::Cycles | Part::Failover | Part::Hang => None,
    })
}

async fn warm<S: System>(setup: &Setup, report: &mut Report) -> Result<S> {
    let mut system = S::start(setup).await.context("starting")?;
    let warm_up = warm_up(&mut system, &[setup.kind]).await?;
    report.warm_ups.extend(warm_up);
    Ok(system)
}
