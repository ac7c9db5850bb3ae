//! Bootstrap and join messages: see [`super::enrolment`].

use evermind_lock::command::NodeId;
use evermind_lock::member::Role;
use evermind_storage::data_dir::ClusterId;
use serde::{Deserialize, Serialize};

use super::auth::join_token::{JoinToken, Replaces};

/// A bootstrap or join request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnrolRequest {
    /// The bootstrapping node proposes a cluster id to an initial member.
    Propose {
        /// The random cluster id.
        cluster: ClusterId,
        /// The id of the receiving node.
        node: NodeId,
    },
    /// Makes the receiver a member, once all initial members have accepted the cluster id.
    Bootstrap {
        /// The random cluster id.
        cluster: ClusterId,
        /// The id of the receiving node.
        node: NodeId,
    },
    /// A node requests to join the cluster.
    Join {
        /// The join token that authorises the node.
        token: JoinToken,
        /// The role that the node requests: voter or learner.
        role: Role,
    },
    /// A join request whose token specifies the member to replace. Needs cluster version 2.
    JoinReplacing {
        /// The join token that authorises the node.
        token: JoinToken,
        /// The role that the node requests: voter or learner.
        role: Role,
        /// The member to replace. A separate field, because serialising `token` omits this value.
        replaces: Replaces,
    },
}

/// The reply to an [`EnrolRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnrolReply {
    /// The node accepts the bootstrap request.
    Accepted,
    /// The request is permanently rejected, for the given reason. The sender must not retry.
    Refused(String),
    /// The node rejects the proposed cluster id, because it has already accepted a lower one.
    Outbid,
    /// The join succeeded: the requesting node is now a member.
    Joined {
        /// The random cluster id.
        cluster: ClusterId,
        /// The id of the new member.
        node: NodeId,
        /// The peer addresses of the other members.
        peers: Vec<(NodeId, String)>,
    },
    /// A temporary failure, such as no leader. The sender should retry.
    NotNow(String),
}
