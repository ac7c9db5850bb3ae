//! Starts and ends faults.

use evermind_storage::testing;

use super::{Chaos, Fault};
use crate::net::{CLIENTS, HostId, Link};
use crate::trace;
use crate::world::{World, usual_link};

/// If the disk stays idle, the power is cut after this time.
const CUT_DELAY_MAX_US: u64 = 30_000;

fn on_every_link(world: &World, change: impl Fn(&mut Link)) {
    let machines = world.layout.machines();
    let hosts: Vec<HostId> = std::iter::once(CLIENTS).chain(machines).collect();
    for from in &hosts {
        for to in hosts.iter().filter(|to| *to != from) {
            world.net.change(*from, *to, &change);
        }
    }
}

/// Heartbeats, votes and handshakes are smaller than this.
const SMALL_SEGMENT_BYTES: usize = 600;

fn set_bandwidth(world: &World, id: HostId, bytes_per_second: Option<u64>) {
    for (from, to) in world
        .others(id)
        .into_iter()
        .flat_map(|other| [(id, other), (other, id)])
    {
        world
            .net
            .change(from, to, |link| link.bytes_per_second = bytes_per_second);
    }
}

fn set_segment_size(world: &World, links: &[(HostId, HostId)], bytes_max: Option<usize>) {
    for (from, to) in links {
        world
            .net
            .change(*from, *to, |link| link.segment_bytes_max = bytes_max);
    }
}

fn set_rejection(world: &World, links: &[(HostId, HostId)], rejects: bool) {
    for (from, to) in links {
        world.net.change(*from, *to, |link| link.rejects = rejects);
    }
}

fn set_cut(world: &World, a: HostId, b: HostId, cut: bool) {
    world.net.change(a, b, |link| link.cut = cut);
    world.net.change(b, a, |link| link.cut = cut);
}

