//! The kinds of faults.

use serde::Serialize;

use crate::disk::Part;
use crate::host::Pause;
use crate::net::{CLIENTS, HostId};
use crate::rng::Rng;
use crate::world::World;

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident,)*) => {
        /// A kind of fault that the simulator can inject.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];
        }
    };
}

kinds! {
    /// A minority of the voters is cut off from the other nodes.
    Isolate,
    /// One node receives nothing from the others, or they receive nothing from it.
    OneWay,
    /// The links of one node fail one after the other, as when a region is lost.
    Cascade,
    /// A firewall rejects the connections to one node, from one other node or from all.
    Reject,
    /// Two nodes cannot reach each other, and both reach the others.
    Bridge,
    /// One node is cut off from the clients, in one direction or both.
    Clients,
    /// A link fails and recovers repeatedly.
    Flapping,
    /// Many segments are lost.
    Loss,
    /// Segments are delayed, up to more than the election timeout.
    Delay,
    /// The link between two nodes is slower than the others.
    SlowLink,
    /// SIGKILL of one node, of two, or of all.
    Kill,
    /// A power cut of one node, of two, or of all: unsynced writes may be lost.
    PowerCut,
    /// SIGSTOP of one node. Its clocks keep running.
    Stop,
    /// One node or all pause again and again for under a second, as on overcommitted hosts.
    ShortPauses,
    /// A machine and its clocks freeze, as in the migration of a virtual machine.
    Freeze,
    /// A machine is suspended: the clock since boot counts the time, timers do not.
    Suspend,
    /// Disk operations take seconds.
    Stall,
    /// A disk operation fails.
    DiskError,
    /// The disk is full.
    DiskFull,
    /// A power cut in the middle of a disk operation.
    PowerCutInCall,
    /// A bit flips in the log of a stopped node, which must refuse to start.
    RotLog,
    /// A bit flips in a stopped node's newest snapshot. It must recover or refuse to start.
    RotSnapshot,
    /// A row is damaged in a stopped node's checkpoint. It must rebuild the checkpoint.
    RotTable,
    /// A node starts with an older copy of its disk, and must stop.
    OldDisk,
    /// The clocks of one node are 10 % too fast or too slow.
    Rate,
    /// The wall clock of one node is set to a wrong time.
    Date,
    /// The leader is asked to transfer its leadership.
    Transfer,
    /// A machine loses its disk, and joins with a new one at its old address.
    NewDisk,
    /// The operator removes a node. Its machine joins again, with an empty data directory.
    Remove,
    /// The operator demotes a voter to a learner, and promotes it again.
    Demote,
}

/// A fault with its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// These links are cut, each in one direction.
    Cut(Vec<(HostId, HostId)>),
    /// The links between this node and each other node are cut from the given time on, in microseconds.
    Cascade(HostId, Vec<(HostId, u64)>),
    /// The connections that are opened on these links are rejected.
    Reject(Vec<(HostId, HostId)>),
    /// This link is cut every other period, in microseconds.
    Flapping(HostId, HostId, u64),
    /// Segment loss on every link, in parts per thousand.
    Loss(u64),
    /// Every link is slower by this much, in microseconds.
    Delay(u64),
    /// This link is slower by this much, in microseconds.
    SlowLink(HostId, HostId, u64),
    /// The links between this node and the other nodes carry this many bytes a second.
    Bandwidth(HostId, u64),
    /// These links drop large segments, each in one direction.
    BlackHole(Vec<(HostId, HostId)>),
    /// These nodes are killed.
    Kill(Vec<HostId>),
    /// These machines lose their power.
    PowerCut(Vec<HostId>),
    /// This node is suspended.
    Pause(HostId, Pause),
    /// Each of these processes runs for 0.1 s, pauses for up to 0.9 s, and so on.
    ShortPauses(Vec<HostId>),
    /// Each step of this node's disk is delayed by the given number of ms.
    Stall(HostId, u64),
    /// One call to this node's disk fails, after the given number of calls.
    DiskError(HostId, u64),
    /// This node's disk is full after the given number of calls.
    DiskFull(HostId, u64),
    /// This node loses power during a disk call, after the given number of calls.
    PowerCutInCall(HostId, u64),
    /// This node is killed, a part of its data is damaged, and it starts again.
    Rot(HostId, Part),
    /// This node is killed, and starts with an older copy of its disk.
    OldDisk(HostId),
    /// This node's clocks drift by the given ppm; positive is faster.
    Rate(HostId, i64),
    /// This node's wall clock is off by the given number of ms.
    Date(HostId, i64),
    /// This node transfers its leadership, if it leads.
    Transfer(HostId),
    /// This node leaves the cluster, or loses its vote.
    Churn(HostId),
}

