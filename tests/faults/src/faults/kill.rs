//! `kill -9` of one node or all.

use evermind_harness::cluster::NODES;

use super::lasting::{self, Events};
use crate::cluster::others;
use crate::context::Context;

pub(crate) fn nothing(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        context.record_fault();
    }
    context.record_effect("requests answered", context.load.answered());
}

pub(crate) fn leader(context: &Context<'_>) {
    lasting::through(context, Events::Kept, || {
        while context.has_time() {
            context.await_progress();
            let leader = context.cluster.leader();
            let term = context.cluster.term();
            context.cluster.kill(leader);
            context.record_fault();
            context.await_term_above(term, &others(leader));
            context.cluster.restart(leader);
        }
    });
}

pub(crate) fn follower(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        let followers = context.cluster.followers();
        let victim = followers[usize::from(context.random_below(2) == 1)];
        kill(context, victim);
        context.sleep_ms(500);
        context.cluster.restart(victim);
    }
}

pub(crate) fn all(context: &Context<'_>) {
    lasting::through(context, Events::MayBeGone, || restart_all(context));
}

fn restart_all(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        let term = context.cluster.term();
        for id in NODES {
            kill(context, id);
        }
        for id in NODES {
            context.cluster.launch(id);
        }
        context.cluster.await_ready();
        context.await_term_above(term, &NODES);
    }
}

/// A random node every 3 s: also a second one before the first has recovered.
pub(crate) fn twenty(context: &Context<'_>) {
    for _ in 0..20 {
        let victim = context.random_node();
        kill(context, victim);
        context.sleep_ms(500 + context.random_below(1000));
        context.cluster.launch(victim);
        context.sleep_ms(1000 + context.random_below(1000));
    }
}

/// Kills a running node, and checks with the kernel that the process has ended.
pub(crate) fn kill(context: &Context<'_>, id: u64) {
    let pid = context.cluster.node(id).pid();
    context.cluster.kill(id);
    context.record_fault();
    context.record_effect(
        "processes ended",
        u64::from(evermind_harness::process::has_ended(pid)),
    );
}
