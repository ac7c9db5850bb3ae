//! The access of another protocol's listener to a node. It shares the connection limit, the
//! authentication, the limits of licences and the metrics of the HTTP API.

mod client;
mod pipeline;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use evermind_lock::command::{LicenceId, NodeId};
use evermind_lock::names::TenantId;
use evermind_raft::api::ClusterStatus;
use evermind_raft::node::ReleaseWatch;
use tokio::time::timeout;

pub use self::client::GatewayClient;
pub use self::pipeline::{Intent, Pipeline, ReplyPermits};
use crate::backend::{Backend, Condition};
use crate::contract::problem::Problem;
use crate::limits::Limits;
use crate::listen::{Listen, accept};
use crate::request::respond::check_ready;
use crate::request::state::AppState;

/// The time that a client waits for a node without a leader. Long enough for an election, which a
/// client should not notice.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(3);

/// A node, as a listener for another protocol than HTTP uses it. Cheap to clone.
#[derive(Clone)]
pub struct Gateway<B> {
    pub(crate) state: Arc<AppState<B>>,
}

impl<B: Backend> Gateway<B> {
    /// Accepts connections for ever, and passes each to `serve`, which must not block.
    pub async fn accept<L: Listen>(
        &self,
        listener: &mut L,
        mut serve: impl FnMut(L::Opening, GatewayClient<B>) + Send,
    ) {
        accept(listener, &self.state.slots, |opening, address, slot| {
            serve(opening, GatewayClient::new(&self.state, address, slot));
        })
        .await;
    }

    /// Returns the timeouts of connections.
    pub fn limits(&self) -> &Limits {
        &self.state.limits
    }

    /// Returns once this node can serve. Fails if it still cannot after 3 s.
    pub async fn ready(&self) -> Result<(), Problem> {
        let backend = &self.state.backend;
        if !backend.is(Condition::Ready) {
            let _ = timeout(ELECTION_WAIT_MAX, backend.next_leader(None)).await;
        }
        check_ready(&self.state)
    }

    /// Returns `true` if this node's writes spend as long on the network as between regions.
    pub fn is_distant(&self) -> bool {
        self.state.backend.is(Condition::Distant)
    }

    /// Waits until this node follows, or is, a leader other than `known`, and returns its id.
    pub fn next_leader(&self, known: Option<NodeId>) -> impl Future<Output = NodeId> + Send {
        self.state.backend.next_leader(known)
    }

    /// Returns this node's view of the cluster.
    pub fn cluster(&self) -> ClusterStatus {
        self.state.backend.status().cluster
    }

    /// Returns a watch, so far without locks, for the release of a tenant's locks.
    pub fn watch_releases(&self, licence: LicenceId, tenant: &TenantId) -> ReleaseWatch {
        ReleaseWatch::new(&self.state.events.log, licence, tenant)
    }

    /// Returns the source of a licence's Lua script, if this node has it.
    pub fn script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Arc<[u8]>> {
        self.state.backend.scripts().get(licence, sha1)
    }

    /// Keeps a script from `EVAL` on this node. Such scripts are usually evicted before those from
    /// `SCRIPT LOAD`.
    pub fn keep_script(&self, licence: LicenceId, sha1: [u8; 20], source: Arc<[u8]>) {
        let scripts = self.state.backend.scripts();
        scripts.keep(licence, sha1, source, false);
    }

    /// Keeps a script from `SCRIPT LOAD`, and sends it to the other nodes. Takes at most 250 ms
    /// by default.
    pub async fn share_script(&self, licence: LicenceId, sha1: [u8; 20], source: Arc<[u8]>) {
        self.state.backend.share_script(licence, sha1, source).await;
    }

    /// Returns the source of a script that this node or another node has, and keeps it. Takes at
    /// most 250 ms by default.
    pub async fn find_script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Arc<[u8]>> {
        self.state.backend.find_script(licence, sha1).await
    }

    /// Counts a refused Lua script, for the metrics and for `evermind doctor`.
    pub fn count_refused_script(&self) {
        self.state.http_metrics.count_refused_script();
    }
}
