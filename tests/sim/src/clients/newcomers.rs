//! Clients that send their first operation while one of the nodes is far behind.

use tokio::task::JoinSet;

use super::Clients;
use super::exchange::Exchange;
use super::request::ClientRequest;
use super::workload::{LONG_TIMEOUT, acquire};

/// The number under which these requests are recorded. The other clients count from 1.
const NUMBER: u64 = 0;

pub(super) async fn open_everywhere(clients: &Clients) {
    let mut requests = JoinSet::new();
    for node in clients.net.nodes() {
        let client = format!("{NUMBER:016x}{node:016x}");
        let (key, uuid) = (format!("opened-{node}"), format!("newcomer-{node}"));
        let mut opening = ClientRequest::new(key, uuid, acquire(300, 0, 0));
        opening.idempotency = Some(clients.numbering.begin(&client));
        let clients = clients.clone();
        requests.spawn(async move {
            let mut exchange = Exchange::new(&clients, NUMBER);
            exchange.invoke(node, &mut opening, LONG_TIMEOUT).await;
        });
    }
    while requests.join_next().await.is_some() {}
}
