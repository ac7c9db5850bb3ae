//! Faults, and when they happen. The seed alone decides.

mod apply;
mod changed_disks;
mod churn;
mod fault;
mod observed;

use std::collections::BTreeMap;

use self::changed_disks::{ChangedDisks, Fate};
use self::churn::Churn;
pub use self::churn::is_whole;
pub use self::fault::{Fault, Kind};
use self::observed::{Observed, Watch};
use crate::host::Pause;
use crate::net::HostId;
use crate::node::{Ended, NODES};
use crate::rng::Rng;
use crate::trace;
use crate::world::World;

/// How many of a thousand seeds have no faults.
const PEACE_PER_MILLE: u64 = 120;

/// The most faults at a time.
const AT_ONCE_MAX: usize = 3;

/// How long a node is away so that its clients are detached, which takes 1.6 s, and keep their positions, which they
/// do for 3 s more, until rule T3 applies 2 s after its return.
const AWAY_US: (u64, u64) = (1_750_000, 2_250_000);

/// How often the disks are copied.
const COPY_DISKS_EVERY_US: u64 = 500_000;

/// The faults of one run.
pub struct Chaos {
    rng: Rng,
    /// The kinds that this seed uses: a few together find more than all of them every time.
    kinds: Vec<Kind>,
    under_way: Vec<(u64, Fault)>,
    next_us: u64,
    pause_us: (u64, u64),
    /// Machines that are about to lose their power, and by when.
    cuts: BTreeMap<HostId, u64>,
    /// When stopped nodes are started again.
    starts: BTreeMap<HostId, u64>,
    disks: ChangedDisks,
    churn: Churn,
    /// How often each kind was injected.
    injected: BTreeMap<Kind, u64>,
    /// How often an injected fault had an effect.
    observed: Observed,
    /// How many processes ended because of their disk.
    stopped: u64,
    killed_while_joint: u64,
}

impl Chaos {
    /// The faults of a seed.
    pub fn new(rng: Rng) -> Self {
        // Without faults, everything must be in time.
        let peace = rng.chance(PEACE_PER_MILLE);
        let mut kinds: Vec<Kind> = Kind::ALL.to_vec();
        kinds.retain(|_| rng.chance(350));
        if kinds.is_empty() {
            kinds.push(rng.pick(Kind::ALL));
        }
        if peace {
            kinds.clear();
        }
        let pause_us = rng.pick(&[
            (100_000, 1_500_000),
            (500_000, 4_000_000),
            (3_000_000, 6_000_000),
        ]);
        Self {
            rng,
            kinds,
            under_way: Vec::new(),
            next_us: 1_500_000,
            pause_us,
            cuts: BTreeMap::new(),
            starts: BTreeMap::new(),
            disks: ChangedDisks::default(),
            churn: Churn::default(),
            injected: BTreeMap::new(),
            observed: Observed::default(),
            stopped: 0,
            killed_while_joint: 0,
        }
    }

    /// How often each kind was injected.
    pub fn injected(&self) -> &BTreeMap<Kind, u64> {
        &self.injected
    }

    /// How often an injected fault of each kind had an observable effect.
    pub fn observed(&self) -> &BTreeMap<Kind, u64> {
        self.observed.counts()
    }

    /// How many processes ended because of their disk.
    pub fn stopped(&self) -> u64 {
        self.stopped
    }

    /// How many leaders were killed between the two entries that change the voters.
    pub fn killed_while_joint(&self) -> u64 {
        self.killed_while_joint
    }

    /// Begins and ends the faults that are due.
    ///
    /// # Errors
    /// If a node has ended, and no fault explains it.
    pub fn tick(&mut self, world: &mut World) -> Result<(), String> {
        let now_us = world.now_us();
        self.observed.look(world);
        let (over, under_way) = std::mem::take(&mut self.under_way)
            .into_iter()
            .partition(|(until_us, _)| *until_us <= now_us);
        self.under_way = under_way;
        let over: Vec<(u64, Fault)> = over;
        for (_, fault) in over {
            self.end(world, &fault);
        }
        for (_, fault) in &self.under_way {
            if let Fault::Flapping(from, to, period_us) = fault {
                let cut = (now_us / period_us).is_multiple_of(2);
                world.net.change(*from, *to, |link| link.cut = cut);
            }
        }
        if now_us.is_multiple_of(COPY_DISKS_EVERY_US) && self.kinds.contains(&Kind::OldDisk) {
            self.disks.copy(world);
        }
        self.look_after_processes(world)?;
        // A node on a changed disk must meet its peers, and its peers must know it.
        if now_us < self.next_us || !self.disks.is_empty() {
            return Ok(());
        }
        self.next_us = now_us + self.rng.between(self.pause_us.0, self.pause_us.1);
        if self.under_way.len() < AT_ONCE_MAX && !self.kinds.is_empty() {
            let kind = self.rng.pick(&self.kinds);
            self.inject(world, kind);
        }
        Ok(())
    }

