//! A client that shows whether the cluster grants locks.

use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};

use evermind_checker::history::Reply;
use evermind_lock::limits::KEY_BYTES_MAX;
use tokio::task::JoinSet;

use super::sleep_ms;
use crate::clients::Clients;
use crate::clients::exchange::Exchange;
use crate::clients::request::ClientRequest;
use crate::clients::workload::{LONG_TIMEOUT, acquire};

/// The number under which these requests are recorded.
const NUMBER: u64 = 3_001;

/// Asks every node for an unused lock once a second, and counts the grants. Ends when the caller
/// drops its counter. The names are so long that no entry passes an MTU black hole.
pub async fn work(clients: Clients, grants: Weak<AtomicU64>) {
    let mut requests = JoinSet::new();
    for round in (0..u64::MAX).take_while(|_| grants.strong_count() > 0) {
        for node in clients.net.nodes() {
            let name = format!("probe-{round}-{node}");
            let key = format!("{name:x<KEY_BYTES_MAX$}");
            let mut request =
                ClientRequest::new(key, format!("{name:x<100}"), acquire(12_000, 0, 0));
            let clients = clients.clone();
            let grants = grants.clone();
            requests.spawn(async move {
                let reply = Exchange::new(&clients, NUMBER)
                    .invoke(node, &mut request, LONG_TIMEOUT)
                    .await;
                if let (Reply::Granted { .. }, Some(grants)) = (reply, grants.upgrade()) {
                    grants.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        sleep_ms(1_000).await;
    }
    requests.join_all().await;
}
