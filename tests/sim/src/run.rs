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

/// How long there are faults, in simulated time.
const TROUBLE_US: u64 = 25_000_000;
/// The same in a few seeds: longer than an outcome is kept under its `Idempotency-Key`.
const LONG_TROUBLE_US: u64 = 150_000_000;
/// How many of a thousand seeds are long.
const LONG_PER_MILLE: u64 = 40;
/// How long a healed cluster may take until all nodes serve and have applied the same.
const HEAL_US_MAX: u64 = 30_000_000 + SERVE_AGAIN_US + 22_000_000;
/// A client that is not served by then never will be.
const GIVE_UP_SERVING_US: u64 = 30_000_000;
/// How many of a thousand seeds with faults end them with a node that is away while clients wait there.
const ABSENCE_PER_MILLE: u64 = 500;
/// How long the cluster is healthy before the clients wait there, and how long they wait before the node is away.
const WAIT_BEFORE_US: u64 = 500_000;
/// How many of a thousand other seeds with faults end them with a node that is cut off for long.
const LONG_ABSENCE_PER_MILLE: u64 = 200;
/// How long it is cut off before new clients come: longer than an opening request may be on its way.
const LONG_ABSENCE_US: u64 = CLIENT_OPENING_MS * 1_000 + 500_000;
/// How long it stays cut off after that, so that it reads their requests before it catches up.
const OPEN_BEFORE_US: u64 = 100_000;
/// A cluster that does not serve after this time skips the absence.
const SERVES_WITHIN_US: u64 = 5_000_000;
/// How long the clients continue after the heal, at least.
const SERVE_AGAIN_US: u64 = 3_000_000;
/// How long the nodes run on after the last client. In a few seeds that is long enough for the invariants that need a
/// cluster at rest.
const STAY_US: [u64; 6] = [
    1_500_000, 1_500_000, 1_500_000, 1_500_000, 1_500_000, 22_000_000,
];
/// How often the invariants are checked.
const CHECK_EVERY_US: u64 = 10_000;

/// The result of one seed.
#[derive(Debug, Serialize)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Lines of the trace.
    pub lines: u64,
    /// The digest of the trace: equal for equal seeds.
    pub digest: String,
    /// How often each action, outcome, client behaviour and kind of fault occurred; 0 for what did not.
    pub reached: BTreeMap<String, u64>,
    /// How often each kind of fault was injected, with or without an effect.
    pub injected: BTreeMap<Kind, u64>,
    /// How many processes ended because of their disk.
    pub stopped: u64,
    /// How many sectors and names were not synced at power cuts.
    pub unsynced_at_cuts: u64,
    /// What the network did.
    pub effects: Effects,
    /// How many processes were started.
    pub starts: u64,
    /// Simulated time, in microseconds.
    pub simulated_us: u64,
    /// From the last fault until the cluster was whole again, in microseconds.
    pub healed_us: u64,
    /// The time without faults, in which everything had to be in time, in microseconds.
    pub healthy_us: u64,
    /// The highest term of any node.
    pub terms: u64,
    /// The findings.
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

/// Runs a seed.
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
    /// The time with faults.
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

    /// Clients wait at every node, and then one node is away for so long that its clients are detached. It ends with
    /// [`Run::heal`]. Without this, few seeds have a client that waits before and after such a fault, and nothing else
    /// that is wrong.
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

    /// One node is cut off for long, and new clients come just before it is back. It stamps their opening requests with
    /// the time that it applied last, so they are too old when they reach the log. No other fault lasts that long. It
    /// ends with [`Run::heal`].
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

    /// Ends the faults. Returns whether the cluster serves soon after.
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

    /// The time after the faults: the clients finish, and all nodes come to the same state.
    fn heal(&mut self) -> Result<(), String> {
        self.chaos.heal(&mut self.world);
        let healed_at_us = self.world.now_us();
        self.healed_at_us = Some(healed_at_us);
        self.periods.mended(&self.world);
        let mut served = false;
        let mut idle_since_us = None;
        loop {
            self.step()?;
            let now_us = self.world.now_us();
            if now_us - healed_at_us > HEAL_US_MAX {
                return Err(format!(
                    "the cluster does not heal: {} s after the last fault, clients finished: {}, nodes: {:?}",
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
