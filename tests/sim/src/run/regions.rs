//! One seed of a cluster over three regions, with clients in the first one.
//!
//! A run has four parts, all of them under load: a period without faults, in which no election may
//! start; the loss of the preferred region, and its return; a change of the election timeout, node by
//! node; and the checker's verdict.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_checker::history::{Op, Reply};
use evermind_raft::node::Timing;

use crate::invariants::{self, Invariant};
use crate::net::{CLIENTS, HostId};
use crate::node::NODES;
use crate::rng::Rng;
use crate::run::Report;
use crate::run::healthy_periods::HealthyPeriods;
use crate::run::verdict;
use crate::trace;
use crate::trace::Trace;
use crate::world::World;
use crate::world::place::Place;

const SECOND_US: u64 = 1_000_000;
/// The region with the clients and the preferred leader.
const HOME: HostId = 1;
const ROUND_TRIPS_US: [(HostId, HostId, u64); 3] =
    [(1, 2, 60_000), (1, 3, 80_000), (2, 3, 120_000)];
/// The latency range within a region.
const LOCAL_US: (u64, u64) = (100, 500);
/// A segment may take this much longer than half the round trip.
const JITTER_US: u64 = 3_000;
/// Duration of the fault-free period: normally, and in every [`LONG_SEED_INTERVAL`]th seed.
const QUIET_US: (u64, u64) = (20 * SECOND_US, 600 * SECOND_US);
const LONG_SEED_INTERVAL: u64 = 20;
/// With all nodes up, a leader is elected and all nodes are ready within this time.
const READY_US: u64 = 20 * SECOND_US;
/// The preferred node leads again within this time after its return.
const BACK_US: u64 = 45 * SECOND_US;
/// A client that waits at a lost node fails over within this time.
const FAILOVER_TIMEOUT_US: u64 = 40 * SECOND_US;
/// A release at the leader takes at most this much longer than the nearest follower's round trip.
const OWN_US: u64 = 10_000;
const CHECK_INTERVAL_US: u64 = 10_000;

struct Run {
    world: World,
    rng: Rng,
    invariants: Vec<Box<dyn Invariant>>,
    reached: BTreeMap<String, u64>,
}

/// Runs a seed.
pub fn seed(seed: u64, trace: &Trace) -> Report {
    let rng = Rng::new(seed).named("regions");
    let mut world = World::new(&rng, trace.clone());
    for (a, b, round_trip_us) in ROUND_TRIPS_US {
        let one_way_us = round_trip_us / 2;
        let latency_us = (one_way_us, one_way_us + JITTER_US);
        let mut links = vec![(a, b), (b, a)];
        if a == HOME {
            links.extend([(CLIENTS, b), (b, CLIENTS)]);
        }
        for (from, to) in links {
            world
                .net
                .change(from, to, |link| link.latency_us = latency_us);
        }
    }
    for (from, to) in [(CLIENTS, HOME), (HOME, CLIENTS)] {
        world
            .net
            .change(from, to, |link| link.latency_us = LOCAL_US);
    }
    for (id, place) in &mut world.places {
        place.timing = Timing::DEFAULT;
        place.leader_preference = if *id == HOME { 90 } else { 50 };
    }
    // An election takes longer than in one region.
    world.bootstrapped_us = 10 * SECOND_US;
    let is_long = seed.is_multiple_of(LONG_SEED_INTERVAL);
    if is_long {
        // As many requests as in a short seed.
        world.clients.think_max *= 10;
    }
    world.start_clients(rng.named("how many").between(2, 5));
    world.form_cluster(HOME);
    let mut run = Run {
        world,
        rng: rng.named("faults"),
        invariants: invariants::all(),
        reached: BTreeMap::new(),
    };
    let finished = run.all(if is_long { QUIET_US.1 } else { QUIET_US.0 });
    let Run {
        mut world, reached, ..
    } = run;
    let terms = world.view(None).nodes.into_iter();
    let terms = terms.map(|(_, _, status)| status.term).max();
    let periods = HealthyPeriods::default();
    let outcome = verdict::check(&mut world, finished.err(), Vec::new(), periods);
    let mut report = Report::new(seed, &world, outcome);
    report.reached.extend(reached);
    report.terms = terms.unwrap_or_default();
    report
}

impl Run {
    fn all(&mut self, quiet_us: u64) -> Result<(), String> {
        self.home_leads("after the start")?;
        self.quiet(quiet_us)?;
        self.lose_home()?;
        for seconds in [2, 1] {
            self.change_election_timeout(Duration::from_secs(seconds))?;
        }
        self.home_leads("after the rolling restarts")?;
        self.world.stop_clients();
        self.until(
            "the clients finish, and all nodes agree",
            60 * SECOND_US,
            |world| world.clients_are_done() && world.is_whole(),
        )?;
        Ok(())
    }