impl Chaos {
    /// Continues the faults that change while they last.
    pub(super) fn advance(&mut self, world: &mut World) {
        let now_us = world.now_us();
        for (_, fault) in &self.under_way {
            match fault {
                Fault::Flapping(from, to, period_us) => {
                    let cut = (now_us / period_us).is_multiple_of(2);
                    world.net.change(*from, *to, |link| link.cut = cut);
                }
                Fault::Cascade(id, cuts) => {
                    for (other, at_us) in cuts {
                        set_cut(world, *id, *other, *at_us <= now_us);
                    }
                }
                Fault::ShortPauses(ids) => {
                    for id in ids {
                        self.pauses.tick(world, *id, &self.rng);
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn begin(&mut self, world: &mut World, fault: &Fault, until_us: u64) {
        match fault {
            Fault::Cut(links) => {
                for (from, to) in links {
                    world.net.change(*from, *to, |link| link.cut = true);
                }
            }
            Fault::Flapping(from, to, _) => world.net.change(*from, *to, |link| link.cut = true),
            // See `Chaos::advance`.
            Fault::Cascade(..) | Fault::ShortPauses(_) => {}
            Fault::Reject(links) => set_rejection(world, links, true),
            Fault::Loss(per_mille) => on_every_link(world, |link| {
                link.loss_per_mille = *per_mille;
                link.loss_until_us = until_us;
            }),
            Fault::Delay(us) => on_every_link(world, |link| link.latency_us = (*us / 2, *us)),
            Fault::SlowLink(from, to, us) => {
                let latency_us = (*us / 2, *us);
                world
                    .net
                    .change(*from, *to, |link| link.latency_us = latency_us);
            }
            Fault::Bandwidth(id, rate) => set_bandwidth(world, *id, Some(*rate)),
            Fault::BlackHole(links) => set_segment_size(world, links, Some(SMALL_SEGMENT_BYTES)),
            Fault::Kill(ids) => {
                for id in ids {
                    self.down(world, *id, World::kill);
                }
            }
            Fault::PowerCut(ids) => {
                // In the middle of one of the next disk operations, or soon if there is none.
                for id in ids {
                    if world.places[id].host.is_running() {
                        self.starts.remove(id);
                        fail(world, *id, self.rng.between(0, 3), testing::Fault::PowerOff);
                        self.cuts.insert(*id, world.now_us() + CUT_DELAY_MAX_US);
                    }
                }
            }
            Fault::Pause(id, how) => world.places.get_mut(id).expect("a node").host.pause(*how),
            Fault::Stall(id, ms) => world.places[id].disk.set_pace(|pace| pace.stall_ms = *ms),
            Fault::DiskError(id, calls) => fail(world, *id, *calls, testing::Fault::Io),
            Fault::DiskFull(id, calls) => fail(world, *id, *calls, testing::Fault::Full),
            Fault::PowerCutInCall(id, calls) => fail(world, *id, *calls, testing::Fault::PowerOff),
            Fault::Rot(..) | Fault::OldDisk(_) | Fault::Churn(_) => {
                unreachable!("see `changed_disks` and `churn`")
            }
            Fault::Rate(id, ppm) => world.set_rate_ppm(*id, *ppm),
            Fault::Date(id, ms) => world.places[id].host.clock().set_wall_off_ms(*ms),
            Fault::Transfer(id) => {
                let place = &world.places[id];
                let node = place.process.seen().node.clone();
                if let Some(node) = node {
                    place
                        .host
                        .spawn(async move { node.transfer_leadership().await });
                }
            }
        }
    }

    /// Stops a node. It is started again when the fault ends.
    fn down(&mut self, world: &mut World, id: HostId, how: fn(&mut World, HostId)) {
        self.starts.remove(&id);
        if world.places[&id].host.is_running() {
            how(world, id);
        }
    }

    pub(super) fn end(&mut self, world: &mut World, fault: &Fault) {
        trace!(world.trace, "over: {fault:?}");
        match fault {
            Fault::Cut(links) => {
                for (from, to) in links {
                    world.net.change(*from, *to, |link| link.cut = false);
                }
            }
            Fault::Flapping(from, to, _) => world.net.change(*from, *to, |link| link.cut = false),
            Fault::Cascade(id, cuts) => {
                for (other, _) in cuts {
                    set_cut(world, *id, *other, false);
                }
            }
            Fault::Reject(links) => set_rejection(world, links, false),
            Fault::ShortPauses(ids) => {
                for id in ids {
                    self.pauses.end(world, *id);
                }
            }
            Fault::Loss(_) => on_every_link(world, |link| link.loss_until_us = 0),
            Fault::Delay(_) => {
                on_every_link(world, |link| link.latency_us = usual_link().latency_us);
            }
            Fault::SlowLink(from, to, _) => {
                let latency_us = usual_link().latency_us;
                world
                    .net
                    .change(*from, *to, |link| link.latency_us = latency_us);
            }
            Fault::Bandwidth(id, _) => set_bandwidth(world, *id, None),
            Fault::BlackHole(links) => set_segment_size(world, links, None),
            Fault::Kill(ids) | Fault::PowerCut(ids) => {
                for id in ids {
                    if !world.places[id].host.is_running() {
                        self.starts.insert(*id, world.now_us());
                    }
                }
            }
            Fault::Pause(id, _) => {
                trace!(world.trace, "node {id} resumes");
                world.places.get_mut(id).expect("a node").host.resume();
            }
            Fault::Stall(id, _) => world.places[id].disk.set_pace(|pace| pace.stall_ms = 0),
            Fault::Rate(id, _) => world.set_rate_ppm(*id, 0),
            Fault::Date(id, _) => world.places[id].host.clock().set_wall_off_ms(0),
            Fault::DiskFull(id, _) => world.places[id].disk.now().make_room(),
            // These faults of the disk end when the node is started again.
            Fault::DiskError(..)
            | Fault::PowerCutInCall(..)
            | Fault::Rot(..)
            | Fault::OldDisk(_)
            | Fault::Churn(_)
            | Fault::Transfer(_) => {}
        }
    }
}

fn fail(world: &World, id: HostId, calls: u64, fault: testing::Fault) {
    let disk = world.places[&id].disk.now();
    disk.fail_at(disk.calls() + calls, fault);
}
