//! Nodes that crash, are suspended, or fail while they replace another node.

use std::time::Duration;

use serde_json::json;

use crate::harness::cluster::NODES;
use crate::harness::history::History;
use crate::harness::http::Request;
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};
use crate::permit::Permit;

#[test]
fn the_queue_survives_a_crash_of_all_nodes() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    cluster.client(1).take("k", "holder", 60_000);
    let line: Vec<Waiter> = (1..=5)
        .map(|place| {
            Waiter::join(
                &cluster.client(place % 3 + 1),
                "k",
                &format!("w-{place}"),
                place,
            )
        })
        .collect();
    cluster.kill_all();
    drop(line);
    cluster.start_all();
    // The waiters reconnect within 3 s of cluster time, in reverse order. The order of the queue
    // does not change.
    let mut back: Vec<Waiter> = (1..=5_u64)
        .rev()
        .map(|place| {
            let client = cluster.client((place + 1) % 3 + 1);
            Waiter::send(&client, &minute_long("k", &format!("w-{place}")))
        })
        .collect();
    back.reverse();
    for id in [1, 2, 3] {
        cluster.client(id).settle();
    }
    assert_eq!(
        cluster.client(1).waiting("k"),
        Some(5),
        "no waiter is in the queue twice"
    );

    assert_eq!(cluster.client(1).release("k", "holder").status, 200);
    let mut last_token = 0;
    for (place, waiter) in (1..).zip(back) {
        let granted = waiter.answer();
        assert_eq!(granted.status, 200, "{granted}");
        assert_eq!(granted.json()["config"]["uuid"], format!("w-{place}"));
        assert!(granted.token() > last_token, "served out of order");
        last_token = granted.token();
        assert_eq!(
            cluster.client(2).release("k", &format!("w-{place}")).status,
            200
        );
    }
}

/// A suspended leader does not notice that time has passed. When it resumes, the others have
/// elected a new leader, and it must not answer from its stale state.
#[test]
fn a_suspended_leader_grants_nothing_when_it_resumes() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    let history = History::default();
    let leader = cluster.leader();
    let others: Vec<u64> = [1, 2, 3].into_iter().filter(|id| *id != leader).collect();
    let old = cluster.client(leader);
    let taken = old.take("k", "old", 60_000);
    history.acquired(&taken);

    cluster.pause(leader);
    // The suspended node reads this request when it resumes.
    let late = json!({"key": "late", "uuid": "late", "lease": 60_000, "retryAttempts": 0});
    let late = Waiter::send(&old, &late);
    let new = cluster.leader_among(&others);
    assert_ne!(new, leader);
    let client = cluster.client(new);
    let released = client.release("k", "old");
    assert_eq!(released.status, 200, "{released}");
    let regrant = client.take("k", "new", 60_000);
    let rival = client.take("late", "rival", 60_000);
    assert!(regrant.token() > taken.token());
    cluster.resume(leader);

    let late = late.answer();
    assert_ne!(late.status, 200, "granted by the old leader: {late}");
    let seen = until(
        "the old leader has caught up",
        Duration::from_secs(15),
        || {
            let seen = old.try_send(&Request::get("/v1/locks/k").bearer(&old.api_key));
            seen.ok().filter(|seen| seen.status == 200)
        },
    );
    assert_eq!(seen.token(), regrant.token(), "a stale read");
    assert_eq!(old.get("/v1/locks/late").token(), rival.token());
}

#[test]
fn a_failed_replacement_does_not_cost_the_old_voter() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    let (leader, old) = (cluster.leader(), cluster.followers()[0]);
    cluster.join_as("learner", 4, leader);
    let replace = json!({ "role": "voter", "replaces": old });
    let replace = Request::json_by("PUT", "/admin/cluster/members/4", &replace);
    let accepted = cluster
        .client(leader)
        .send(&replace.bearer(&cluster.admin_token));
    assert_eq!(accepted.status, 204, "{accepted}");
    // Before it has kept up for the 10 s that make it a voter.
    cluster.kill(4);
    for request_body in [
        json!({ "role": "leaving" }),
        json!({ "role": "learner" }),
        json!({ "role": "voter", "replaces": leader }),
    ] {
        let change = Request::json_by("PUT", "/admin/cluster/members/4", &request_body);
        let refused = cluster
            .client(leader)
            .send(&change.bearer(&cluster.admin_token));
        assert_eq!(refused.status, 409, "{refused}");
    }
    cluster.change_member(leader, old, "voter");
    cluster.change_member(leader, 4, "leaving");
    cluster.await_removed(leader, 4);
    assert_eq!(cluster.await_voters(leader, 3), NODES.into());
}
