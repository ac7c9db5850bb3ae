//! What a node without a cluster and a member or founder say to each other: see [`super::enrolment`].

use evermind_lock::command::NodeId;
use evermind_lock::member::Role;
use evermind_storage::data_dir::ClusterId;
use serde::{Deserialize, Serialize};

use super::auth::join_token::{JoinToken, Replaces};

/// A question to a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnrolRequest {
    /// A founder proposes a cluster to a node that belongs to none.
    Propose {
        /// The random number of the cluster.
        cluster: ClusterId,
        /// The id of the node that is asked.
        node: NodeId,
    },
    /// Every founding node has accepted the proposal: the node is a member from now on.
    Found {
        /// The random number of the cluster.
        cluster: ClusterId,
        /// The id of the node that is asked.
        node: NodeId,
    },
    /// A node asks to join.
    Join {
        /// The operator's consent.
        token: JoinToken,
        /// What the node is to be.
        role: Role,
    },
    /// The same with a token that says whom the node replaces. Such tokens exist from level 2 on.
    JoinReplacing {
        /// The operator's consent.
        token: JoinToken,
        /// What the node is to be.
        role: Role,
        /// The part of the token that its encoding leaves out.
        replaces: Replaces,
    },
}

/// The reply to an [`EnrolRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnrolReply {
    /// The node agrees.
    Accepted,
    /// The node belongs to a cluster, or was started as another node.
    Refused(String),
    /// Another founder proposed a cluster to the node. That one wins.
    Outbid,
    /// The node is a member now.
    Joined {
        /// The random number of the cluster.
        cluster: ClusterId,
        /// The id of the new member.
        node: NodeId,
        /// The addresses of the others.
        peers: Vec<(NodeId, String)>,
    },
    /// Nothing was decided, for example because there is no leader. Ask again.
    NotNow(String),
}
