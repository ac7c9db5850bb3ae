//! Clients that wait at every node while one of the nodes is away.

use std::time::Duration;

use evermind_checker::history::Reply;
use tokio::task::JoinSet;

use super::Clients;
use super::exchange::Exchange;
use super::request::ClientRequest;
use super::workload::{LONG_TIMEOUT, acquire};

/// The number under which these requests are recorded. The other clients count from 1.
const NUMBER: u64 = 0;

/// Two locks, with the holder's lease and the waiters' retry delay. The first lock becomes free
/// while the node is away, the second after it is back.
const LOCKS: [(&str, u64, u64); 2] = [("free-early", 1_800, 400), ("free-late", 7_000, 900)];

/// Holds each lock, and waits for it at every node until it is granted or refused.
pub(super) async fn wait_everywhere(clients: &Clients) {
    let mut waits = JoinSet::new();
    for (key, lease_ms, retry_delay_ms) in LOCKS {
        let uuid = format!("{key}-held");
        let mut held = ClientRequest::new(key.to_owned(), uuid, acquire(lease_ms, 0, 0));
        let mut holder = Exchange::new(clients, NUMBER);
        for node in clients.net.nodes() {
            let reply = holder.invoke(node, &mut held, Duration::from_secs(1)).await;
            if let Reply::Granted { .. } = reply {
                break;
            }
        }
        for node in clients.net.nodes() {
            let mut waits_there = ClientRequest {
                uuid: format!("{key}-{node}"),
                op: acquire(300, 10, retry_delay_ms),
                ..held.clone()
            };
            let clients = clients.clone();
            waits.spawn(async move {
                let mut exchange = Exchange::new(&clients, NUMBER);
                exchange.invoke(node, &mut waits_there, LONG_TIMEOUT).await;
            });
        }
    }
    while waits.join_next().await.is_some() {}
}
