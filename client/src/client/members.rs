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
    /// Returns the cluster as one node sees it, with the admin token. The node is asked once, without
    /// retries.
    pub async fn cluster_as_operator(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Response<ClusterInfo>, Error> {
        parse(self.ask_once(endpoint, "/admin/cluster").await?)
    }

    /// Returns up to `limit` events of the audit log after the one with the id `after`, or else the newest.
    ///
    /// # Errors
    ///
    /// [`Code::AuditDropped`](crate::Code::AuditDropped) if events after `after` are no longer there.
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

    /// Transfers the leadership to a node, or to the one with the longest log. Returns when it leads.
    pub async fn transfer_leadership(&self, node: Option<u64>) -> Result<(), Error> {
        let request = LeaderRequest {
            node,
            soft_fail: false,
        };
        let call = Call::new(Method::POST, "/admin/cluster/leader").json(&request);
        self.execute(call).await
    }

    /// Raises the level of the cluster as far as every node knows it. After that, older versions cannot be
    /// started again.
    pub async fn raise_level(&self) -> Result<(), Error> {
        let call = Call::new(Method::POST, "/admin/cluster/level");
        self.execute(call).await
    }
}