    fn inject(&mut self, world: &mut World, kind: Kind) {
        let Some((fault, lasts_us)) = Fault::draw(kind, &self.rng, world) else {
            return;
        };
        let excluded = self
            .under_way
            .iter()
            .any(|(_, other)| other.excludes(&fault));
        if excluded || !fault.is_possible(world) {
            return;
        }
        if let Fault::Churn(id) = fault {
            if self.disks.is_empty() && self.churn.begin(world, id, kind) {
                *self.injected.entry(kind).or_default() += 1;
            }
            return;
        }
        if let Fault::Rot(id, _) | Fault::WipedDisk(id) | Fault::OldDisk(id) = fault {
            // A node that has lost its votes is refused by peers that know it, and by no others.
            let is_alone = matches!(fault, Fault::Rot(..)) || self.is_quiet(world);
            if is_alone && self.disks.change(world, id, kind) {
                self.starts.remove(&id);
                *self.injected.entry(kind).or_default() += 1;
            }
            return;
        }
        self.start(world, kind, fault, lasts_us);
    }

    /// A follower stands still or is cut off from its peers. `None` if there is no leader, or no fault in this seed.
    /// Returns for how long: its waiting clients are detached, and it is back in time to attach them again.
    pub fn take_away_follower(&mut self, world: &mut World) -> Option<u64> {
        let id = self.follower(world)?;
        let (kind, fault) = if self.rng.chance(500) {
            (Kind::Stop, Fault::Pause(id, Pause::Process))
        } else {
            (Kind::Isolate, Fault::isolate(id))
        };
        let lasts_us = self.rng.between(AWAY_US.0, AWAY_US.1);
        self.start(world, kind, fault, lasts_us);
        Some(lasts_us)
    }

    /// Cuts a follower off from its peers for this long. Returns `false` if there is no leader, or no fault in this seed.
    pub fn isolate_follower(&mut self, world: &mut World, lasts_us: u64) -> bool {
        let Some(id) = self.follower(world) else {
            return false;
        };
        self.start(world, Kind::Isolate, Fault::isolate(id), lasts_us);
        true
    }

    fn follower(&self, world: &World) -> Option<HostId> {
        let leader = world.leader().filter(|_| !self.kinds.is_empty())?;
        let followers: Vec<HostId> = NODES.into_iter().filter(|id| *id != leader).collect();
        Some(self.rng.pick(&followers))
    }

    fn start(&mut self, world: &mut World, kind: Kind, fault: Fault, lasts_us: u64) {
        trace!(world.trace, "fault: {fault:?} for {lasts_us} us");
        *self.injected.entry(kind).or_default() += 1;
        let until_us = world.now_us() + lasts_us;
        let watch = Watch::new(kind, &fault, until_us, world);
        self.begin(world, &fault);
        self.observed.add(watch);
        self.under_way.push((until_us, fault));
    }

    /// Whether there is no fault, present or prepared, and every node runs.
    pub fn is_quiet(&self, world: &World) -> bool {
        !self.churn.is_under_way() && self.is_healthy(world)
    }

    /// The same, except that the members may be changing.
    pub fn is_healthy(&self, world: &World) -> bool {
        self.under_way.is_empty()
            && self.cuts.is_empty()
            && self.starts.is_empty()
            && self.disks.is_empty()
            && world.places.values().all(|place| {
                let seen = place.process.seen();
                let runs = place.host.is_running() && seen.ended.is_none() && seen.node.is_some();
                runs && !place.disk.now().is_about_to_fail()
            })
    }

    /// Whether a process is down, or the network between clients and nodes is harmed.
    pub fn harms_clients(&self, world: &World) -> bool {
        let faults = self.under_way.iter();
        let cut = faults.map(|(_, fault)| fault).any(Fault::harms_clients);
        let is_down = |place: &crate::world::place::Place| {
            let seen = place.process.seen();
            !place.host.is_running() || seen.ended.is_some() || seen.node.is_none()
        };
        cut || self.churn.is_under_way()
            || !self.disks.is_empty()
            || world.places.values().any(is_down)
    }

