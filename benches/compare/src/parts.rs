//! The parts of the comparison beside the uncontended cycles. Each starts new servers.

mod failover;
mod hand_off;
mod held;
mod idle;

use anyhow::{Context as _, Result};
use serde::Serialize;

use crate::Plan;
use crate::report::Report;
use crate::run::empty;
use crate::systems::{
    Etcd, Evermind, Kind, LockService, Redlock, Replicated, Setup, System, Zookeeper,
};
use crate::warm_up::warm_up;

/// A part of the comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Part {
    /// Clients acquire and release locks without contention
    Cycles,
    /// 32 clients wait for one lock
    HandOff,
    /// 100,000 locks are held at the same time
    Held,
    /// kill -9 of the leader under 16 clients
    Failover,
    /// The servers have no clients
    Idle,
}

/// A row of the table of parts. In all of them less is better.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row {
    pub(crate) title: &'static str,
    pub(crate) digits: usize,
}

const fn row(title: &'static str, digits: usize) -> Row {
    Row { title, digits }
}

impl Part {
    pub(crate) const ALL: [Self; 5] = [
        Self::Cycles,
        Self::HandOff,
        Self::Held,
        Self::Failover,
        Self::Idle,
    ];

    /// Returns the rows, in the order of the figures.
    pub(crate) fn rows(self) -> &'static [Row] {
        const HAND_OFF: [Row; 1] = [row("hand-off among 32 waiting clients, p50 ms", 2)];
        const HELD: [Row; 2] = [
            row("100,000 locks taken by 64 clients, s", 1),
            row("leader's peak memory with them, MB", 0),
        ];
        const FAILOVER: [Row; 1] = [row("first grant after kill -9 of the leader, ms", 0)];
        const IDLE: [Row; 1] = [row("CPU of three idle servers, % of a core", 2)];
        match self {
            Self::Cycles => &[],
            Self::HandOff => &HAND_OFF,
            Self::Held => &HELD,
            Self::Failover => &FAILOVER,
            Self::Idle => &IDLE,
        }
    }

    /// Returns how often each round measures it. Election timeouts are random.
    fn times(self) -> u32 {
        if self == Self::Failover { 3 } else { 1 }
    }
}

/// One measurement of a part.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Measured {
    pub(crate) system: Kind,
    pub(crate) part: Part,
    pub(crate) round: u32,
    /// One for each row of the part. Empty after a failure.
    pub(crate) figures: Vec<f64>,
    pub(crate) failure: Option<String>,
}

/// Measures the chosen parts on one system. A failure is reported and does not end the run.
pub(crate) async fn measure(
    plan: &Plan,
    round: u32,
    setup: &Setup,
    report: &mut Report,
) -> Result<()> {
    let system = setup.kind;
    // Settings that are not durable are measured only if they are asked for.
    if system == Kind::Limit || (plan.only.is_empty() && !system.is_durable()) {
        return Ok(());
    }
    let parts = plan.parts.iter().filter(|part| **part != Part::Cycles);
    for &part in parts {
        for _ in 0..part.times() {
            empty(&setup.dir)?;
            let (figures, failure) = match figures(part, plan, setup, report).await {
                Ok(None) => continue,
                Ok(Some(figures)) => (figures, None),
                Err(error) => (Vec::new(), Some(format!("{error:#}"))),
            };
            let name = system.name();
            match &failure {
                None => eprintln!("round {round}  {name:18} {part:?}: {figures:.2?}"),
                Some(why) => eprintln!("round {round}  {name:18} {part:?} FAILED: {why}"),
            }
            report.parts.push(Measured {
                system,
                part,
                round,
                figures,
                failure,
            });
        }
    }
    Ok(())
}

/// Returns `None` if the part has no meaning for the system.
async fn figures(
    part: Part,
    plan: &Plan,
    setup: &Setup,
    report: &mut Report,
) -> Result<Option<Vec<f64>>> {
    match setup.kind.servers() {
        Kind::Evermind => of_replicated::<Evermind>(part, plan, setup, report).await,
        Kind::Etcd | Kind::Etcd35 => of_replicated::<Etcd>(part, plan, setup, report).await,
        Kind::Zookeeper | Kind::ZookeeperNosync => {
            of_replicated::<Zookeeper>(part, plan, setup, report).await
        }
        Kind::Redlock | Kind::RedlockEverysec | Kind::RedlockMemory => {
            of_service::<Redlock>(part, plan, setup, report).await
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
    if part != Part::Failover {
        return of_service::<S>(part, plan, setup, report).await;
    }
    let system = S::start(setup).await.context("starting")?;
    Ok(Some(vec![failover::first_grant_ms(system).await?]))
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
        Part::Cycles | Part::Failover => None,
    })
}

async fn warm<S: System>(setup: &Setup, report: &mut Report) -> Result<S> {
    let mut system = S::start(setup).await.context("starting")?;
    let warm_up = warm_up(&mut system, &[setup.kind]).await?;
    report.warm_ups.extend(warm_up);
    Ok(system)
}
