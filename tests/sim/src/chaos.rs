//! The fault schedule, which depends only on the seed.

mod admissions;
mod apply;
mod changed_disks;
mod churn;
mod fault;
mod observed;
mod short_pauses;
mod spare;

use std::collections::BTreeMap;

use self::admissions::Admissions;
pub use self::admissions::NOT_ADMITTED;
use self::changed_disks::{ChangedDisks, Fate};
use self::churn::Churn;
pub use self::churn::is_whole;
pub use self::fault::{Fault, Kind};
use self::observed::{Observed, Watch};
pub use self::short_pauses::ShortPauses;
use self::spare::Spare;
use crate::host::Pause;
use crate::net::HostId;
use crate::node::{Ended, Zone};
use crate::rng::Rng;
use crate::trace;
use crate::world::World;
use crate::world::layout::Layout;

/// Share of seeds without faults, in parts per thousand.
const PEACE_PER_MILLE: u64 = 120;

const AT_ONCE_MAX: usize = 3;

/// Duration of a node's absence. Its clients are detached after 3.2 s and keep their positions for
/// 3 s more, which must last until rule T3 applies, 2 s after the node's return.
const AWAY_US: (u64, u64) = (3_350_000, 3_850_000);

const COPY_DISKS_INTERVAL_US: u64 = 500_000;

/// The faults of one run.
pub struct Chaos {
    rng: Rng,
    /// The kinds that this seed uses. Random subsets find more bugs than all kinds every time.
    kinds: Vec<Kind>,
    under_way: Vec<(u64, Fault)>,
    next_us: u64,
    pause_us: (u64, u64),
    /// Machines that are about to lose power, with the deadline.
    cuts: BTreeMap<HostId, u64>,
    /// The restart times of stopped nodes.
    starts: BTreeMap<HostId, u64>,
    pauses: ShortPauses,
    disks: ChangedDisks,
    churn: Churn,
    admissions: Admissions,
    spare: Spare,
    injected: BTreeMap<Kind, u64>,
    observed: Observed,
    stopped: u64,
    killed_while_joint: u64,
}

