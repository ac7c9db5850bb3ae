//! Partitions, loss, delay and resets between the nodes.

use std::time::Duration;

use evermind_checker::history::Reply;
use evermind_harness::cluster::NODES;
use evermind_harness::until;

use super::kill::kill;
use crate::cluster::others;
use crate::context::Context;
use crate::load::operation::Operation;
use crate::system::lan::Lan;

/// Longer than an election and than the shortest leases.
const PARTITION_MS: u64 = 3_000;
pub(super) const HEALED_MS: u64 = 2_000;
/// Number of the client that tries an isolated node.
const PROBE: u64 = 1_500;
/// The probe's timeout, which is shorter than the partition.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum term increase per fault: a few failed elections. Without pre-vote, an isolated node
/// would add three terms per second.
const TERMS_PER_FAULT: u64 = 5;

pub(super) fn lan<'a>(context: &'a Context<'_>) -> &'a Lan {
    context.cluster.lan.as_ref().expect("the row has a network")
}

/// Returns how many segments the nodes' kernels retransmitted during `fault`.
fn retransmitted(context: &Context<'_>, fault: impl FnOnce()) -> u64 {
    let before = lan(context).retransmitted();
    fault();
    lan(context).retransmitted() - before
}

/// Runs `cut` repeatedly with the current leader, and heals the links after each time.
fn cuts(context: &Context<'_>, cut: impl Fn(&Context<'_>, u64)) {
    let first = context.cluster.term();
    while context.has_time() {
        context.await_progress();
        let leader = context.cluster.leader();
        let segments = retransmitted(context, || cut(context, leader));
        context.record_effect("retransmitted segments", segments);
        lan(context).heal();
        context.sleep_ms(HEALED_MS);
    }
    bound_terms(context, first);
}

pub(super) fn bound_terms(context: &Context<'_>, first: u64) {
    let grown = context.cluster.term().saturating_sub(first);
    let bound = TERMS_PER_FAULT * context.injected();
    context.note(format!("term grew by {grown}"));
    context.require(grown <= bound, || {
        format!(
            "the term grew by {grown} over {} faults",
            context.injected()
        )
    });
}

/// The number of acquires that `node` granted and that were sent after `since`.
fn grants_of(context: &Context<'_>, node: u64, since: evermind_checker::history::Moment) -> u64 {
    context.load.recorder.with(|history| {
        let of = history.records.iter().rev().filter(|record| {
            record.node == node
                && record.invoked >= since
                && matches!(record.reply, Reply::Granted { .. })
        });
        of.count() as u64
    })
}

/// Requests in progress may still get the outcome of entries committed before the partition.
const IN_PROGRESS_MS: u64 = 100;

/// The leader is isolated: it must not grant anything.
pub(crate) fn isolate(context: &Context<'_>) {
    cuts(context, |context, leader| {
        let term = context.cluster.term();
        for other in others(leader) {
            for link in lan(context).both(leader, other) {
                link.cut();
            }
        }
        context.record_fault();
        check_isolated(context, leader, term);
    });
}

/// The leader and a follower are cut off from the other three voters. Then two nodes are killed.
pub(crate) fn two_of_five(context: &Context<'_>) {
    let cluster = context.cluster;
    let split = |leader| {
        let mut majority = cluster.ids();
        majority.retain(|id| *id != leader);
        let at = usize::try_from(context.random_below(4)).expect("small");
        ([leader, majority.remove(at)], majority)
    };
    let await_grants = |majority: &[u64]| {
        for id in majority {
            until(
                &format!("node {id} grants"),
                Duration::from_secs(10),
                || context.serves(*id).then_some(()),
            );
        }
    };
    cuts(context, |context, leader| {
        let term = cluster.term();
        let (minority, majority) = split(leader);
        for id in minority {
            for link in majority.iter().flat_map(|to| lan(context).both(id, *to)) {
                link.cut();
            }
        }
        context.record_fault();
        check_isolated(context, leader, term);
        await_grants(&majority);
        context.heal();

        let (minority, majority) = split(cluster.leader());
        for id in minority {
            kill(context, id);
        }
        await_grants(&majority);
        context.heal();
    });
}

/// Checks that the other nodes elect a leader, and that the isolated one grants nothing.
fn check_isolated(context: &Context<'_>, leader: u64, term: u64) {
    context.sleep_ms(IN_PROGRESS_MS);
    let isolated = context.load.timeline.now();
    let mut rest = context.cluster.ids();
    rest.retain(|id| *id != leader);
    context.await_term_above(term, &rest);
    context.sleep_ms(PARTITION_MS);
    let grants = grants_of(context, leader, isolated);
    context.require(grants == 0, || {
        format!("the isolated node {leader} granted {grants} locks")
    });
    // One request that is certain to reach it during the partition.
    let key = format!("isolated-{}", context.load.timeline.now().0);
    let mut caller = context.caller(PROBE, leader);
    let reply = caller.disconnect_after(&Operation::acquire(&key, &key, 1_000, 0), PROBE_TIMEOUT);
    let granted = matches!(reply, Reply::Granted { .. });
    context.require(!granted, || {
        format!("the isolated node {leader} answered {reply:?}")
    });
    context.record_effect(
        "requests not granted by an isolated node",
        u64::from(!granted),
    );
}

