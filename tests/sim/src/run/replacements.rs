//! Replaces one node after another, thousands of times. Nothing may grow with the number of nodes that ever were.

use std::time::Duration;

use evermind_raft::node::{Node, Remembered};
use serde::Serialize;

use crate::chaos::is_whole;
use crate::net::HostId;
use crate::node::NODES;
use crate::rng::Rng;
use crate::trace::Trace;
use crate::world::World;

/// This machine keeps its disk, and remembers all the others.
const WITNESS: HostId = 1;
/// What is remembered after so many replacements is compared with what is remembered at the end.
const FIRST: u64 = 20;
/// A replacement takes some 4 s with the times of the simulation.
const REPLACED_WITHIN: Duration = Duration::from_mins(1);

/// The result.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// How many nodes were replaced.
    pub replacements: u64,
    /// The id of the newest node.
    pub newest_node: u64,
    /// How many nodes the oldest one remembers at the end, in each place.
    pub remembered: String,
    /// Simulated time, in seconds.
    pub simulated_s: u64,
}

/// Replaces nodes.
///
/// # Errors
/// If one is not replaced in time, an id returns, or something has grown.
pub fn run(seed: u64, count: u64, trace: &Trace) -> Result<Report, String> {
    let mut world = World::new(&Rng::new(seed).named("replacements"), trace.clone());
    for id in NODES {
        world.start(id);
    }
    // The founders' addresses are recorded a moment later. Without them nobody knows whose place a new node takes.
    until(&mut world, "the cluster is whole", |world| {
        is_whole(world) && NODES.iter().all(|id| world.has_recorded_disk(*id))
    })?;
    let (mut newest, mut first) = (NODES[2], None);
    for number in 1..=count {
        let id = 2 + number % 2;
        let old = world.places[&id].node;
        world.kill(id);
        if !world.replace_disk(id) {
            return Err("no node can make a token".to_owned());
        }
        world.retired.clear();
        world.start(id);
        let what = format!("node {old} is replaced, as the {number}th");
        until(&mut world, &what, |world| {
            world.places[&id].node != old && is_whole(world)
        })?;
        let node = world.places[&id].node;
        if node <= newest {
            return Err(format!("node {node} has an id that was given out before"));
        }
        newest = node;
        if number == FIRST.min(count) {
            first = Some(remembered(&world)?);
        }
    }
    let last = remembered(&world)?;
    if first != Some(last) {
        return Err(format!("grown from {first:?} to {last:?}"));
    }
    Ok(Report {
        replacements: count,
        newest_node: newest,
        remembered: format!("{last:?}"),
        simulated_s: world.now_us() / 1_000_000,
    })
}

fn remembered(world: &World) -> Result<Remembered, String> {
    let seen = world.places[&WITNESS].process.seen();
    let node = seen.node.as_ref();
    node.map(Node::remembered)
        .ok_or_else(|| "the oldest node is gone".to_owned())
}

fn until(world: &mut World, what: &str, is_so: impl Fn(&World) -> bool) -> Result<(), String> {
    let by_us = world.now_us() + u64::try_from(REPLACED_WITHIN.as_micros()).expect("a minute");
    while !is_so(world) {
        if world.now_us() > by_us {
            let nodes = world.view(None).nodes;
            return Err(format!(
                "{what}: not within {REPLACED_WITHIN:?}; nodes: {nodes:?}"
            ));
        }
        for _ in 0..50 {
            world.tick();
        }
        if let Some(ended) = NODES.iter().find_map(|id| world.ended(*id)) {
            return Err(format!("{what}: a node ended: {ended:?}"));
        }
    }
    Ok(())
}
