//! `/admin/cluster`, `/admin/backup` and `/admin/audit`.

use evermind_protocol::Code;
use utoipa::openapi::path::HttpMethod;

use super::operation::{ADMIN, Access, BINARY, BODY, Endpoint, WRITE};
use super::parameters::{count, limit, path, query};

fn audit() -> Endpoint {
    Endpoint {
        path: "/admin/audit",
        method: HttpMethod::Get,
        id: "listAuditEvents",
        tag: "admin",
        summary: "Read the audit log",
        about: "Has an event for each administrative change since the cluster has its present format, and keeps the newest \
            65,536. To follow it, ask again with the last id as `after`.",
        access: Access::AdminToken,
        parameters: vec![
            query(
                "after",
                count("Only events with a higher id. Without it: the newest events."),
            ),
            limit(),
        ],
        body: None,
        success: (200, "Events, the oldest first", Some("AuditPage")),
        logged: false,
        failures: vec![ADMIN, &[Code::InvalidRequest, Code::AuditDropped]],
    }
}

pub(super) fn endpoints() -> Vec<Endpoint> {
    let endpoint = |path, method, id, summary, about, body, success, failures| Endpoint {
        path,
        method,
        id,
        tag: "admin",
        summary,
        about,
        access: Access::AdminToken,
        parameters: vec![],
        body,
        success,
        logged: false,
        failures,
    };
    vec![
        endpoint(
            "/admin/backup",
            HttpMethod::Get,
            "downloadBackup",
            "Download a backup",
            "The body is a file for `evermind restore`. It has the whole state as of the \
            request, and the hashes of all keys. It ends with a digest: `evermind backup verify` checks that the file is \
            complete. A node sends one backup at a time.",
            None,
            (200, "The backup", Some(BINARY)),
            vec![ADMIN],
        ),
        audit(),
        endpoint(
            "/admin/cluster",
            HttpMethod::Get,
            "getClusterAsOperator",
            "Read the state of the cluster",
            "The same as `/v1/cluster`, with the admin token.",
            None,
            (200, "The state of the cluster", Some("ClusterStatus")),
            vec![ADMIN],
        ),
        endpoint(
            "/admin/cluster/tokens",
            HttpMethod::Post,
            "createJoinToken",
            "Create a join token",
            "A new node needs one to join the cluster. The cluster does not store it. For a single node, it keeps the \
            next id.",
            Some("JoinTokenRequest"),
            (200, "The token", Some("JoinTokenResponse")),
            vec![ADMIN, BODY, &[Code::MemberNotFound, Code::ClusterConflict]],
        ),
        Endpoint {
            parameters: vec![path("id", count("The id of the node."))],
            logged: true,
            ..endpoint(
                "/admin/cluster/members/{id}",
                HttpMethod::Put,
                "changeMember",
                "Change what a node is to be",
                "The response only says that the cluster has noted it. The leader then changes the voters, when the new \
                ones have caught up and a majority is up: `/v1/cluster` shows `wanted` and `voter` of each node. \
                Without `force`, a voter is not removed or demoted while the other voters have no majority that is up.",
                Some("MemberRequest"),
                (204, "Noted", None),
                vec![
                    ADMIN,
                    BODY,
                    WRITE,
                    &[Code::MemberNotFound, Code::ClusterConflict],
                ],
            )
        },
        endpoint(
            "/admin/cluster/leader",
            HttpMethod::Post,
            "transferLeadership",
            "Transfer the leadership",
            "Requests are served meanwhile.",
            Some("LeaderRequest"),
            (204, "The given node leads; without one, another node", None),
            vec![ADMIN, BODY, &[Code::ClusterConflict]],
        ),
        Endpoint {
            logged: true,
            ..endpoint(
                "/admin/cluster/level",
                HttpMethod::Post,
                "raiseLevel",
                "Finish an upgrade",
                "Raises the level of the cluster as far as every node's version knows it. After that, older versions cannot \
                be started again.",
                None,
                (204, "The level is raised, or was before", None),
                vec![ADMIN, WRITE, &[Code::ClusterConflict]],
            )
        },
    ]
}