    /// Whether one of two nodes is harmed, or the network between them.
    pub fn harms_pair(&self, world: &World, a: HostId, b: HostId) -> bool {
        let by_fault = self
            .under_way
            .iter()
            .any(|(_, fault)| fault.harms_pair(a, b));
        let is_well = |id: HostId| {
            let place = &world.places[&id];
            let seen = place.process.seen();
            let runs = place.host.is_running() && !place.host.is_paused();
            runs && seen.ended.is_none()
                && seen.node.is_some()
                && !self.cuts.contains_key(&id)
                && !self.disks.has(id)
                && !place.disk.now().is_about_to_fail()
        };
        by_fault || self.churn.is_under_way() || !is_well(a) || !is_well(b)
    }

    /// Ends all faults at once.
    pub fn heal(&mut self, world: &mut World) {
        self.observed.look(world);
        self.observed.healed();
        for (_, fault) in std::mem::take(&mut self.under_way) {
            self.end(world, &fault);
        }
        for id in NODES {
            if !world.places[&id].host.is_running() {
                self.starts.insert(id, world.now_us());
            }
        }
    }

    /// Cuts the power of machines whose disk lost it in a call, and of those whose time has come.
    fn cut_power(&mut self, world: &mut World) {
        for id in NODES {
            if !world.places[&id].host.is_running() {
                self.cuts.remove(&id);
                continue;
            }
            let now_us = world.now_us();
            let planned = self.cuts.get(&id).copied();
            let in_call = world.places[&id].disk.now().is_off();
            if in_call || planned.is_some_and(|by_us| by_us <= now_us) {
                self.cuts.remove(&id);
                world.power_off(id);
                let up = now_us + self.rng.between(10_000, 3_000_000);
                self.starts.insert(id, up);
            }
        }
    }

    /// Starts processes again that have ended, as a supervisor does.
    ///
    /// # Errors
    /// If a node has ended, and no fault explains it.
    pub fn look_after_processes(&mut self, world: &mut World) -> Result<(), String> {
        // Before a process is replaced, and the counters of its disk with it.
        self.observed.look(world);
        self.cut_power(world);
        // The moment lasts for one commit: random faults would hardly ever hit it.
        if let Some(leader) = self.churn.newly_joint(world)
            && self.is_healthy(world)
            && self.rng.chance(400)
        {
            trace!(world.trace, "node {leader} is killed in joint consensus");
            world.kill(leader);
            self.starts
                .insert(leader, world.now_us() + self.rng.between(10_000, 2_000_000));
            self.killed_while_joint += 1;
        }
        if let Some(kind) = self.churn.tick(world) {
            self.observed.count(kind);
        }
        for id in NODES {
            if !world.places[&id].host.is_running() || world.places[&id].host.is_paused() {
                continue;
            }
            if let Some(kind) = self.disks.look(world, id)? {
                self.observed.count(kind);
            }
            if self.disks.is_waiting(world, id) {
                // A node with an empty disk waits for a cluster. That is as good as a refusal.
                let ended = Ended::NotStarted("it waits for a cluster".to_owned());
                self.ended(world, id, &ended)?;
                continue;
            }
            if let Some(ended) = world.ended(id) {
                trace!(world.trace, "node {id} ended: {ended:?}");
                self.ended(world, id, &ended)?;
            }
        }
        let now_us = world.now_us();
        let is_due = |(_, at_us): &(&HostId, &u64)| **at_us <= now_us;
        let due: Vec<HostId> = self
            .starts
            .iter()
            .filter(is_due)
            .map(|(id, _)| *id)
            .collect();
        for id in due {
            self.starts.remove(&id);
            if !world.places[&id].host.is_running() {
                world.start(id);
            }
        }
        Ok(())
    }

    fn ended(&mut self, world: &mut World, id: HostId, ended: &Ended) -> Result<(), String> {
        let (Ended::NotStarted(why) | Ended::Stopped(why)) = ended;
        if !self.disks.has(id) && self.churn.ended(world, id, why) {
            self.starts.insert(id, world.now_us() + 10_000);
            return Ok(());
        }
        match self.disks.ended(world, id, ended)? {
            Fate::Refused(kind) => self.observed.count(kind),
            Fate::Unchanged => {
                if !why.contains("simulated:") {
                    return Err(format!(
                        "node {id} ended, and no fault explains it: {ended:?}"
                    ));
                }
                self.stopped += 1;
                world.kill(id);
            }
        }
        let up = world.now_us() + self.rng.between(10_000, 3_000_000);
        self.starts.insert(id, up);
        Ok(())
    }
}
