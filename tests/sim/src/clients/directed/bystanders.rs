//! Honest clients whose recorded requests show the effect of a directed fault or of an attack.

use tokio::task::JoinSet;

use super::{BOOTSTRAPPED_MS, sleep_ms};
use crate::clients::Clients;
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;
use crate::clients::workload::{LONG_TIMEOUT, acquire};

/// The number under which these requests are recorded.
const NUMBER: u64 = 3_000;

/// The prefix of the uuids that ask for a lock which no client has asked for before.
pub const FIRST: &str = "first-at-";

/// The lease and the waiting window of [`wait_long`], in ms: longer than the longest fault.
const LONG_MS: u64 = 12_000;

/// Acquires one unused lock after another, and waits for each until its lease expires. So a
/// hand-off is due at any time, and rule T3 measures its delay.
pub async fn hand_off(clients: Clients) {
    let rng = clients.rng.named("bystander");
    let mut exchange = Exchange::new(&clients, NUMBER);
    sleep_ms(BOOTSTRAPPED_MS).await;
    for round in (0..u64::MAX).take_while(|_| !clients.is_over()) {
        let (node, key) = (clients.any_node(&rng), format!("unused-{round}"));
        let lease_ms = rng.between(100, 400);
        for (uuid, op) in [
            (FIRST, acquire(lease_ms, 0, 0)),
            ("next-at-", acquire(50, 1, 900)),
        ] {
            let mut request = ClientRequest::new(key.clone(), format!("{uuid}{key}"), op);
            exchange.invoke(node, &mut request, LONG_TIMEOUT).await;
        }
        sleep_ms(rng.between(1, 100)).await;
    }
}

/// Waits at every node for longer than a node's waiters keep their positions. A node that is cut
/// off meanwhile must resume its wait when it returns.
pub async fn wait_long(clients: Clients) {
    let held = acquire(LONG_MS, 0, 0);
    let mut held = ClientRequest::new("free-last".to_owned(), "free-last-held".to_owned(), held);
    let nodes = clients.net.nodes();
    let mut holder = Exchange::new(&clients, NUMBER);
    holder.invoke(nodes[0], &mut held, LONG_TIMEOUT).await;
    let mut waits = JoinSet::new();
    for node in nodes {
        let mut wait = ClientRequest {
            uuid: format!("free-last-{node}"),
            // Without it, a wait that ended within a snapshot cannot be resumed.
            idempotency: Some(format!("free-last-{node}")),
            op: acquire(50, 1, LONG_MS + 1_000),
            ..held.clone()
        };
        let clients = clients.clone();
        waits.spawn(async move {
            let mut exchange = Exchange::new(&clients, NUMBER);
            exchange.invoke(node, &mut wait, LONG_TIMEOUT).await;
        });
    }
    waits.join_all().await;
}
