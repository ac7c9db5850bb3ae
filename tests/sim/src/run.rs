//! One seed, from the first start to the verdict.

pub mod coverage;
pub mod healthy_periods;
pub mod live_tables;
pub mod regions;
pub mod replacements;
pub mod verdict;

use std::collections::BTreeMap;

use evermind_lock::limits::CLIENT_OPENING_MS;
use evermind_raft::node::Node;
use serde::Serialize;

use self::healthy_periods::HealthyPeriods;
use self::live_tables::LiveTables;
use self::verdict::Outcome;
use crate::chaos::{Chaos, Kind};
use crate::invariants::short_joint::ShortJoint;
use crate::invariants::stable_leader::StableLeader;
use crate::invariants::{self, ClusterView, Invariant};
use crate::net::Effects;
use crate::node::NODES;
use crate::rng::Rng;
use crate::trace;
use crate::trace::Trace;
use crate::world::World;

/// Duration of the fault phase, in simulated time.
const TROUBLE_US: u64 = 25_000_000;
/// Duration of the fault phase in long seeds: longer than an `Idempotency-Key` is retained.
const LONG_TROUBLE_US: u64 = 150_000_000;
const LONG_PER_MILLE: u64 = 40;
/// Maximum time after the last fault until all nodes are ready and at the same applied index.
const HEAL_US_MAX: u64 = 30_000_000 + SERVE_AGAIN_US + 22_000_000;
/// A client that is not served by then never will be.
const GIVE_UP_SERVING_US: u64 = 30_000_000;
/// Share of seeds with faults that end with [`Run::absence`], in parts per thousand.
const ABSENCE_PER_MILLE: u64 = 500;
/// The delay before clients start to wait at a node, and again before that node is taken away.
const WAIT_BEFORE_US: u64 = 500_000;
/// Share of the other seeds with faults that end with [`Run::long_absence`], per thousand.
const LONG_ABSENCE_PER_MILLE: u64 = 200;
/// Partition time before new clients arrive: longer than an opening request may be in flight.
const LONG_ABSENCE_US: u64 = CLIENT_OPENING_MS * 1_000 + 500_000;
/// Further partition time, so that the node reads their requests before it catches up.
const OPEN_BEFORE_US: u64 = 100_000;
/// A cluster that does not serve after this time skips the absence.
const SERVES_WITHIN_US: u64 = 5_000_000;
/// Minimum time for which the clients continue after the last fault.
const SERVE_AGAIN_US: u64 = 3_000_000;
/// Time for which the nodes keep running after the last client. In a few seeds it is long enough
/// for the invariants that need an idle cluster.
const STAY_US: [u64; 6] = [
    1_500_000, 1_500_000, 1_500_000, 1_500_000, 1_500_000, 22_000_000,
];
const CHECK_EVERY_US: u64 = 10_000;

/// The result of one seed.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Number of lines in the trace.
    pub lines: u64,
    /// The digest of the trace: equal for equal seeds.
    pub digest: String,
    /// Coverage: occurrences of each action, outcome, client behaviour and kind of fault.
    pub reached: BTreeMap<String, u64>,
    /// Number of injected faults by kind, with or without an effect.
    pub injected: BTreeMap<Kind, u64>,
    /// The number of processes that exited because of a disk fault.
    pub stopped: u64,
    /// Total number of unsynced sectors and directory entries at power cuts.
    pub unsynced_at_cuts: u64,
    /// The network's counters.
    pub effects: Effects,
    /// Number of processes started.
    pub starts: u64,
    /// Simulated time, in microseconds.
    pub simulated_us: u64,
    /// Time from the last fault until the cluster had recovered, in microseconds.
    pub healed_us: u64,
    /// Total time without faults, in which the latency limits applied, in microseconds.
    pub healthy_us: u64,
    /// The highest term of any node.
    pub terms: u64,
    /// The violations found, if any.
    pub outcome: Outcome,
}