fn both_ways(a: HostId, b: HostId) -> [(HostId, HostId); 2] {
    [(a, b), (b, a)]
}

impl Fault {
    /// Cuts the links between the machines `ids` and all other nodes.
    pub(super) fn isolate(world: &World, ids: &[HostId]) -> Self {
        let others = world.layout.machines().filter(|other| !ids.contains(other));
        let links = others.flat_map(|other| ids.iter().flat_map(move |id| both_ways(*id, other)));
        Self::Cut(links.collect())
    }

    /// Generates a fault of `kind` and its duration in microseconds; `None` if impossible now.
    pub(super) fn draw(kind: Kind, rng: &Rng, world: &World) -> Option<(Self, u64)> {
        // Prefer the leader, where a fault has the greatest effect.
        let leader = world.leader().filter(|_| rng.chance(600));
        let one = leader.unwrap_or_else(|| rng.pick(&world.net.nodes()));
        let others = world.others(one);
        let short_us = rng.between(20_000, 600_000);
        let long_us = rng.between(600_000, 6_000_000);
        let lasts_us = rng.pick(&[short_us, long_us]);
        let fault = match kind {
            Kind::Isolate if world.layout.voters >= 5 && rng.chance(600) => {
                Self::isolate(world, &[one, rng.pick(&others)])
            }
            Kind::Isolate => Self::isolate(world, &[one]),
            Kind::OneWay => {
                let inwards = rng.chance(500);
                let some = if rng.chance(500) {
                    &others[..]
                } else {
                    &others[..1]
                };
                let direction = |other: &HostId| {
                    if inwards {
                        (*other, one)
                    } else {
                        (one, *other)
                    }
                };
                Self::Cut(some.iter().map(direction).collect())
            }
            Kind::Cascade => {
                let cut_at = |other: &HostId| (*other, world.now_us() + rng.between(0, 600_000));
                let cuts = others.iter().map(cut_at).collect();
                return Some((Self::Cascade(one, cuts), 600_000 + long_us));
            }
            Kind::Reject => {
                let some = rng.pick(&[&others[..], &others[..1]]);
                Self::Reject(some.iter().map(|other| (*other, one)).collect())
            }
            Kind::ShortPauses => {
                let ids = some_of(rng, one, &others);
                return Some((Self::ShortPauses(ids), 2 * long_us));
            }
            Kind::Bridge => Self::Cut(both_ways(others[0], others[1]).into()),
            Kind::Clients => match rng.between(0, 2) {
                0 => Self::Cut(vec![(one, CLIENTS)]),
                1 => Self::Cut(vec![(CLIENTS, one)]),
                _ => Self::Cut(both_ways(one, CLIENTS).into()),
            },
            Kind::Flapping => Self::Flapping(one, rng.pick(&others), rng.between(20_000, 400_000)),
            Kind::Loss => Self::Loss(rng.pick(&[50, 200, 500])),
            Kind::Delay => Self::Delay(rng.pick(&[20_000, 150_000, 500_000])),
            Kind::SlowLink => {
                let us = rng.pick(&[10_000, 30_000, 80_000]);
                Self::SlowLink(one, rng.pick(&others), us)
            }
            Kind::Kill => Self::Kill(some_of(rng, one, &others)),
            Kind::PowerCut => Self::PowerCut(some_of(rng, one, &others)),
            Kind::Stop => Self::Pause(one, Pause::Process),
            Kind::Freeze => Self::Pause(one, Pause::Machine),
            Kind::Suspend => Self::Pause(one, Pause::Suspended),
            Kind::Stall => Self::Stall(one, rng.pick(&[20, 300, 2_000, crate::disk::HANG_MS])),
            Kind::DiskError => Self::DiskError(one, rng.between(0, 60)),
            Kind::DiskFull => Self::DiskFull(one, rng.between(0, 60)),
            Kind::PowerCutInCall => Self::PowerCutInCall(one, rng.between(0, 60)),
            Kind::RotLog => Self::Rot(one, Part::Log),
            Kind::RotSnapshot => Self::Rot(one, Part::Snapshot),
            Kind::RotTable => Self::Rot(one, Part::Table),
            Kind::OldDisk => Self::OldDisk(one),
            Kind::Rate => Self::Rate(one, rng.pick(&[-100_000, 100_000])),
            Kind::Date => Self::Date(one, rng.pick(&[-3_600_000, 3_600_000, 31_536_000_000])),
            Kind::Transfer => Self::Transfer(world.leader()?),
            Kind::NewDisk | Kind::Remove | Kind::Demote => Self::Churn(one),
        };
        Some((fault, lasts_us))
    }

