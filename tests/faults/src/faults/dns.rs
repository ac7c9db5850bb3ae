//! DNS that is slow, stale or down, while nodes restart and reconnect.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use evermind_harness::cluster::NODES;
use evermind_harness::until;

use crate::cluster::others;
use crate::context::Context;
use crate::faults::messages::{DNS_BYPASSED, DNS_FAILED};
use crate::system::name_server::{Dns, STALE_ADDRESS};

/// Every node grants locks again this long after a restart or a reconnect.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);

/// Each fault in turn, with a restart of the leader.
pub(crate) fn each(context: &Context<'_>) {
    while context.has_time() {
        for dns in [Dns::Slow, Dns::Stale, Dns::Down] {
            during(context, dns, || {
                restart(context, &[context.cluster.leader()]);
            });
        }
    }
}

pub(crate) fn slow(context: &Context<'_>) {
    during(context, Dns::Slow, || {
        // No node has an address of another, so they need the late answers.
        restart(context, &NODES);
        restart_and_reconnect(context);
    });
}

pub(crate) fn stale(context: &Context<'_>) {
    during(context, Dns::Stale, || restart_and_reconnect(context));
}

pub(crate) fn down(context: &Context<'_>) {
    during(context, Dns::Down, || restart_and_reconnect(context));
}

fn during(context: &Context<'_>, dns: Dns, faults: impl FnOnce()) {
    let cluster = context.cluster;
    let server = cluster.name_server.as_ref().expect("the row has one");
    // A stale address is silent, which costs more time than one that refuses.
    let _silent = NODES.map(|id| {
        TcpListener::bind((STALE_ADDRESS, cluster.peer(id).port())).expect("the port is reserved")
    });
    server.set(dns);
    faults();
    server.set(Dns::Healthy);
}

/// Restarts every node in turn. Then the leader loses its connections, and opens them again.
fn restart_and_reconnect(context: &Context<'_>) {
    let cluster = context.cluster;
    loop {
        for id in NODES {
            restart(context, &[id]);
        }
        let (leader, term) = (cluster.leader(), cluster.term());
        cluster.pause(leader);
        context.record_fault();
        context.await_term_above(term, &others(leader));
        // Its peers close a silent connection within 6 s.
        context.sleep_ms(6_500);
        cluster.resume(leader);
        await_grants(context);
        if !context.has_time() {
            return;
        }
    }
}

fn restart(context: &Context<'_>, ids: &[u64]) {
    let cluster = context.cluster;
    let reports = || {
        let of = |id: &u64| cluster.reports(*id, DNS_FAILED) + cluster.reports(*id, DNS_BYPASSED);
        ids.iter().map(of).sum::<u64>()
    };
    context.await_progress();
    let before = reports();
    for id in ids {
        cluster.kill(*id);
    }
    context.record_fault();
    for id in ids {
        cluster.launch(*id);
    }
    await_grants(context);
    context.record_effect(
        "restarts whose log named DNS",
        u64::from(reports() > before),
    );
}

fn await_grants(context: &Context<'_>) {
    let start = Instant::now();
    for id in NODES {
        until(
            &format!("node {id} grants a lock"),
            RECOVERY_TIMEOUT,
            || context.serves(id).then_some(()),
        );
    }
    let took = start.elapsed();
    context.require(took <= RECOVERY_TIMEOUT, || {
        format!("grants resumed after {took:.1?}")
    });
}
