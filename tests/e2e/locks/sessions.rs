//! Sessions and their locks, across node failures.

use std::time::Duration;

use serde_json::json;

use crate::harness::command::run;
use crate::harness::http::Request;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(10);

#[test]
fn slow_a_session_keeps_its_locks_through_the_restart_of_every_node_until_it_ends() {
    let cluster = TestCluster::start();
    let open = json!({ "ttl": 60_000, "owner": "ann" });
    let opened = cluster.client(1).post("/v1/sessions", &open);
    let id = opened.text("id");
    for key in ["a", "b"] {
        let acquire = json!({ "key": key, "session": id });
        let granted = cluster.client(2).post("/lock/acquire", &acquire);
        assert_eq!(granted.status, 200, "{granted}");
    }

    cluster.kill(cluster.leader());
    let any = cluster.running()[0];
    let alive = json!({ "session": id });
    until("the next leader keeps the session alive", SOON, || {
        (cluster
            .client(any)
            .post("/v1/sessions/keepalive", &alive)
            .status
            == 200)
            .then_some(())
    });
    cluster.kill_all();
    cluster.start_all();
    let (leader, other) = (cluster.leader(), cluster.followers()[0]);
    cluster.join(4, leader);
    cluster.await_voters(leader, 4);
    for node in [other, 4] {
        let lock = cluster.client(node).get("/v1/locks/a");
        assert_eq!(lock.text("owner"), "ann", "{lock}");
    }

    let close =
        Request::json("/v1/sessions/close", &json!({ "session": id })).bearer(&cluster.api_key);
    let closed = cluster.client(4).send(&close);
    assert_eq!(closed.status, 204, "{closed}");
    for key in ["a", "b"] {
        cluster.client(other).take(key, "next", 1_000);
    }
}

#[test]
fn an_operator_lists_sessions_and_closes_those_of_a_deleted_key() {
    let cluster = TestCluster::start();
    let session = |words: &[&str]| {
        let mut command = cluster.command(&[&["session"], words].concat());
        command.env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        run(command, 2 * SOON)
    };
    let licence = cluster.licence("team", &json!({ "identity": "default" }));
    let leaked = cluster.make_key(1, &licence);
    for _ in 0..2 {
        let client = cluster.client_with(1, &leaked);
        client.post("/v1/sessions", &json!({ "ttl": 600_000 }));
    }
    cluster.delete_key(1, &licence, &leaked);
    let own = session(&["open", "--ttl", "10m", "--owner", "ann"]).stdout;
    let id = own.trim_end();
    let acquire = json!({ "key": "a", "session": id });
    assert_eq!(cluster.client(1).acquire(&acquire).status, 200);

    let listed = session(&["list", "--all-tenants", "--json"]);
    assert!(!listed.stdout.contains("evs_"), "{listed:?}");
    let sessions = listed.json()["sessions"].take();
    let key_id = sessions[0]["apiKey"].as_str().unwrap();
    let of_key = ["break", "--api-key-id", key_id, "--tenant", "default"];
    for flags in [&[][..], &["--now"]] {
        let closed = session(&[&of_key, flags].concat());
        assert_eq!(
            closed.stdout.matches("closed ses_").count(),
            2,
            "{closed:?}"
        );
    }
    let name = sessions[2]["name"].as_str().unwrap();
    let left = session(&["list"]).stdout;
    assert!(left.lines().count() == 2 && left.contains(name), "{left}");

    session(&["break", name]).failed(77, "force");
    let as_operator = ["break", name, "--tenant", "default"];
    let closed = session(&as_operator);
    assert!(
        closed.stderr.contains("stay closed for up to 9m"),
        "{closed:?}"
    );
    assert!(session(&["list"]).stdout.contains("(broken)"));
    let rival = json!({ "key": "a", "retryAttempts": 0 });
    assert_eq!(cluster.client(1).acquire(&rival).status, 423);
    assert!(
        session(&[&as_operator[..], &["--now"]].concat())
            .status
            .success()
    );
    session(&as_operator).failed(3, "no open session");
    let late = cluster.command(&["lock", "acquire", "b", "--session", id]);
    run(late, 2 * SOON).failed(3, "session open");
    cluster.client(1).take("a", "next", 1_000);
}

#[test]
fn keep_alives_share_entries_and_each_gets_its_own_answer() {
    const SESSIONS: u64 = 48;
    const TIMES: u64 = 10;
    let cluster = TestCluster::start();
    let (leader, follower) = (cluster.leader(), cluster.followers()[0]);
    let applied = |node| {
        cluster
            .client(node)
            .get("/v1/cluster")
            .number("appliedIndex")
    };
    // Returns whether the node told the client to switch to another node.
    let keep = |node, number: u64| {
        let (client, ttl) = (cluster.client(node), 60_000 + number);
        let id = client
            .post("/v1/sessions", &json!({ "ttl": ttl }))
            .text("id");
        let is_closed = number.is_multiple_of(8);
        if is_closed {
            client.send(
                &Request::json("/v1/sessions/close", &json!({ "session": id }))
                    .bearer(&cluster.api_key),
            );
        }
        let mut is_sent_away = false;
        for _ in 0..TIMES {
            let kept = client
                .post("/v1/sessions/keepalive", &json!({ "session": id }))
                .json();
            assert_eq!(
                kept["expiresIn"].as_u64(),
                (!is_closed).then_some(ttl),
                "{kept}"
            );
            is_sent_away |= kept["preferOtherNode"] == true;
        }
        is_sent_away
    };
    assert!(!keep(leader, 1), "one session is no load");
    let crowd = |node| {
        let before = applied(node);
        let is_sent_away = std::thread::scope(|scope| {
            let all: Vec<_> = (0..SESSIONS)
                .map(|number| scope.spawn(move || keep(node, number)))
                .collect();
            all.into_iter().any(|client| client.join().unwrap())
        });
        (is_sent_away, applied(node) - before)
    };
    // A busy machine may send too few at once.
    until(
        "the leader batches keep-alives and sends clients away",
        6 * SOON,
        || {
            let (is_sent_away, entries) = crowd(leader);
            (is_sent_away && entries < SESSIONS * TIMES * 3 / 4).then_some(())
        },
    );
    assert!(!crowd(follower).0, "a follower keeps its clients");
}