    /// Returns `true` if the two faults cannot be active at the same time.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        match (self, other) {
            // The guarantees only cover one wrong clock at a time.
            (Self::Rate(..), Self::Rate(..))
            | (Self::Loss(_), Self::Loss(_))
            | (Self::Delay(_) | Self::SlowLink(..), Self::Delay(_) | Self::SlowLink(..))
            | (Self::Reject(_), Self::Reject(_))
            | (
                Self::Cut(_) | Self::Flapping(..) | Self::Cascade(..),
                Self::Cut(_) | Self::Flapping(..) | Self::Cascade(..),
            ) => true,
            _ => match (self.process_of(), other.process_of()) {
                (Some(a), Some(b)) => a.iter().any(|id| b.contains(id)),
                _ => false,
            },
        }
    }

    /// Returns `true` if the fault may break a client's connection or stop a process.
    pub(super) fn harms_clients(&self) -> bool {
        match self {
            Self::Cut(links) => links.iter().any(|(a, b)| [*a, *b].contains(&CLIENTS)),
            Self::Flapping(a, b, _) => [*a, *b].contains(&CLIENTS),
            Self::Loss(_)
            | Self::Delay(_)
            | Self::Kill(_)
            | Self::PowerCut(_)
            | Self::DiskError(..)
            | Self::DiskFull(..)
            | Self::PowerCutInCall(..)
            | Self::Rot(..)
            | Self::OldDisk(_)
            | Self::Churn(_) => true,
            Self::Bandwidth(..)
            | Self::BlackHole(_)
            | Self::Cascade(..)
            | Self::Reject(_)
            | Self::ShortPauses(_)
            | Self::SlowLink(..)
            | Self::Pause(..)
            | Self::Stall(..)
            | Self::Rate(..)
            | Self::Date(..)
            | Self::Transfer(_) => false,
        }
    }

    /// Returns `true` if the fault may disconnect the two nodes, or change the leader.
    pub(super) fn harms_pair(&self, a: HostId, b: HostId) -> bool {
        let is_between = |from: HostId, to: HostId| (from, to) == (a, b) || (from, to) == (b, a);
        match self {
            Self::Cut(links) | Self::BlackHole(links) | Self::Reject(links) => {
                links.iter().any(|(from, to)| is_between(*from, *to))
            }
            Self::Flapping(from, to, _) | Self::SlowLink(from, to, _) => is_between(*from, *to),
            Self::Loss(_) | Self::Delay(_) | Self::Transfer(_) => true,
            Self::Rate(id, _) | Self::Bandwidth(id, _) | Self::Cascade(id, _) => {
                *id == a || *id == b
            }
            Self::Date(..) => false,
            _ => self
                .process_of()
                .is_some_and(|ids| ids.contains(&a) || ids.contains(&b)),
        }
    }

    /// Returns `false` if all processes that the fault targets are down.
    pub(super) fn is_possible(&self, world: &World) -> bool {
        self.process_of().is_none_or(|ids| {
            let is_up = |id: &HostId| world.places[id].host.is_running();
            ids.iter().any(is_up)
        })
    }

    /// The nodes whose process or disk the fault targets.
    fn process_of(&self) -> Option<Vec<HostId>> {
        match self {
            Self::Kill(ids) | Self::PowerCut(ids) | Self::ShortPauses(ids) => Some(ids.clone()),
            Self::Rot(id, _)
            | Self::OldDisk(id)
            | Self::Churn(id)
            | Self::Pause(id, _)
            | Self::Stall(id, _)
            | Self::DiskError(id, _)
            | Self::DiskFull(id, _)
            | Self::PowerCutInCall(id, _) => Some(vec![*id]),
            _ => None,
        }
    }
}

fn some_of(rng: &Rng, one: HostId, others: &[HostId]) -> Vec<HostId> {
    match rng.between(0, 3) {
        0 => [&[one], others].concat(),
        1 => vec![one, rng.pick(others)],
        _ => vec![one],
    }
}