impl Chaos {
    /// Creates the fault schedule of a seed.
    pub fn new(rng: Rng, layout: Layout) -> Self {
        // Seeds without faults check the latency limits throughout.
        let peace = rng.chance(PEACE_PER_MILLE);
        let mut kinds: Vec<Kind> = Kind::ALL.to_vec();
        kinds.retain(|_| rng.chance(350));
        if kinds.is_empty() {
            kinds.push(rng.pick(Kind::ALL));
        }
        kinds.retain(|kind| !layout.has_spare || !spare::EXCLUDED.contains(kind));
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
            pauses: ShortPauses::default(),
            disks: ChangedDisks::default(),
            churn: Churn::default(),
            admissions: Admissions::default(),
            spare: Spare::default(),
            injected: BTreeMap::new(),
            observed: Observed::default(),
            stopped: 0,
            killed_while_joint: 0,
        }
    }

    /// Returns `true` if the seed may have faults of this kind.
    pub fn has(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    /// The number of times that a node with set-aside data waited, and was admitted again.
    pub fn readmitted(&self) -> u64 {
        self.admissions.readmitted
    }

    /// Returns `true` if the seed has no random faults.
    pub fn is_peaceful(&self) -> bool {
        self.kinds.is_empty()
    }

    /// The number of dead voters that a spare node replaced.
    pub fn replaced(&self) -> u64 {
        self.spare.replaced
    }

    /// The number of injected faults, by kind.
    pub fn injected(&self) -> &BTreeMap<Kind, u64> {
        &self.injected
    }

    /// The number of injected faults that had an observable effect, by kind.
    pub fn observed(&self) -> &BTreeMap<Kind, u64> {
        self.observed.counts()
    }

    /// The number of processes that exited because of a disk fault.
    pub fn stopped(&self) -> u64 {
        self.stopped
    }

    /// The number of leaders that were killed during joint consensus.
    pub fn killed_while_joint(&self) -> u64 {
        self.killed_while_joint
    }

    /// Starts and ends the faults that are due. [`Self::heal`] must not be called before `heal_us`.
    ///
    /// # Errors
    /// If a node has exited and no fault explains it.
    pub fn tick(&mut self, world: &mut World, heal_us: u64) -> Result<(), String> {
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
        self.advance(world);
        if now_us.is_multiple_of(COPY_DISKS_INTERVAL_US) && self.kinds.contains(&Kind::OldDisk) {
            self.disks.copy(world);
        }
        self.look_after_processes(world)?;
        // No new faults while a node has a changed disk: it must be able to reach its peers.
        if now_us < self.next_us || !self.disks.is_empty() {
            return Ok(());
        }
        self.next_us = now_us + self.rng.between(self.pause_us.0, self.pause_us.1);
        if self.under_way.len() < AT_ONCE_MAX && !self.kinds.is_empty() {
            let kind = self.rng.pick(&self.kinds);
            self.inject(world, kind, heal_us);
        }
        Ok(())
    }

    fn inject(&mut self, world: &mut World, kind: Kind, heal_us: u64) {
        let Some((fault, mut lasts_us)) = Fault::draw(kind, &self.rng, world) else {
            return;
        };
        if let Fault::Loss(_) = fault {
            // The network draws all losses of a segment when it is first sent, so this fault cannot end early.
            lasts_us = lasts_us.min(heal_us.saturating_sub(world.now_us()));
        }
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
        if let Fault::Rot(id, _) | Fault::OldDisk(id) = fault {
            // Only peers that have recorded a node's disk can detect that it lost its votes.
            let is_alone = matches!(fault, Fault::Rot(..)) || self.is_quiet(world);
            if is_alone && self.disks.change(world, id, kind) {
                self.starts.remove(&id);
                *self.injected.entry(kind).or_default() += 1;
            }
            return;
        }
        self.start(world, kind, fault, lasts_us);
    }

    /// Pauses or isolates a follower just long enough for its waiting clients to be detached and
    /// then reattached. Returns the duration in microseconds, or `None` if there is no leader or
    /// the seed has no faults.
    pub fn take_away_follower(&mut self, world: &mut World) -> Option<u64> {
        let id = self.follower(world)?;
        let (kind, fault) = if self.rng.chance(500) {
            (Kind::Stop, Fault::Pause(id, Pause::Process))
        } else {
            (Kind::Isolate, Fault::isolate(world, &[id]))
        };
        let lasts_us = self.rng.between(AWAY_US.0, AWAY_US.1);
        self.start(world, kind, fault, lasts_us);
        Some(lasts_us)
    }

    /// Isolates a follower for `lasts_us`. Returns `false` without a leader or in a faultless seed.
    pub fn isolate_follower(&mut self, world: &mut World, lasts_us: u64) -> bool {
        let Some(id) = self.follower(world) else {
            return false;
        };
        let fault = Fault::isolate(world, &[id]);
        self.start(world, Kind::Isolate, fault, lasts_us);
        true
    }

    /// Copies the disks, and kills a follower for a moment, so that its copy is of an earlier start.
    /// Returns its machine; `None` without a leader or in a faultless seed.
    pub fn restart_follower(&mut self, world: &mut World) -> Option<HostId> {
        let id = self.follower(world)?;
        self.disks.copy(world);
        self.start(world, Kind::Kill, Fault::Kill(vec![id]), 0);
        self.heal(world);
        Some(id)
    }

    /// Kills all nodes for a moment, and starts them in another DNS zone.
    pub fn move_all(&mut self, world: &mut World) {
        let all = world.layout.machines().collect();
        self.start(world, Kind::Kill, Fault::Kill(all), 0);
        world.zone = Zone::MOVED;
        self.heal(world);
    }

    /// Starts a node on an older copy of its disk. Returns `false` if its peers cannot detect that
    /// yet, or a fault is active.
    pub fn roll_back(&mut self, world: &mut World, id: HostId) -> bool {
        self.is_quiet(world) && self.disks.change(world, id, Kind::OldDisk)
    }

    /// Kills a voter until [`Self::heal`], and returns its machine; `None` if no voter runs.
    pub fn kill_voter(&mut self, world: &mut World) -> Option<HostId> {
        let machines = world.layout.machines();
        let voters: Vec<HostId> = machines.filter(|id| world.is_voter(*id)).collect();
        let id = (!voters.is_empty()).then(|| self.rng.pick(&voters))?;
        self.start(
            world,
            Kind::Kill,
            Fault::Kill(vec![id]),
            u64::from(u32::MAX),
        );
        Some(id)
    }

    /// Starts a fault that lasts until [`Self::heal`].
    pub fn start_permanent(&mut self, world: &mut World, fault: Fault) {
        trace!(world.trace, "permanent fault: {fault:?}");
        self.begin(world, &fault, u64::MAX);
        self.under_way.push((u64::MAX, fault));
    }

    fn follower(&self, world: &World) -> Option<HostId> {
        let leader = world.leader().filter(|_| !self.kinds.is_empty())?;
        Some(self.rng.pick(&world.others(leader)))
    }

    fn start(&mut self, world: &mut World, kind: Kind, fault: Fault, lasts_us: u64) {
        trace!(world.trace, "fault: {fault:?} for {lasts_us} us");
        *self.injected.entry(kind).or_default() += 1;
        let until_us = world.now_us() + lasts_us;
        let watch = Watch::new(kind, &fault, until_us, world);
        self.begin(world, &fault, until_us);
        self.observed.add(watch);
        self.under_way.push((until_us, fault));
    }

    /// Returns `true` if all nodes run, with no fault or membership change active or pending.
    pub fn is_quiet(&self, world: &World) -> bool {
        !self.members_change() && self.is_healthy(world)
    }

    fn members_change(&self) -> bool {
        self.churn.is_under_way() || self.spare.is_changing
    }

    /// Like [`Self::is_quiet`], but allows a membership change.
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

    /// Returns `true` if a process is down, or a fault affects the clients' network.
    pub fn harms_clients(&self, world: &World) -> bool {
        let faults = self.under_way.iter();
        let cut = faults.map(|(_, fault)| fault).any(Fault::harms_clients);
        let is_down = |place: &crate::world::place::Place| {
            let seen = place.process.seen();
            !place.host.is_running() || seen.ended.is_some() || seen.node.is_none()
        };
        cut || self.members_change() || !self.disks.is_empty() || world.places.values().any(is_down)
    }

    /// Returns `true` if a fault affects node `a`, node `b`, or the network between them.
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
        by_fault || self.members_change() || !is_well(a) || !is_well(b)
    }

    /// Ends all faults at once.
    ///
    /// # Panics
    /// If packet loss was planned to last longer: see [`Self::tick`].
    pub fn heal(&mut self, world: &mut World) {
        self.observed.look(world);
        self.observed.healed();
        for (until_us, fault) in std::mem::take(&mut self.under_way) {
            assert!(
                !matches!(fault, Fault::Loss(_)) || until_us <= world.now_us(),
                "retransmissions would still be lost until {until_us} us"
            );
            self.end(world, &fault);
        }
        for id in world.layout.machines() {
            if !world.places[&id].host.is_running() {
                self.starts.insert(id, world.now_us());
            }
        }
    }

    /// Powers off machines whose disk lost power during a call, or whose deadline has passed.
    fn cut_power(&mut self, world: &mut World) {
        for id in world.layout.machines() {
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

    /// Restarts processes that have exited, as a supervisor does.
    ///
    /// # Errors
    /// If a node has exited and no fault explains it.
    pub fn look_after_processes(&mut self, world: &mut World) -> Result<(), String> {
        // Observe first: restarting a process resets its disk's counters.
        self.observed.look(world);
        self.cut_power(world);
        if world.layout.has_spare {
            self.spare.look(world, self.is_healthy(world))?;
        }
        // Joint consensus lasts for one commit, so random faults would hardly ever hit it.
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
        if world.layout.has_spare || self.churn.is_removal() {
            self.admissions.tick(world);
        }
        let is_healthy = self.churn.is_removal() && self.is_healthy(world);
        if let Some(kind) = self.churn.tick(world, is_healthy) {
            self.observed.count(kind);
        }
        for id in world.layout.machines() {
            if !world.places[&id].host.is_running() || world.places[&id].host.is_paused() {
                continue;
            }
            if let Some(kind) = self.disks.look(world, id)? {
                self.observed.count(kind);
            }
            if let Some(ended) = world.ended(id) {
                trace!(world.trace, "node {id} exited: {ended:?}");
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
        let is_removed = !self.disks.has(id) && self.churn.ended(world, id, why);
        if is_removed || self.spare.ended(world, id, why) {
            self.starts.insert(id, world.now_us() + 10_000);
            return Ok(());
        }
        match self.disks.ended(world, id, ended)? {
            Fate::Refused(kind) => self.observed.count(kind),
            Fate::Unchanged => {
                if !why.contains("simulated:") {
                    return Err(format!(
                        "node {id} exited, and no fault explains it: {ended:?}"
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