    /// Checks that no election starts, and that the leader commits with the nearest follower.
    fn quiet(&mut self, lasts_us: u64) -> Result<(), String> {
        let (from_us, term) = (self.world.now_us(), self.term());
        while self.world.now_us() < from_us + lasts_us {
            self.step()?;
            if self.term() != term {
                return Err(format!("term {term} ended without a fault"));
            }
        }
        self.reach("a time without an election");
        let mut releases_us: Vec<u64> = self.world.clients.recorder.with(|history| {
            let at_home = history.records.iter().filter(|record| {
                record.node == HOME
                    && record.op == Op::Release
                    && record.reply == Reply::Released
// The leader holds an accepted release on purpose.
&& record.details.acceptance.is_none()
                    && record.invoked.0 / 1_000 >= from_us
            });
            at_home
                .map(|r| (r.returned.0 - r.invoked.0) / 1_000)
                .collect()
        });
        releases_us.sort_unstable();
        let Some(median_us) = releases_us.get(releases_us.len() / 2) else {
            // All clients only read, or use another node.
            return Ok(());
        };
        trace!(self.world.trace, "a release takes {median_us} us");
        let nearest_us = ROUND_TRIPS_US[0].2 + 2 * JITTER_US;
        if *median_us > nearest_us + OWN_US {
            return Err(format!(
                "the median release at the leader takes {median_us} us"
            ));
        }
        self.reach("a release at the leader in one round trip");
        Ok(())
    }

    /// The preferred region is away for a while: its machine, or its connection to the others.
    fn lose_home(&mut self) -> Result<(), String> {
        let is_cut = self.rng.chance(500);
        let cut = |world: &World, is_cut: bool| {
            for other in NODES.into_iter().filter(|id| *id != HOME) {
                world.net.change(HOME, other, |link| link.cut = is_cut);
                world.net.change(other, HOME, |link| link.cut = is_cut);
            }
        };
        let lost_us = self.world.now_us();
        trace!(self.world.trace, "region {HOME} is lost, cut: {is_cut}");
        if is_cut {
            cut(&self.world, true);
        } else {
            self.world.power_off(HOME);
        }
        self.until("another region leads", READY_US, |world| {
            world.leader().is_some_and(|leader| leader != HOME)
        })?;
        self.until(
            "a lock is granted without it",
            FAILOVER_TIMEOUT_US,
            |world| world.has_granted_since(lost_us),
        )?;
        self.steps(self.rng.between(0, 20 * SECOND_US))?;
        if is_cut {
            cut(&self.world, false);
            self.reach("the preferred region was cut off");
        } else {
            self.world.start(HOME);
            self.reach("the preferred region lost its power");
        }
        self.home_leads("after its return")
    }

    /// Restarts one node after the other with another election timeout.
    fn change_election_timeout(&mut self, timeout: Duration) -> Result<(), String> {
        for id in NODES {
            self.world.kill(id);
            let place = self.world.places.get_mut(&id).expect("a node");
            place.timing.election_timeout = timeout;
            self.steps(self.rng.between(10_000, 2 * SECOND_US))?;
            self.world.start(id);
            let started_us = self.world.now_us();
            let what = format!("node {id} is back with the election timeout {timeout:?}");
            self.until(&what, READY_US, |world| {
                let is_ready = world.places.values().all(Place::is_ready);
                is_ready && world.has_granted_since(started_us)
            })?;
        }
        self.reach("the election timeout was changed");
        Ok(())
    }

    fn home_leads(&mut self, when: &str) -> Result<(), String> {
        let what = format!("the preferred region leads {when}");
        self.until(&what, BACK_US, |world| world.leader() == Some(HOME))
    }

    fn until(
        &mut self,
        what: &str,
        within_us: u64,
        is_so: impl Fn(&World) -> bool,
    ) -> Result<(), String> {
        let by_us = self.world.now_us() + within_us;
        while !is_so(&self.world) {
            if self.world.now_us() > by_us {
                let nodes = self.world.view(None).nodes;
                let seconds = within_us / SECOND_US;
                return Err(format!("{what}: not within {seconds} s; nodes: {nodes:?}"));
            }
            self.steps(CHECK_INTERVAL_US)?;
        }
        Ok(())
    }

    fn steps(&mut self, us: u64) -> Result<(), String> {
        let until_us = self.world.now_us() + us;
        while self.world.now_us() < until_us {
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        self.world.tick();
        if !self.world.now_us().is_multiple_of(CHECK_INTERVAL_US) {
            return Ok(());
        }
        if let Some(ended) = NODES.iter().find_map(|id| self.world.ended(*id)) {
            return Err(format!(
                "a node exited, and no fault explains it: {ended:?}"
            ));
        }
        let view = self.world.view(None);
        for invariant in &mut self.invariants {
            invariant
                .check(&view)
                .map_err(|why| format!("{}: {why}", invariant.name()))?;
        }
        Ok(())
    }

    fn term(&self) -> u64 {
        let nodes = self.world.view(None).nodes.into_iter();
        nodes
            .map(|(_, _, status)| status.term)
            .max()
            .unwrap_or_default()
    }

    fn reach(&mut self, what: &str) {
        *self.reached.entry(what.to_owned()).or_default() += 1;
    }
}
