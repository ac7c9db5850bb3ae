//! Joins nodes to a cluster, and changes its members.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::TestCluster;
use crate::http::Request;
use crate::until::until;

/// A new node votes after it has kept up for 10 s. A member can be replaced after 30 s of silence.
const SETTLE_TIMEOUT: Duration = Duration::from_mins(2);

impl TestCluster {
    /// Returns the id of the cluster that `machine` belongs to, as 8 hexadecimal digits.
    pub fn id(&self, machine: u64) -> String {
        let status = self.status(machine).expect("the node responds");
        status["clusterId"]
            .as_str()
            .expect("a cluster has an id")
            .to_owned()
    }

    /// Admits the name of a stopped node via the member `through`, starts the node on an empty data
    /// directory, and waits until it has an id. The node votes later.
    #[track_caller]
    pub fn join(&self, id: u64, through: u64) {
        self.join_as("voter", id, through);
    }

    /// Like [`Self::join`], with the role `voter` or `learner`.
    #[track_caller]
    pub fn join_as(&self, role: &str, id: u64, through: u64) {
        let node = self.node(id);
        if node.data_dir.exists() {
            node.wipe();
        }
        self.admit(role, id, through);
        node.start();
        until("the node has joined", SETTLE_TIMEOUT, || self.status(id));
    }

    /// Admits the name of node `id` as a `voter` or a `learner`, via the member `through`.
    #[track_caller]
    pub fn admit(&self, role: &str, id: u64, through: u64) {
        let path = format!("/admin/cluster/names/{}", self.name(id));
        let admit = Request::json_by("PUT", path, &json!({ "role": role }));
        let answer = self.client(through).send(&admit.bearer(&self.admin_token));
        assert_eq!(answer.status, 204, "{answer}");
    }

    /// Requests a new role for the member with id `node`, via the member `through`.
    #[track_caller]
    pub fn change_member(&self, through: u64, node: u64, role: &str) {
        let request = Request::json_by(
            "PUT",
            format!("/admin/cluster/members/{node}"),
            &json!({ "role": role }),
        );
        let answer = self
            .client(through)
            .send(&request.bearer(&self.admin_token));
        assert_eq!(answer.status, 204, "{answer}");
    }

    /// Requests a leadership transfer to `member`, without waiting for it.
    #[track_caller]
    pub fn ask_to_lead(&self, through: u64, member: u64) {
        let body = json!({ "node": member });
        let answer = self.admin(through, "POST", "/admin/cluster/leader", &body);
        assert_eq!(answer.status, 204, "{answer}");
    }

    /// Transfers leadership to `to`, and asserts that it becomes the leader.
    #[track_caller]
    pub fn hand_over(&self, through: u64, to: u64) {
        self.ask_to_lead(through, to);
        assert_eq!(self.leader(), to);
    }

    /// The member ids that node `through` reports, each with `true` if it is and should be a voter.
    pub fn members(&self, through: u64) -> Vec<(u64, bool)> {
        let view = self.status(through);
        let members = view.as_ref().and_then(|view| view["members"].as_array());
        let member = |member: &serde_json::Value| {
            let is_voter = member["voter"] == true && member["wanted"] == "voter";
            (member["id"].as_u64().unwrap_or(0), is_voter)
        };
        members.into_iter().flatten().map(member).collect()
    }

    /// Waits until the cluster has this many members, and all of them vote. Returns their ids.
    #[track_caller]
    pub fn await_voters(&self, through: u64, count: usize) -> BTreeSet<u64> {
        until(&format!("{count} nodes vote"), SETTLE_TIMEOUT, || {
            let members = self.members(through);
            let is_settled = members.len() == count && members.iter().all(|(_, votes)| *votes);
            is_settled.then(|| members.into_iter().map(|(id, _)| id).collect())
        })
    }

    /// Waits until `node` is no longer a member.
    #[track_caller]
    pub fn await_removed(&self, through: u64, node: u64) {
        until(&format!("node {node} is removed"), SETTLE_TIMEOUT, || {
            let members = self.members(through);
            let is_removed = !members.is_empty() && members.iter().all(|(id, _)| *id != node);
            is_removed.then_some(())
        });
    }
}
