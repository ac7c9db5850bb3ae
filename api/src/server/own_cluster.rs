//! The `Evermind-Cluster` header: names this cluster in responses, and refuses requests that are
//! meant for another one.

use std::sync::{Arc, OnceLock};

use evermind_protocol::{CLUSTER_HEADER, ClusterIdentity, Code};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::backend::Backend;
use crate::contract::problem::Problem;
use crate::request::state::AppState;

const CLUSTER: HeaderName = HeaderName::from_static(CLUSTER_HEADER);

pub(super) struct OwnCluster {
    id: u32,
    /// Reads the first fencing token from the lock table; 0 if it has none.
    first_token: Box<dyn Fn() -> u64 + Send + Sync>,
    without_first_token: HeaderValue,
    /// Set once the first token is known, because it never changes after that.
    with_first_token: OnceLock<HeaderValue>,
}

impl OwnCluster {
    pub(super) fn new<B: Backend>(state: Arc<AppState<B>>) -> Self {
        let [a, b, c, d, ..] = state.events.cluster_id;
        let id = u32::from_be_bytes([a, b, c, d]);
        let first_token = move || state.find_local(|table| Some(table.first_token()));
        Self {
            id,
            first_token: Box::new(move || first_token().unwrap_or(0)),
            without_first_token: header(id, 0),
            with_first_token: OnceLock::new(),
        }
    }

    /// Refuses a request that names another cluster. Needs no API key, because this cluster may not
    /// have the client's key.
    pub(super) fn check(&self, request: &HeaderMap) -> Result<(), Problem> {
        for value in request.get_all(CLUSTER) {
            let named = (value.to_str().unwrap_or_default())
                .parse::<ClusterIdentity>()
                .map_err(|why| Problem::invalid(format!("the header Evermind-Cluster: {why}")))?;
            if named.id != self.id {
                let detail = format!(
                    "the request is for the cluster {:08x}, but this node belongs to the cluster {:08x}",
                    named.id, self.id
                );
                return Err(Problem::new(Code::WrongCluster, detail));
            }
        }
        Ok(())
    }

    /// Adds the header to a response. Must be called after the request was decided, so that a grant
    /// always comes with the first token.
    pub(super) fn name(&self, response: &mut HeaderMap) {
        let value = self.with_first_token.get();
        let value = value.unwrap_or_else(|| match (self.first_token)() {
            0 => &self.without_first_token,
            token => self.with_first_token.get_or_init(|| header(self.id, token)),
        });
        response.insert(CLUSTER, value.clone());
    }
}

fn header(id: u32, first_token: u64) -> HeaderValue {
    let text = ClusterIdentity { id, first_token }.to_string();
    HeaderValue::try_from(text).expect("an identity is digits and a slash")
}