struct Run {
    world: World,
    chaos: Chaos,
    invariants: Vec<Box<dyn Invariant>>,
    live: LiveTables,
    periods: HealthyPeriods,
    stable_leader: StableLeader,
    short_joint: ShortJoint,
    healed_at_us: Option<u64>,
    stay_us: u64,
    trouble_us: u64,
}

/// Runs the simulation for one seed, and checks it.
pub fn seed(seed: u64, trace: &Trace) -> Report {
    let rng = Rng::new(seed);
    let mut world = World::new(&rng, trace.clone());
    for id in NODES {
        world.start(id);
    }
    world.start_clients(rng.named("how many").between(2, 8));
    let mut run = Run {
        world,
        chaos: Chaos::new(rng.named("chaos")),
        invariants: invariants::all(),
        live: LiveTables::default(),
        periods: HealthyPeriods::default(),
        stable_leader: StableLeader::default(),
        short_joint: ShortJoint::default(),
        healed_at_us: None,
        stay_us: rng.named("stay").pick(&STAY_US),
        trouble_us: if rng.named("long").chance(LONG_PER_MILLE) {
            LONG_TROUBLE_US
        } else {
            TROUBLE_US
        },
    };
    let mut finished = run.trouble();
    if rng.named("absence").chance(ABSENCE_PER_MILLE) {
        finished = finished.and_then(|()| run.absence());
    } else if rng.named("long absence").chance(LONG_ABSENCE_PER_MILLE) {
        finished = finished.and_then(|()| run.long_absence());
    }
    let finished = finished.and_then(|()| run.heal());
    let finished = finished.and_then(|()| run.live.at_rest(&mut run.world));
    let simulated_us = run.world.now_us();
    run.periods.end(simulated_us);
    for (id, place) in &run.world.places {
        let process = place.process.seen();
        let status = process.node.as_ref().map(Node::status);
        trace!(
            trace,
            "node {id} at the end: {:?} {status:?}", process.ended
        );
    }
    let terms = run.view().nodes.into_iter();
    let terms = terms.map(|(_, _, status)| status.term).max();
    let healthy_us = run.periods.lasted_us();
    let mut outcome = verdict::check(
        &mut run.world,
        finished.err(),
        run.live.into_views(),
        run.periods,
    );
    let reached = std::mem::take(&mut outcome.verdict.reached);
    let (lines, digest) = trace.digest();
    Report {
        seed,
        lines,
        digest: format!("{digest:032x}"),
        reached: coverage::table(reached, &run.chaos),
        injected: run.chaos.injected().clone(),
        stopped: run.chaos.stopped(),
        unsynced_at_cuts: run.world.unsynced_at_cuts,
        effects: run.world.net.effects(),
        starts: run.world.places.values().map(|place| place.starts).sum(),
        simulated_us,
        healed_us: simulated_us - run.healed_at_us.unwrap_or(simulated_us),
        healthy_us,
        terms: terms.unwrap_or_default(),
        outcome,
    }
}

impl Run {
    fn trouble(&mut self) -> Result<(), String> {
        while self.world.now_us() < self.trouble_us {
            self.world.tick();
            self.chaos.tick(&mut self.world)?;
            self.live.tick(&self.world);
            self.periods.tick(&self.world, &self.chaos);
            self.check_invariants()?;
        }
        Ok(())
    }

    /// One step without new faults.
    fn step(&mut self) -> Result<(), String> {
        self.world.tick();
        self.chaos.look_after_processes(&mut self.world)?;
        self.live.tick(&self.world);
        self.periods.tick(&self.world, &self.chaos);
        self.check_invariants()
    }

