//! Operations on the cluster and its members, for the operator.

use http::Method;
use serde_json::json;

use super::{Call, Client, parse};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::messages::{AuditPage, ClusterInfo, JoinToken, Response};

use super::accounts::expect_no_content;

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

    /// Creates a token with which `uses` nodes can join within `ttl_ms`. A node takes the place of the member that the
    /// token `replaces`, or else of a lost member with its address; `no_replace` forbids that.
    pub async fn create_join_token(
        &self,
        uses: u32,
        ttl_ms: u64,
        replaces: Option<u64>,
        no_replace: bool,
    ) -> Result<Response<JoinToken>, Error> {
        let mut body = json!({ "uses": uses, "ttl": ttl_ms });
        // Version 0.1.0 refuses these fields.
        if replaces.is_some() || no_replace {
            body["replaces"] = replaces.into();
            body["noReplace"] = no_replace.into();
        }
        let call = Call::new(Method::POST, "/admin/cluster/tokens").body(body.to_string());
        parse(self.send(call, None).await?)
    }

    /// Says what a node is to be: `voter`, `learner` or `leaving`. If it `replaces` another one, that one
    /// leaves in the same step. The cluster changes after this has returned.
    ///
    /// Without `force`, a voter is not removed or demoted while the other voters have no majority
    /// that is up. Version 0.1.0 has no such check, and refuses `force`.
    pub async fn change_member(
        &self,
        node: u64,
        role: &str,
        replaces: Option<u64>,
        force: bool,
    ) -> Result<(), Error> {
        let mut body = json!({ "role": role, "replaces": replaces });
        if force {
            body["force"] = true.into();
        }
        let path = format!("/admin/cluster/members/{node}");
        let call = Call::new(Method::PUT, path).body(body.to_string());
        expect_no_content(&self.send(call, None).await?)
    }

    /// Transfers the leadership to a node, or to the one with the longest log. Returns when it leads.
    pub async fn transfer_leadership(&self, node: Option<u64>) -> Result<(), Error> {
        let body = json!({ "node": node });
        let call = Call::new(Method::POST, "/admin/cluster/leader").body(body.to_string());
        expect_no_content(&self.send(call, None).await?)
    }

    /// Raises the level of the cluster as far as every node knows it. After that, older versions cannot be
    /// started again.
    pub async fn raise_level(&self) -> Result<(), Error> {
        let call = Call::new(Method::POST, "/admin/cluster/level");
        expect_no_content(&self.send(call, None).await?)
    }
}
