//! A firewall drops single ports of one node. The other two nodes are healthy, and must serve.

use std::time::{Duration, Instant};

use evermind_checker::history::Reply;

use super::network::{HEALED_MS, bound_terms, lan};
use crate::cluster::others;
use crate::context::Context;
use crate::load::operation::Operation;
use crate::system::firewall::{Cut, Firewall};

/// The longest time in which the other nodes may grant no lock.
const GRANT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the 6 s after which peers close a silent connection.
const CUT_FOR: Duration = Duration::from_secs(8);
/// Short, so that a request that is stuck at the old leader does not hide the recovery.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Number of the client that tries the other nodes.
const PROBE: u64 = 1_600;

pub(crate) fn of_leader(context: &Context<'_>, cuts: &[Cut]) {
    repeat(context, || cut(context, context.cluster.leader(), cuts));
}

pub(crate) fn of_leader_then_follower(context: &Context<'_>, cuts: &[Cut]) {
    let cluster = context.cluster;
    repeat(context, || {
        let leader = cluster.leader();
        cut(context, leader, cuts);
        // The clients have left the first victim.
        let follower = cluster.followers().into_iter().find(|id| *id != leader);
        cut(context, follower.expect("two followers"), cuts);
    });
}

fn repeat(context: &Context<'_>, round: impl Fn()) {
    let first = context.cluster.term();
    while context.has_time() {
        round();
    }
    bound_terms(context, first);
}

fn cut(context: &Context<'_>, victim: u64, cuts: &[Cut]) {
    let firewall = Firewall::raise(lan(context), victim, cuts);
    context.record_fault();
    let gap = longest_gap(context, &others(victim));
    context.note(format!("no grant for {} ms", gap.as_millis()));
    context.require(gap <= GRANT_TIMEOUT, || {
        format!("the other nodes granted no lock for {gap:.1?} with {cuts:?} of node {victim} cut")
    });
    context.record_effect("packets dropped", firewall.dropped());
    drop(firewall);
    context.sleep_ms(HEALED_MS);
    context.cluster.await_ready();
    context.await_progress();
}

/// Requests free locks at each of `ids` for the whole cut. Returns the longest time in which one of
/// these nodes granted none. The first grant is not enough: the victim may be elected again.
fn longest_gap(context: &Context<'_>, ids: &[u64]) -> Duration {
    let start = Instant::now();
    let probe = |id: &u64| (context.caller(PROBE + id, *id), start);
    let mut probes: Vec<_> = ids.iter().map(probe).collect();
    let mut longest = Duration::ZERO;
    loop {
        let mut is_serving = true;
        for (caller, granted_at) in &mut probes {
            let key = format!("port-{}", context.load.timeline.now().0);
            let acquire = Operation::acquire(&key, &key, 1_000, 0);
            let reply = caller.disconnect_after(&acquire, PROBE_TIMEOUT);
            longest = longest.max(granted_at.elapsed());
            match reply {
                Reply::Granted { .. } => *granted_at = Instant::now(),
                _ => is_serving = false,
            }
        }
        // The end of the cut must not shorten a gap.
        if start.elapsed() >= CUT_FOR && (is_serving || longest > GRANT_TIMEOUT) {
            return longest;
        }
        context.sleep_ms(50);
    }
}
