//! The `Evermind-Cluster` header: names this cluster in responses, and refuses requests that are
//! meant for another one.

use std::sync::{Arc, OnceLock};

use evermind_lock::lineage::short_id;
use evermind_lock::table::LockTable;
use evermind_protocol::{ANCESTORS_HEADER, CLUSTER_HEADER, ClusterIdentity, Code};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::backend::Backend;
use crate::contract::problem::Problem;
use crate::request::state::AppState;

const CLUSTER: HeaderName = HeaderName::from_static(CLUSTER_HEADER);

pub(super) struct OwnCluster {
    id: u32,
    /// Reads the origin from the lock table; `None` while the table has no first fencing token.
    read_origin: Box<dyn Fn() -> Option<Origin> + Send + Sync>,
    without_first_token: HeaderValue,
    /// Set once it is known, because it never changes after that.
    origin: OnceLock<Origin>,
}

/// The values of `Evermind-Cluster` and `Evermind-Ancestors`.
struct Origin {
    cluster: HeaderValue,
    ancestors: Option<HeaderValue>,
}

impl Origin {
    fn of(id: u32, table: &LockTable) -> Self {
        let ancestors = table.lineage().ancestors.iter();
        let ids: Vec<_> = ancestors
            .map(|ancestor| format!("{:08x}", ancestor.id))
            .collect();
        let ids = HeaderValue::try_from(ids.join(",")).expect("ids are digits");
        Self {
            cluster: header(id, table.first_token()),
            ancestors: (!ids.is_empty()).then_some(ids),
        }
    }
}

impl OwnCluster {
    pub(super) fn new<B: Backend>(state: Arc<AppState<B>>) -> Self {
        let id = short_id(state.events.cluster_id);
        let read =
            move |table: &LockTable| (table.first_token() > 0).then(|| Origin::of(id, table));
        Self {
            id,
            read_origin: Box::new(move || state.find_local(read)),
            without_first_token: header(id, 0),
            origin: OnceLock::new(),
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
        let read = || (self.read_origin)().map(|origin| self.origin.get_or_init(|| origin));
        let origin = self.origin.get().or_else(read);
        let cluster = origin.map_or(&self.without_first_token, |origin| &origin.cluster);
        response.insert(CLUSTER, cluster.clone());
        if let Some(ancestors) = origin.and_then(|origin| origin.ancestors.clone()) {
            response.insert(ANCESTORS_HEADER, ancestors);
        }
    }
}

fn header(id: u32, first_token: u64) -> HeaderValue {
    let text = ClusterIdentity { id, first_token }.to_string();
    HeaderValue::try_from(text).expect("an identity is digits and a slash")
}
