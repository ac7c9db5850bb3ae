//! Replaces nodes thousands of times, and checks that no state grows with the number of past nodes.

use std::time::Duration;

use evermind_raft::node::{Node, Remembered};
use serde::Serialize;

use crate::chaos::is_whole;
use crate::net::HostId;
use crate::node::NODES;
use crate::rng::Rng;
use crate::trace::Trace;
use crate::world::World;

/// This machine is never replaced, so it sees all other nodes come and go.
const SURVIVOR: HostId = 1;
/// The state after this many replacements is the baseline for the state at the end.
const FIRST: u64 = 20;
/// A replacement takes about 4 s with the simulator's timing.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_mins(1);

/// The result of a replacement run.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Number of nodes replaced.
    pub replacements: u64,
    /// The id of the newest node.
    pub newest_node: u64,
    /// The number of nodes in each of the oldest node's data structures at the end.
    pub remembered: String,
    /// Simulated time, in seconds.
    pub simulated_s: u64,
}

/// Replaces `count` nodes in sequence.
///
/// # Errors
/// If a replacement times out, a node id is reused, or per-node state has grown.
pub fn run(seed: u64, count: u64, trace: &Trace) -> Result<Report, String> {
    let rng = Rng::new(seed).named("replacements");
    let mut world = World::new(&rng, trace.clone());
    world.form_cluster(SURVIVOR);
    // Wait until the initial members' addresses are recorded: they determine which member a new
    // node replaces.
    until(&mut world, "all nodes are voters", |world| {
        is_whole(world) && NODES.iter().all(|id| world.has_recorded_disk(*id))
    })?;
    let mut newest = NODES[2];
    let mut first = None;
    for number in 1..=count {
        let id = 2 + number % 2;
        let old = world.places[&id].node;
        world.kill(id);
        world.replace_disk(id);
        world.retired.clear();
        world.start(id);
        let what = format!("node {old} is replaced (replacement {number})");
        until(&mut world, &what, |world| {
            world.places[&id].node != old && is_whole(world)
        })?;
        let node = world.places[&id].node;
        if node <= newest {
            return Err(format!("node id {node} was reused"));
        }
        newest = node;
        if number == FIRST.min(count) {
            first = Some(remembered(&world)?);
        }
    }
    let last = remembered(&world)?;
    if first != Some(last) {
        return Err(format!("per-node state grew from {first:?} to {last:?}"));
    }
    Ok(Report {
        replacements: count,
        newest_node: newest,
        remembered: format!("{last:?}"),
        simulated_s: world.now_us() / 1_000_000,
    })
}

fn remembered(world: &World) -> Result<Remembered, String> {
    let seen = world.places[&SURVIVOR].process.seen();
    let node = seen.node.as_ref();
    node.map(Node::remembered)
        .ok_or_else(|| "the oldest node is gone".to_owned())
}

fn until(world: &mut World, what: &str, is_so: impl Fn(&World) -> bool) -> Result<(), String> {
    let by_us = world.now_us() + u64::try_from(REPLACEMENT_TIMEOUT.as_micros()).expect("a minute");
    while !is_so(world) {
        if world.now_us() > by_us {
            let nodes = world.view(None).nodes;
            return Err(format!(
                "{what}: not within {REPLACEMENT_TIMEOUT:?}; nodes: {nodes:?}"
            ));
        }
        for _ in 0..50 {
            world.tick();
        }
        if let Some(ended) = NODES.iter().find_map(|id| world.ended(*id)) {
            return Err(format!("{what}: a node exited: {ended:?}"));
        }
    }
    Ok(())
}
