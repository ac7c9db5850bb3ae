//! Clients that send their first operation while one of the nodes is far behind.

use tokio::task::JoinSet;

use super::Clients;
use super::exchange::{Exchange, Question};
use super::workload::{PATIENCE, acquire};
use crate::node::NODES;

/// The number under which these requests are recorded. The other clients count from 1.
const NUMBER: u64 = 0;

pub(super) async fn open_everywhere(clients: &Clients) {
    let mut requests = JoinSet::new();
    for node in NODES {
        let client = format!("{NUMBER:016x}{node:016x}");
        let mut opening = Question {
            key: format!("opened-{node}"),
            uuid: format!("newcomer-{node}"),
            server_uuid: false,
            idempotency: Some(clients.numbering.begin(&client)),
            op: acquire(300, 0, 0),
            tenant: false,
            soft_fail: false,
        };
        let clients = clients.clone();
        requests.spawn(async move {
            let mut exchange = Exchange::new(&clients, NUMBER);
            exchange.ask(node, &mut opening, PATIENCE).await;
        });
    }
    while requests.join_next().await.is_some() {}
}
