//! Verifies that injected faults have an effect. A fault without one does not count as coverage.

use std::collections::BTreeMap;

use super::{Fault, Kind};
use crate::net::HostId;
use crate::world::World;

/// The minimum clock error that counts as observable.
const OFF_US: u64 = 1_000;
/// A process is observably suspended after this time.
const STILL_US: u64 = 5_000;

/// The observation that shows a fault's effect. Counters hold their value from before the fault.
#[derive(Debug)]
enum Sign {
    /// A cut link dropped more segments.
    Swallowed(u64),
    /// More connections were reset.
    Reset(u64),
    /// More segments were lost.
    Lost(u64),
    /// A segment arrived after this time, at which all of them are late.
    Late(u64, u64),
    /// More segments were sent on a slow link.
    Slowed(u64),
    /// One of these processes is gone.
    Gone(BTreeMap<HostId, u64>),
    /// One of these machines lost its power.
    Dark(BTreeMap<HostId, u64>),
    /// This process has been suspended since then.
    Still(HostId, u64),
    /// More steps of this disk were stalled.
    Stalled(HostId, u64),
    /// More calls of this disk failed, in this process.
    Failed(HostId, u64, u64),
    /// The difference between local time and real time, in microseconds, has changed.
    Apart(HostId, i64),
    /// This node read a wrong date.
    Misdated(HostId, u64),
    /// Another node leads.
    Another(HostId),
}

/// A fault that had no observable effect yet.
#[derive(Debug)]
pub(super) struct Watch {
    kind: Kind,
    sign: Sign,
    /// The fault's end time; `None` if it lasts until it has an effect.
    until_us: Option<u64>,
}

impl Watch {
    /// Must be called before the fault begins.
    pub(super) fn new(kind: Kind, fault: &Fault, until_us: u64, world: &World) -> Self {
        let process = |id: &HostId| (*id, world.places[id].starts);
        let power = |id: &HostId| (*id, world.power_cuts(*id));
        let now_us = world.now_us();
        let (sign, ends) = match fault {
            Fault::Cut(_) | Fault::Flapping(..) | Fault::Cascade(..) => {
                (Sign::Swallowed(world.net.swallowed_by_cuts()), true)
            }
            Fault::Reject(_) => (Sign::Reset(world.net.effects().resets), true),
            Fault::ShortPauses(ids) => (Sign::Still(ids[0], now_us), true),
            Fault::Loss(_) => (Sign::Lost(world.net.effects().lost), true),
            // Segments that were sent before have arrived by then.
            Fault::Delay(us) => (Sign::Late(now_us + us / 2, 0), true),
            Fault::SlowLink(..) => (Sign::Slowed(world.net.slowed()), true),
            Fault::Kill(ids) => {
                let up = ids.iter().filter(|id| world.places[*id].host.is_running());
                (Sign::Gone(up.map(process).collect()), true)
            }
            Fault::PowerCut(ids) => (Sign::Dark(ids.iter().map(power).collect()), false),
            Fault::PowerCutInCall(id, _) => (Sign::Dark([power(id)].into()), false),
            Fault::Pause(id, _) => (Sign::Still(*id, now_us), true),
            Fault::Stall(id, _) => (Sign::Stalled(*id, world.places[id].disk.stalls()), true),
            Fault::DiskError(id, _) | Fault::DiskFull(id, _) => {
                let hit = world.places[id].disk.now().faults_hit();
                (Sign::Failed(*id, hit, world.places[id].starts), false)
            }
            Fault::Rot(..) | Fault::OldDisk(_) | Fault::Churn(_) => {
                unreachable!("see `changed_disks` and `churn`")
            }
            Fault::Bandwidth(..) | Fault::BlackHole(_) => unreachable!("only permanent"),
            Fault::Rate(id, _) => (Sign::Apart(*id, apart_us(world, *id)), true),
            Fault::Date(id, _) => {
                let read = world.places[id].host.clock().wrong_dates();
                (Sign::Misdated(*id, read), true)
            }
            Fault::Transfer(id) => (Sign::Another(*id), true),
        };
        Self {
            kind,
            sign,
            until_us: ends.then_some(until_us),
        }
    }

    fn shows(&mut self, world: &World) -> bool {
        let now_us = world.now_us();
        let place = |id: &HostId| &world.places[id];
        match &mut self.sign {
            Sign::Swallowed(before) => world.net.swallowed_by_cuts() > *before,
            Sign::Slowed(before) => world.net.slowed() > *before,
            Sign::Reset(before) => world.net.effects().resets > *before,
            Sign::Lost(before) => world.net.effects().lost > *before,
            Sign::Late(from_us, before) => {
                let delivered = world.net.effects().delivered;
                if now_us <= *from_us {
                    *before = delivered;
                }
                delivered > *before
            }
            Sign::Gone(processes) => processes
                .iter()
                .any(|(id, process)| place(id).starts != *process || !place(id).host.is_running()),
            Sign::Dark(cuts) => cuts.iter().any(|(id, cuts)| world.power_cuts(*id) > *cuts),
            Sign::Still(id, since_us) => {
                let host = &place(id).host;
                host.is_running() && host.is_paused() && now_us >= *since_us + STILL_US
            }
            Sign::Stalled(id, before) => place(id).disk.stalls() > *before,
            Sign::Failed(id, before, _) => place(id).disk.now().faults_hit() > *before,
            Sign::Apart(id, before) => {
                let host = &place(id).host;
                host.is_running() && apart_us(world, *id).abs_diff(*before) >= OFF_US
            }
            Sign::Misdated(id, before) => place(id).host.clock().wrong_dates() > *before,
            Sign::Another(id) => world.leader().is_some_and(|leader| leader != *id),
        }
    }

    /// Returns `true` if the fault can no longer have an effect.
    fn is_over(&self, world: &World) -> bool {
        let of_the_past = match &self.sign {
            Sign::Failed(id, _, process) => world.places[id].starts != *process,
            _ => false,
        };
        of_the_past
            || self
                .until_us
                .is_some_and(|until_us| until_us <= world.now_us())
    }
}

fn apart_us(world: &World, id: HostId) -> i64 {
    let host = &world.places[&id].host;
    host.ahead_us()
}

/// Faults without an effect so far, and how many of each kind had one.
#[derive(Debug, Default)]
pub(super) struct Observed {
    open: Vec<Watch>,
    counts: BTreeMap<Kind, u64>,
}

impl Observed {
    pub(super) fn add(&mut self, watch: Watch) {
        self.open.push(watch);
    }

    /// Checks all faults. Must be called before expired faults are ended.
    pub(super) fn look(&mut self, world: &World) {
        let counts = &mut self.counts;
        self.open.retain_mut(|watch| {
            if watch.shows(world) {
                *counts.entry(watch.kind).or_default() += 1;
                return false;
            }
            !watch.is_over(world)
        });
    }

    /// All faults with a duration have ended.
    pub(super) fn healed(&mut self) {
        self.open.retain(|watch| watch.until_us.is_none());
    }

    pub(super) fn count(&mut self, kind: Kind) {
        *self.counts.entry(kind).or_default() += 1;
    }

    pub(super) fn counts(&self) -> &BTreeMap<Kind, u64> {
        &self.counts
    }
}
