//! A logout from the console holds at every node, and a login over TLS gets a secure cookie.

use std::time::Duration;

use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use serde_json::json;

use crate::harness::cluster::NODES;
use crate::harness::http::Request;
use crate::harness::{TestCluster, tls, until};

const PATH: &str = "/console/session";

#[test]
fn every_node_of_a_new_cluster_refuses_a_cookie_after_its_logout_and_a_restart() {
    let cluster = TestCluster::start_named();
    let _trust = tls::trust(cluster.addresses(), &cluster.succeeds("context ca").stdout);
    assert_eq!(
        cluster.status(cluster.leader()).unwrap()["clusterVersion"],
        CLUSTER_VERSION_MAX
    );
    let send = |id, request: Request| {
        cluster
            .client(id)
            .send(&request.with("x-evermind-console", "1"))
    };
    let login = send(
        1,
        Request::json(PATH, &json!({ "secret": cluster.admin_token })),
    );
    let (cookie, attributes) = login.header("set-cookie").unwrap().split_once(';').unwrap();
    assert!(attributes.ends_with("; Secure"), "{attributes}");
    let status = |id, method| send(id, Request::new(method, PATH).with("cookie", cookie)).status;
    let statuses = || NODES.map(|id| status(id, "GET"));
    assert_eq!(statuses(), [200; 3]);
    assert_eq!(status(cluster.followers()[0], "DELETE"), 204);
    until(
        "every node refuses the cookie",
        Duration::from_secs(10),
        || (statuses() == [401; 3]).then_some(()),
    );
    cluster.kill_all();
    cluster.start_all();
    cluster.await_ready();
    assert_eq!(statuses(), [401; 3]);
}

#[test]
fn a_logout_without_a_majority_reaches_the_nodes_that_return() {
    let cluster = TestCluster::start();
    let send = |id, request: Request| {
        let request = request.with("x-evermind-console", "1");
        cluster.client(id).send(&request)
    };
    let login = Request::json(PATH, &json!({ "secret": cluster.admin_token }));
    let login = send(1, login);
    let (cookie, _) = login.header("set-cookie").unwrap().split_once(';').unwrap();
    let browse = |id, method| send(id, Request::new(method, PATH).with("cookie", cookie));
    cluster.kill(2);
    cluster.kill(3);
    let logout = browse(1, "DELETE");
    assert_eq!(logout.status, 202);
    assert!(logout.header("set-cookie").unwrap().contains("Max-Age=0"));
    cluster.restart(2);
    cluster.restart(3);
    cluster.await_ready();
    until(
        "every node refuses the cookie",
        Duration::from_secs(20),
        || (NODES.map(|id| browse(id, "GET").status) == [401; 3]).then_some(()),
    );
}
