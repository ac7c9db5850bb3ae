//! Operations on the cluster and its members, for the operator.

use bytes::Bytes;
use evermind_protocol::{
    AuditPage, Bootstrapped, ClusterIdentity, ClusterInfo, FirstKeyRequest, LeaderRequest,
    MemberRequest, NameRequest,
};
use http::Method;

use super::listing::query_string;
use super::{CallSpec, Client, encode, parse};
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::response::Response;

impl Client {
    /// Returns the cluster's id, ancestors and members, and the tenant of the API key, from the
    /// first node that answers. Fails if the API key is rejected, or no node answers in time.
    pub async fn cluster_info(&self) -> Result<Response<ClusterInfo>, Error> {
        self.read("/v1/cluster".to_owned()).await
    }

    /// Returns the cluster's members and leader as one node sees them. Fails without retrying if
    /// the node is unreachable or rejects the admin token.
    pub async fn cluster_as_operator(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Response<ClusterInfo>, Error> {
        parse(self.get_once(endpoint, "/admin/cluster").await?)
    }

    /// Makes one node write a log entry that has no effect, and returns its status with
    /// [`ClusterInfo::committed`]. Takes up to 2.5 s. Set `is_operator` if the client has the admin
    /// token. Fails without retrying if the node is unreachable or rejects the credential.
    pub async fn probe_commit(
        &self,
        endpoint: &Endpoint,
        is_operator: bool,
    ) -> Result<Response<ClusterInfo>, Error> {
        let scope = if is_operator { "admin" } else { "v1" };
        parse(
            self.get_once(endpoint, &format!("/{scope}/cluster?commit=true"))
                .await?,
        )
    }

    /// Asks the empty node at `endpoint` to create a cluster, from a `backup` of up to 1 GiB if one
    /// is given. `members` are the peer addresses (`host:port`) of the initial members, including
    /// that node. The cluster grants no new locks for `hold_off_ms`, up to 24 h. A node that has a
    /// cluster changes nothing. The call is sent once, and can be repeated.
    ///
    /// The new cluster succeeds up to 7 `ancestors`, and up to 7 clusters in `supersede`, whose nodes
    /// stop even if they have a leader.
    ///
    /// # Errors
    ///
    /// A [temporary](Error::is_temporary) error if a member is unreachable,
    /// [`Code::ClusterConflict`](crate::Code::ClusterConflict) if a member is not empty, and
    /// [`Code::InvalidRequest`](crate::Code::InvalidRequest) for a wrong address, name,
    /// certificate, clock or backup.
    pub async fn bootstrap(
        &self,
        endpoint: &Endpoint,
        members: &[String],
        hold_off_ms: Option<u64>,
        backup: Option<Bytes>,
        ancestors: &[ClusterIdentity],
        supersede: &[ClusterIdentity],
    ) -> Result<Response<Bootstrapped>, Error> {
        let members = encode(&members.join(",")).to_string();
        let hold_off = hold_off_ms.map(|ms| format!("&holdOff={ms}"));
        let hold_off = hold_off.unwrap_or_default();
        let mut path = format!("/admin/cluster/bootstrap?members={members}{hold_off}");
        for (name, clusters) in [("&ancestors=", ancestors), ("&supersede=", supersede)] {
            if !clusters.is_empty() {
                let ids: Vec<_> = clusters.iter().map(ToString::to_string).collect();
                path.extend([name, &ids.join(",")]);
            }
        }
        let spec = CallSpec {
            body: backup,
            media_type: "application/octet-stream",
            ..CallSpec::new(Method::POST, path)
        };
        parse(self.send_once(endpoint, spec).await?)
    }

    /// Adds an API key that the caller has generated to the cluster's built-in licence. Changes
    /// nothing if the key exists or was deleted, or the licence was revoked. Fails unless the key
    /// has 16 to 256 visible ASCII characters.
    pub async fn add_first_key(&self, api_key: &str) -> Result<(), Error> {
        let request = FirstKeyRequest {
            api_key: api_key.to_owned(),
            soft_fail: false,
        };
        let spec = CallSpec::new(Method::POST, "/admin/cluster/first-key");
        self.execute(spec.json(&request)).await
    }

    /// Admits a node's name, so that the node joins by itself, or removes the name and its members.
    /// Idempotent. Returns before the membership change is complete.
    ///
    /// # Errors
    ///
    /// [`Code::ClusterConflict`](crate::Code::ClusterConflict) if the other voters would have no
    /// quorum and `force` is not set.
    pub async fn change_name(&self, name: &str, request: &NameRequest) -> Result<(), Error> {
        let path = format!("/admin/cluster/names/{}", encode(name));
        self.execute(CallSpec::new(Method::PUT, path).json(request))
            .await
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
        self.search_audit(None, after, None, limit).await
    }

    /// Like [`Client::audit_events`], for the events that have each word of `search` in some field,
    /// ignoring case. The [`cursor`](AuditPage::cursor) of a page selects the older events.
    ///
    /// # Errors
    ///
    /// Also [`Error::Refused`] if both `after` and `cursor` are set.
    pub async fn search_audit(
        &self,
        search: Option<&str>,
        after: Option<u64>,
        cursor: Option<&str>,
        limit: u16,
    ) -> Result<Response<AuditPage>, Error> {
        let query = query_string([
            ("limit", Some(&limit.to_string())),
            ("after", after.map(|id| id.to_string()).as_deref()),
            ("search", search),
            ("cursor", cursor),
        ]);
        self.read(format!("/admin/audit{query}")).await
    }

    /// Requests a new role for a cluster member. Returns before the membership change is complete.
    ///
    /// # Errors
    ///
    /// [`Code::ClusterConflict`](crate::Code::ClusterConflict) if the other voters would have no
    /// quorum and `force` is not set.
    pub async fn change_member(&self, node: u64, request: &MemberRequest) -> Result<(), Error> {
        let spec = CallSpec::new(Method::PUT, format!("/admin/cluster/members/{node}"));
        self.execute(spec.json(request)).await
    }

    /// Transfers leadership to `node`, or by default to the voter with the longest log, and waits
    /// for the transfer. Fails if `node` is not a voter or does not become leader in time.
    pub async fn transfer_leadership(&self, node: Option<u64>) -> Result<(), Error> {
        let request = LeaderRequest {
            node,
            soft_fail: false,
        };
        // A late copy would depose the next leader.
        let spec = CallSpec {
            may_hedge: false,
            ..CallSpec::new(Method::POST, "/admin/cluster/leader").json(&request)
        };
        self.execute(spec).await
    }

    /// Raises the cluster version to the highest version that all nodes support. Older binaries
    /// that do not support it can no longer start. Fails if the cluster refuses or is unreachable.
    /// Without `force`, the cluster refuses while a member is down.
    pub async fn raise_cluster_version(&self, force: bool) -> Result<(), Error> {
        let spec = CallSpec::new(
            Method::POST,
            format!("/admin/cluster/version?force={force}"),
        );
        self.execute(spec).await
    }
}
