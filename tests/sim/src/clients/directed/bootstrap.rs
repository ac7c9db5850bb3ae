//! The operator who runs `evermind cluster bootstrap`.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, header};
use http_body_util::Full;
use serde_json::Value;

use super::{Response, sleep_ms};
use crate::clients::Clients;
use crate::clients::exchange::Exchange;
use crate::net::HostId;
use crate::node::ADMIN_TOKEN;
use crate::trace;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of a bootstrap.
#[derive(Debug, Clone, Default)]
pub struct Bootstrap {
    /// The peer addresses of the initial members.
    pub members: Vec<String>,
    /// The pause before the first grant, in ms; `None` for the default.
    pub hold_off_ms: Option<u64>,
    /// The backup to restore.
    pub backup: Option<Bytes>,
    /// The id of the lost cluster, as the operator has recorded it.
    pub ancestor: Option<String>,
}

impl Bootstrap {
    /// Sends the request once. Returns the status, which is 0 without a response, and the body.
    pub async fn send(&self, clients: &Clients, node: HostId) -> Response {
        let hold_off = self.hold_off_ms.map(|ms| format!("&holdOff={ms}"));
        let (members, hold_off) = (self.members.join(","), hold_off.unwrap_or_default());
        let ancestor = self.ancestor.as_ref().map(|id| format!("&ancestors={id}"));
        let ancestor = ancestor.unwrap_or_default();
        let path = format!("/admin/cluster/bootstrap?members={members}{hold_off}{ancestor}");
        let mut request = Request::post(path)
            .header(header::HOST, "evermind")
            .header(header::AUTHORIZATION, format!("Bearer {ADMIN_TOKEN}"));
        if self.backup.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/octet-stream");
        }
        let request = request.body(Full::new(self.backup.clone().unwrap_or_default()));
        let request = request.expect("a valid request");
        let mut exchange = Exchange::new(clients, 0);
        let (response, _) = exchange.exchange(node, request, REQUEST_TIMEOUT).await;
        let (status, body) =
            response.map_or((0, Value::Null), |(parts, body)| (parts.status, body));
        trace!(
            clients.trace,
            "bootstrap at node {node} -> {status} {}{}", body["clusterId"], body["detail"]
        );
        (status, body)
    }

    /// Repeats the request at one node until it succeeds. Returns the cluster id; `None` if the run
    /// ends first.
    pub async fn finish(&self, clients: &Clients, node: HostId) -> Option<Value> {
        let rng = clients.rng.named(&format!("bootstrap at {node}"));
        while !clients.is_over() {
            if let (200, mut body) = self.send(clients, node).await {
                return Some(body["clusterId"].take());
            }
            sleep_ms(rng.between(1, 100)).await;
        }
        None
    }

    /// Bootstraps the cluster, and then repeats the request at random nodes until the run ends.
    /// Returns the number of repetitions that succeeded.
    ///
    /// # Errors
    /// If a node reports another cluster.
    pub async fn repeat(self, clients: Clients) -> Result<u64, String> {
        let rng = clients.rng.named("bootstrap");
        let node = rng.between(1, self.members.len() as u64);
        let cluster = self.finish(&clients, node).await;
        let mut repeated = 0;
        while !clients.is_over() {
            sleep_ms(100).await;
            if !rng.chance(30) {
                continue;
            }
            if let (200, body) = self.send(&clients, clients.any_node(&rng)).await {
                if body.get("clusterId") != cluster.as_ref() {
                    return Err(format!("second cluster: {body} after {cluster:?}"));
                }
                repeated += 1;
            }
        }
        Ok(repeated)
    }
}
