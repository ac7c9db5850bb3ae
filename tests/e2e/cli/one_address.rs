//! Commands that reach the cluster through a load balancer report verified results, or fail.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::doctor::without_slow_parts;
use crate::harness::command::{Ended, run};
use crate::harness::http::Request;
use crate::harness::process::evermind;
use crate::harness::scripted_node::Node;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(20);
const UNAVAILABLE: i32 = 69;

/// Starts a load balancer that forwards each connection to the next node that accepts it.
pub(crate) fn balancer(nodes: Vec<SocketAddr>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let mut next = nodes.iter().cycle();
        for client in listener.incoming().flatten() {
            let mut candidates = next.by_ref().take(nodes.len());
            let Some(node) = candidates.find_map(|node| TcpStream::connect(node).ok()) else {
                continue;
            };
            for (from, to) in [(&client, &node), (&node, &client)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to);
                    to.shutdown(Shutdown::Write)
                });
            }
        }
    });
    address
}

#[test]
fn commands_use_the_view_of_the_leader_or_fail() {
    let cluster = TestCluster::start();
    cluster.await_members_recorded();
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let (down, up) = (followers[0], followers[1]);
    let http = |id| cluster.node(id).http;
    let balanced = balancer(vec![http(down), http(up), http(leader)]);
    let through = |address: SocketAddr, words: &str| -> Ended {
        let mut command = evermind();
        command
            .args(words.split_whitespace())
            .env("EVERMIND_BASE_URL", format!("http://{address}"))
            .env("EVERMIND_API_KEY", &cluster.api_key)
            .env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        run(command, SOON)
    };
    for address in [balanced, http(leader)] {
        for words in ["cluster wait --timeout 15s", "cluster", "doctor"] {
            let ended = without_slow_parts(|| through(address, words));
            assert!(ended.status.success(), "{words}: {ended:?}");
        }
    }
    for words in ["cluster", "cluster wait --timeout 0s"] {
        through(http(up), words).failed(UNAVAILABLE, "cannot determine");
    }
    // The node that answers adds up all nodes, so one address is enough.
    let advice = through(balanced, "optimize");
    assert!(
        advice.status.success() && advice.stderr.is_empty(),
        "{advice:?}"
    );

    // At once, as in a rolling restart: the leader does not count the node as failed yet.
    cluster.kill(down);
    let named = format!("node {down}");
    for address in [balanced, http(leader)] {
        through(address, "cluster wait --timeout 300ms").failed(UNAVAILABLE, &named);
    }
    for asked in [leader, up] {
        for role in ["leaving", "learner"] {
            let path = format!("/admin/cluster/members/{up}");
            let change = Request::json_by("PUT", path, &json!({ "role": role }));
            let refused = cluster
                .client(asked)
                .send(&change.bearer(&cluster.admin_token));
            assert_eq!(refused.status, 409, "{refused}");
            assert!(refused.text("message").contains(&named), "{refused}");
        }
    }
    until("`cluster` warns", SOON, || {
        let shown = through(balanced, "cluster");
        shown.stderr.contains("one failure away").then_some(())
    });
    assert!(cluster.members(leader).contains(&(up, true)));
    through(
        http(up),
        &format!("cluster demote {up} --force --timeout 0s"),
    )
    .failed(UNAVAILABLE, "timed out after");
    until("the forced change is recorded", SOON, || {
        cluster.members(leader).contains(&(up, false)).then_some(())
    });
}

#[test]
fn one_address_shows_a_second_cluster_and_hides_a_dead_backend() {
    let cluster = TestCluster::start();
    let leader = cluster.node(cluster.leader()).http;
    let show = |backends| {
        let mut command = evermind();
        command
            .args([
                "cluster",
                "--url",
                &format!("http://{}", balancer(backends)),
            ])
            .env("EVERMIND_API_KEY", &cluster.api_key);
        run(command, SOON)
    };
    // It accepts a connection and closes it.
    let dead = balancer(Vec::new());
    let ended = show(vec![dead, leader]);
    assert!(ended.status.success(), "{ended:?}");

    let stranger = Node::new(|_, _| {
        let status = json!({
            "id": 4, "clusterId": "0badcafe", "role": "leader", "leader": 4, "term": 1,
            "members": [], "appliedIndex": 1, "clusterVersion": 5,
        });
        Some((200, status))
    });
    let stranger = stranger.url.trim_start_matches("http://").parse().unwrap();
    show(vec![leader, stranger]).failed(UNAVAILABLE, "different clusters");
}
