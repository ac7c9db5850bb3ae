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
    /// Returns the cluster's members and leader as one node sees them. Fails without retrying if
    /// the node is unreachable or rejects the admin token.
    pub async fn cluster_as_operator(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Response<ClusterInfo>, Error> {
        parse(self.get_once(endpoint, "/admin/cluster").await?)
    }

    /// Returns up to `limit` (1 to 1000) audit events after the event with the id `after`, or the
    /// newest events if `after` is `None`.
    ///
    /// # Errors
    ///
    /// [`Code::AuditDropped`](crate::Code::AuditDropped) if some requested events were discarded.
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

    /// Creates a token that lets new nodes join the cluster. Fails if the admin token is rejected
    /// or the request is invalid. Servers of version 0.1.0 reject a request that sets the field
    /// `replaces` or `no_replace`.
    pub async fn create_join_token(
        &self,
        request: &JoinTokenRequest,
    ) -> Result<Response<JoinToken>, Error> {
        let call = Call::new(Method::POST, "/admin/cluster/tokens").json(request);
        parse(self.send(call, None).await?)
    }

    /// Requests a new role for a cluster member. Returns before the membership change is complete.
    ///
    /// # Errors
    ///
    /// [`Code::ClusterConflict`](crate::Code::ClusterConflict) if the other voters would have no
    /// quorum and `force` is not set. Servers of version 0.1.0 skip this check and reject `force`.
    pub async fn change_member(&self, node: u64, request: &MemberRequest) -> Result<(), Error> {
        let call = Call::new(Method::PUT, format!("/admin/cluster/members/{node}"));
        self.execute(call.json(request)).await
    }

    /// Transfers leadership to `node`, or by default to the voter with the longest log, and waits
    /// for the transfer. Fails if `node` is not a voter or does not become leader in time.
    pub async fn transfer_leadership(&self, node: Option<u64>) -> Result<(), Error> {
        let request = LeaderRequest {
            node,
            soft_fail: false,
        };
        let call = Call::new(Method::POST, "/admin/cluster/leader").json(&request);
        self.execute(call).await
    }

    /// Raises the cluster version to the highest version that all nodes support. Older binaries
    /// that do not support it can no longer start. Fails if the cluster refuses or is unreachable.
    pub async fn raise_level(&self) -> Result<(), Error> {
        let call = Call::new(Method::POST, "/admin/cluster/level");
        self.execute(call).await
    }
}
