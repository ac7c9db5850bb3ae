//! The `Evermind-Cluster` header.

use std::collections::BTreeMap;

use evermind_lock::command::{Action, Initialize};
use evermind_lock::table::LockTable;

use crate::documented::{VALUE, check};
use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, BODY, Reply, Server};

async fn ask(server: &Server, method: &str, path: &str, bearer: &str, cluster: &str) -> Reply {
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\nevermind-cluster: {cluster}\r\n\
         authorization: Bearer {bearer}\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n{BODY}",
        BODY.len()
    );
    let reply = Reply::parse(&server.raw(request).await);
    check(method, path, &reply);
    reply
}

#[tokio::test]
async fn responses_have_the_first_token_as_soon_as_the_node_has_applied_it() {
    let server = Server::start(Answer::Grant).await;
    (server.fake.state).send_modify(|state| state.table = LockTable::new());
    for expected in ["c1c1c1c1/0", "c1c1c1c1/7000"] {
        for path in ["/livez", "/v1/locks", "/nowhere"] {
            let reply = server.anonymous("GET", path).await;
            assert_eq!(reply.header("evermind-cluster"), Some(expected), "{path}");
        }
        server.fake.apply(Action::Initialize(Initialize {
            cluster_version: 2,
            global_prefix: "Evermind".into(),
            members: BTreeMap::new(),
            first_token: 7_000,
            hold_off_ms: 0,
        }));
    }
}

#[tokio::test]
async fn every_route_refuses_another_cluster_before_it_authenticates() {
    let server = Server::start(Answer::Grant).await;
    for (template, item) in VALUE["paths"].as_object().unwrap() {
        let path = template.replace(['{', '}'], "");
        for method in item.as_object().unwrap().keys() {
            for bearer in [API_KEY, ADMIN_TOKEN, "evk_unknown"] {
                let reply = ask(&server, &method.to_uppercase(), &path, bearer, "c1c1c1c2").await;
                let found = (reply.status, reply.json()["code"].take());
                assert_eq!(found, (421, "wrong_cluster".into()), "{method} {path}");
                assert_eq!(reply.header("evermind-cluster"), Some("c1c1c1c1/0"));
            }
        }
    }
    let state = server.fake.state.borrow();
    assert!(state.proposed.is_empty() && state.linearizable_reads == 0);
}

/// A load balancer then has a chance to choose a node of the other cluster.
#[tokio::test]
async fn a_refusal_closes_the_connection() {
    let server = Server::start(Answer::Grant).await;
    let request = "GET /livez HTTP/1.1\r\nhost: t\r\nevermind-cluster: c1c1c1c2\r\n\r\n";
    let reply = Reply::parse(&server.raw(request.to_owned()).await);
    assert_eq!(reply.header("connection"), Some("close"));
}

#[tokio::test]
async fn only_the_id_of_a_well_formed_header_is_compared() {
    let server = Server::start(Answer::Grant).await;
    for (cluster, status) in [
        ("c1c1c1c1", 200),
        ("C1C1C1C1/12", 200),
        ("0c1c1c1c/0", 421),
        ("", 400),
        ("c1c1c1c", 400),
        ("+1c1c1c1", 400),
        ("c1c1c1c1/", 400),
        ("c1c1c1c1\r\nevermind-cluster: c1c1c1c2", 421),
    ] {
        let reply = ask(&server, "POST", "/lock/acquire", API_KEY, cluster).await;
        assert_eq!(reply.status, status, "{cluster}");
        assert_eq!(reply.json()["acquired"], status == 200, "{cluster}");
    }
}