    /// Makes clients wait at every node, then takes one node away until its clients are detached.
    /// [`Run::heal`] ends the fault. Random faults rarely produce this case in isolation.
    fn absence(&mut self) -> Result<(), String> {
        if !self.serves_again()? {
            return Ok(());
        }
        self.steps(WAIT_BEFORE_US)?;
        self.world.wait_everywhere();
        self.steps(WAIT_BEFORE_US)?;
        let lasts_us = self.chaos.take_away_follower(&mut self.world);
        self.steps(lasts_us.unwrap_or_default())
    }

    /// One node is cut off for long, and new clients come just before it is back. It stamps their
    /// opening requests with the time that it applied last, so they are too old when they reach the
    /// log. No other fault lasts that long. It ends with [`Run::heal`].
    fn long_absence(&mut self) -> Result<(), String> {
        let lasts_us = LONG_ABSENCE_US + OPEN_BEFORE_US;
        if !self.serves_again()? {
            return Ok(());
        }
        self.steps(WAIT_BEFORE_US)?;
        if !self.chaos.isolate_follower(&mut self.world, lasts_us) {
            return Ok(());
        }
        self.steps(LONG_ABSENCE_US)?;
        self.world.open_everywhere();
        self.steps(OPEN_BEFORE_US)
    }

    /// Ends the faults. Returns `true` if the cluster serves requests soon after.
    fn serves_again(&mut self) -> Result<bool, String> {
        self.chaos.heal(&mut self.world);
        let by_us = self.world.now_us() + SERVES_WITHIN_US;
        while self.chaos.harms_clients(&self.world) || self.world.leader().is_none() {
            if self.world.now_us() > by_us {
                return Ok(false);
            }
            self.step()?;
        }
        Ok(true)
    }

    fn steps(&mut self, us: u64) -> Result<(), String> {
        let until_us = self.world.now_us() + us;
        while self.world.now_us() < until_us {
            self.step()?;
        }
        Ok(())
    }

    /// Runs the recovery phase: the clients finish, and all nodes converge.
    fn heal(&mut self) -> Result<(), String> {
        self.chaos.heal(&mut self.world);
        let healed_at_us = self.world.now_us();
        self.healed_at_us = Some(healed_at_us);
        self.periods.healed(&self.world);
        let mut served = false;
        let mut idle_since_us = None;
        loop {
            self.step()?;
            let now_us = self.world.now_us();
            if now_us - healed_at_us > HEAL_US_MAX {
                return Err(format!(
                    "the cluster did not recover: {} s after the last fault, clients finished: \
                     {}, nodes: {:?}",
                    HEAL_US_MAX / 1_000_000,
                    self.world.clients_are_done(),
                    self.view().nodes
                ));
            }
            if now_us - healed_at_us > SERVE_AGAIN_US && !served {
                served = self.world.has_granted_since(healed_at_us)
                    && self.world.has_served_all_since(healed_at_us);
                // The checker names the clients that are not served by then.
                served |= now_us - healed_at_us > GIVE_UP_SERVING_US;
                if served {
                    self.world.stop_clients();
                }
            }
            if !served || !self.world.clients_are_done() {
                continue;
            }
            // Disconnects, and positions that are kept for clients, are processed by then.
            let since_us = *idle_since_us.get_or_insert(now_us);
            if now_us - since_us > self.stay_us && self.world.is_whole() {
                return Ok(());
            }
        }
    }

    fn check_invariants(&mut self) -> Result<(), String> {
        if !self.world.now_us().is_multiple_of(CHECK_EVERY_US) {
            return Ok(());
        }
        self.stable_leader.check(&self.world, &self.chaos)?;
        self.short_joint.check(&self.world, &self.chaos)?;
        let view = self.view();
        for invariant in &mut self.invariants {
            invariant
                .check(&view)
                .map_err(|why| format!("{}: {why}", invariant.name()))?;
        }
        Ok(())
    }

    fn view(&self) -> ClusterView {
        let healed_us = self.healed_at_us.map(|at_us| self.world.now_us() - at_us);
        self.world.view(healed_us)
    }
}
