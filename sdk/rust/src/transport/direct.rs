//! Requests outside the lanes, each on a new connection: streams, and questions about one node.

use std::time::Duration;

use bytes::Bytes;
use evermind_protocol::ClusterIdentity;
use http::StatusCode;
use http_body_util::BodyExt as _;
use http_body_util::combinators::BoxBody;

use super::call_spec::CallSpec;
use super::connection::Connection;
use super::host::Host;
use super::known_cluster::cluster_of;
use super::reply::{Reply, TransportError};
use super::secrets::Secrets;
use super::{Transport, is_from_leader, within};
use crate::clock::Moment;
use crate::endpoint::Endpoint;

pub(crate) struct Download {
    pub(crate) endpoint: Endpoint,
    pub(crate) cluster: Option<ClusterIdentity>,
    pub(crate) secrets: Secrets,
    pub(crate) body: BoxBody<Bytes, TransportError>,
    _connection: Connection,
}

pub(crate) struct Probe {
    pub(crate) region: String,
    pub(crate) is_leader: bool,
    pub(crate) round_trip: Duration,
}

impl Transport {
    /// Sends a call once. A load balancer can choose another node for each such call.
    pub(crate) async fn send_direct(
        &self,
        endpoint: &Endpoint,
        spec: &CallSpec,
        timeout: Duration,
    ) -> Result<Reply, TransportError> {
        let _place = self.direct_places.acquire().await;
        let host = self.host(endpoint);
        let (mut connection, timeout) = self.connect(&host, 0, timeout).await?;
        self.send(&mut connection, spec, timeout).await
    }

    /// Sends a call once. With status 200 the body is streamed; otherwise it is read completely.
    pub(crate) async fn download(
        &self,
        host: &Host,
        address_index: usize,
        spec: &CallSpec,
        timeout: Duration,
    ) -> Result<Result<Download, Reply>, TransportError> {
        let (mut connection, timeout) = self.connect(host, address_index, timeout).await?;
        let begin = async {
            let head = self.exchange(&mut connection, spec).await?;
            if head.response.status() != StatusCode::OK {
                return self.read(head, &host.endpoint, spec).await.map(Err);
            }
            let cluster = cluster_of(head.response.headers());
            let body = head.response.into_body();
            Ok(Ok(Download {
                endpoint: host.endpoint.clone(),
                cluster,
                secrets: head.secrets,
                body: body.map_err(|error| TransportError::broken(&error)).boxed(),
                _connection: connection,
            }))
        };
        within(timeout, begin).await
    }

    /// Returns a node's region, role and latency. `None` if it is not ready, or in another cluster.
    pub(crate) async fn probe(
        &self,
        host: &Host,
        address_index: usize,
        timeout: Duration,
    ) -> Option<Probe> {
        let (mut connection, timeout) = self.connect(host, address_index, timeout).await.ok()?;
        let spec = CallSpec {
            is_anonymous: true,
            is_for_any_cluster: true,
            ..CallSpec::get("/readyz")
        };
        let head = within(timeout, self.exchange(&mut connection, &spec))
            .await
            .ok()?;
        let headers = head.response.headers();
        let region = headers.get("evermind-region");
        let region = region.and_then(|region| region.to_str().ok());
        let is_foreign = self.cluster.has_left(cluster_of(headers));
        (head.response.status() == StatusCode::OK && !is_foreign).then(|| Probe {
            region: region.unwrap_or_default().to_owned(),
            is_leader: is_from_leader(headers),
            round_trip: Moment::now().since(head.sent),
        })
    }
}
