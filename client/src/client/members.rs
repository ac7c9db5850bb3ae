//! Operations on the cluster and its members, for the operator.

use evermind_protocol::{
    AuditPage, ClusterInfo, JoinToken, JoinTokenRequest, LeaderRequest, MemberRequest,
};
use http::Method;

use super::{Call, Client, parse};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::response::Response;

impl Client {
    /// Returns the cluster status from one node, using the admin token. Does not retry.
    pub async fn cluster_as_operator(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Response<ClusterInfo>, Error> {
        parse(self.get_once(endpoint, "/admin/cluster").await?)
    }

    /// Returns up to `limit` audit events after the event with the id `after`, or the newest events
    /// if `after` is `None`.
    ///
    /// # Errors
    ///
    /// [`Code::AuditDropped`](crate::Code::AuditDropped) if the audit log has dropped events after
    /// `after`.
    pub async fn audit_events(
        &self,
        after: Option<u64>,
        limit: u16,
    ) -> Result<Response<AuditPage>, Error> {
        let after = after.map(|after| format!("&after={after}"));
        let after = after.unwrap_or_default();
        self.read(format!("/admin/audit?limit={limit}{after}"))
            .await
    }

    /// Creates a token that lets new nodes join the cluster. Version 0.1.0 rejects `replaces` and
    /// `no_replace`.
    pub async fn create_join_token(
        &self,
        request: &JoinTokenRequest,
    ) -> Result<Response<JoinToken>, Error> {
        let call = Call::new(Method::POST, "/admin/cluster/tokens").json(request);
        parse(self.send(call, None).await?)
    }

    /// Sets the target role of a member. The membership changes after this call has returned.
    ///
    /// # Errors
    ///
    /// [`Code::ClusterConflict`](crate::Code::ClusterConflict) if the other voters would have no
    /// quorum and `force` is not set. Version 0.1.0 has no such check, and rejects `force`.
    pub async fn change_member(&self, node: u64, request: &MemberRequest) -> Result<(), Error> {
        let call = Call::new(Method::PUT, format!("/admin/cluster/members/{node}"));
        self.execute(call.json(request)).await
    }

    /// Transfers leadership to `node`, or to the node with the longest log. Returns when the
    /// transfer is complete.
    pub async fn transfer_leadership(&self, node: Option<u64>) -> Result<(), Error> {
        let request = LeaderRequest {
            node,
            soft_fail: false,
        };
        let call = Call::new(Method::POST, "/admin/cluster/leader").json(&request);
        self.execute(call).await
    }

    /// Raises the cluster version to the highest that all nodes support. Binaries that do not
    /// support the new version can no longer be started.
    pub async fn raise_level(&self) -> Result<(), Error> {
        let call = Call::new(Method::POST, "/admin/cluster/level");
        self.execute(call).await
    }
}