/// Each node receives only from one other, and sends only to the third: no two of them can talk.
pub(crate) fn ring(context: &Context<'_>) {
    cuts(context, |context, _| {
        for (from, to) in [(1, 2), (2, 3), (3, 1)] {
            lan(context).link(from, to).cut();
        }
        context.record_fault();
        context.sleep_ms(PARTITION_MS);
    });
}

/// The leader and one follower cannot talk to each other; the third node can talk to both.
pub(crate) fn bridge(context: &Context<'_>) {
    cuts(context, |context, leader| {
        let apart = others(leader)[usize::from(context.random_below(2) == 1)];
        for link in lan(context).both(leader, apart) {
            link.cut();
        }
        context.record_fault();
        context.sleep_ms(PARTITION_MS);
        // A majority is connected, so the cluster must serve.
        context.await_progress();
    });
}

/// The leader receives nothing, but its messages arrive.
pub(crate) fn one_way_in(context: &Context<'_>) {
    cuts(context, |context, leader| {
        let term = context.cluster.term();
        for other in others(leader) {
            lan(context).link(other, leader).cut();
        }
        context.record_fault();
        check_isolated(context, leader, term);
    });
}

/// The leader's messages are lost, but it receives its peers' messages.
pub(crate) fn one_way_out(context: &Context<'_>) {
    cuts(context, |context, leader| {
        let term = context.cluster.term();
        for other in others(leader) {
            lan(context).link(leader, other).cut();
        }
        context.record_fault();
        check_isolated(context, leader, term);
    });
}

/// A link of the leader that fails and recovers several times a second.
pub(crate) fn flapping(context: &Context<'_>) {
    cuts(context, |context, leader| {
        let other = others(leader)[usize::from(context.random_below(2) == 1)];
        for _ in 0..10 {
            for link in lan(context).both(leader, other) {
                link.cut();
            }
            context.record_fault();
            context.sleep_ms(150 + context.random_below(200));
            lan(context).heal();
            context.sleep_ms(50 + context.random_below(200));
        }
    });
}

/// 5, 20 and then 50% of all packets between nodes are lost.
pub(crate) fn loss(context: &Context<'_>) {
    while context.has_time() {
        for (percent, name) in [
            (5, "retransmitted segments at 5% loss"),
            (20, "at 20%"),
            (50, "at 50%"),
        ] {
            let segments = retransmitted(context, || {
                for link in lan(context).all() {
                    link.lose(percent);
                }
                context.record_fault();
                context.sleep_ms(4_000);
            });
            context.record_effect(name, segments);
        }
        lan(context).heal();
        context.await_progress();
    }
}

/// Each packet is delayed by more than the longest election timeout (350 ms).
pub(crate) fn delay(context: &Context<'_>) {
    while context.has_time() {
        let segments = retransmitted(context, || {
            for link in lan(context).all() {
                link.delay(Duration::from_millis(500));
            }
            context.record_fault();
            context.sleep_ms(5_000);
        });
        context.record_effect("retransmitted segments", segments);
        lan(context).heal();
        context.await_progress();
    }
}

/// Every connection between the leader and its peers is reset. Then a node restarts while its peers
/// still hold connections to its previous process.
pub(crate) fn resets(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        context.record_fault();
        reset_connections(context, context.cluster.leader());
        context.await_progress();

        let victim = context.random_node();
        let before = lan(context).peer_connections(victim);
        for other in others(victim) {
            for link in lan(context).both(victim, other) {
                link.cut();
            }
        }
        // Its peers never receive the FIN.
        context.cluster.kill(victim);
        context.record_fault();
        let peers = others(victim).into_iter();
        let held = peers.flat_map(|peer| lan(context).peer_connections(peer));
        let half_open = held.filter(|ends| before.contains(&reversed(ends)));
        context.record_effect("connections left half-open", half_open.count() as u64);
        context.cluster.launch(victim);
        context.sleep_ms(1_000);
        lan(context).heal();
        context.cluster.await_ready();
    }
    let alive = NODES
        .iter()
        .filter(|id| context.cluster.view(**id).is_some());
    context.require(alive.count() == NODES.len(), || {
        "a node does not answer".to_owned()
    });
}

/// Swaps the two ends of a connection, to match the peer's listing.
fn reversed(ends: &str) -> String {
    let (local, remote) = ends.split_once(' ').expect("two ends");
    format!("{remote} {local}")
}

/// Resets the connections between a node and its peers for 500 ms.
pub(super) fn reset_connections(context: &Context<'_>, id: u64) {
    let open = || {
        let all = NODES
            .into_iter()
            .flat_map(|node| lan(context).peer_connections(node));
        all.collect::<std::collections::HashSet<_>>()
    };
    let before = open();
    for other in others(id) {
        for link in lan(context).both(id, other) {
            link.reset();
        }
    }
    context.sleep_ms(500);
    let closed = before.difference(&open()).count();
    context.record_effect("connections closed by a reset", closed as u64);
    lan(context).heal();
}
