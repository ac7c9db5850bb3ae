//! `evermind lock watch`, while nodes fail.

use std::time::Duration;

use evermind_client::{AcquireRequest, Client};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::harness::command::Running;
use crate::harness::http::Request;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_secs(30);

fn watch(cluster: &TestCluster, words: &[&str]) -> Running {
    let mut command = cluster.command(&["lock", "watch", "--json"]);
    command
        .args(words)
        .env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
    Running::start(command)
}

fn next(watching: &Running) -> Value {
    let line = watching.line(SOON).expect("there is another event");
    serde_json::from_str(&line).unwrap()
}

#[test]
fn slow_every_watcher_sees_each_change_once_and_in_order_while_nodes_are_killed() {
    let cluster = TestCluster::start();
    let urls = cluster.urls();
    let client = Client::new(urls.split(','), &cluster.api_key)
        .unwrap()
        .patient();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cycle = |key: &str| {
        let request = AcquireRequest {
            owner: Some("ann".into()),
            ..AcquireRequest::new(key, SOON)
        };
        runtime.block_on(async {
            let grant = client.acquire(&request).await.unwrap().value;
            let uuid = &grant.config.uuid;
            client.release(key, uuid).await.unwrap();
            grant.fencing_token
        })
    };
    let held = runtime.block_on(client.acquire(&AcquireRequest::new("jobs/first", 10 * SOON)));
    let held = held.unwrap().value.fencing_token;

    // Clients begin at different nodes. Each one sees the lock that is held, so it is connected.
    let prefix = ["--prefix", "jobs/"];
    let watchers = [(); 4].map(|()| watch(&cluster, &prefix));
    for watcher in &watchers {
        let first = next(watcher);
        assert_eq!(
            (&first["type"], &first["fencingToken"]),
            (&"held".into(), &held.into())
        );
    }
    let mut tokens = Vec::new();
    for node in [1, 2, 3, 1, 2, 3] {
        for _ in 0..10 {
            cycle("other");
            tokens.push(cycle("jobs/a"));
        }
        cluster.kill(node);
        tokens.push(cycle("jobs/a"));
        cluster.restart(node);
    }
    cycle("jobs/last");

    let seen = watchers.map(|watcher| {
        let mut events = Vec::new();
        while events
            .last()
            .is_none_or(|event: &Value| event["key"] != "jobs/last")
        {
            events.push(next(&watcher));
        }
        events
    });
    // The cursors as well: they mean the same on every node.
    for other in &seen[1..] {
        assert_eq!(other, &seen[0]);
    }
    let granted = seen[0].iter().filter(|event| event["type"] == "granted");
    let granted: Vec<_> = granted
        .map(|event| event["fencingToken"].as_u64().unwrap())
        .collect();
    assert!(granted.is_sorted_by(|a, b| a < b), "{granted:?}");
    for token in &tokens {
        assert!(granted.contains(token), "{token} is not in {granted:?}");
    }
    for pair in seen[0][..seen[0].len() - 1].chunks(2) {
        assert_eq!(
            (&pair[0]["type"], &pair[1]["type"]),
            (&"granted".into(), &"released".into())
        );
        assert_eq!(pair[0]["fencingToken"], pair[1]["fencingToken"]);
        assert_eq!(
            (&pair[0]["owner"], &pair[1]["owner"]),
            (&"ann".into(), &"ann".into())
        );
    }
}

#[test]
fn past_events_lead_into_live_events_without_a_gap_or_a_duplicate() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    let cycle = || {
        let request = json!({ "key": "report", "uuid": "u", "owner": "ann", "lease": 60_000 });
        let token = client.acquire(&request).token();
        let release = json!({ "key": "report", "uuid": "u" });
        assert_eq!(client.post("/lock/release", &release).status, 200);
        token
    };
    let mut tokens = vec![cycle(), cycle()];
    // The lock keeps changing while the command reads the history and connects.
    let watcher = watch(&cluster, &["report", "--since", "10m"]);
    tokens.extend((0..30).map(|_| cycle()));
    let mut seen = vec![next(&watcher)];
    tokens.push(cycle());
    seen.extend((1..2 * tokens.len()).map(|_| next(&watcher)));
    for (pair, token) in seen.chunks(2).zip(&tokens) {
        for (event, kind) in pair.iter().zip(["granted", "released"]) {
            let found = json!([event["type"], event["fencingToken"], event["owner"]]);
            assert_eq!(found, json!([kind, token, "ann"]));
        }
    }
    assert!(seen[0]["cursor"].is_null() && seen.last().unwrap()["cursor"].is_string());

    let history =
        Running::start(cluster.command(&["lock", "history", "report", "--page-size", "1"]));
    let [header, row, _, reach] = [(); 4].map(|()| history.line(SOON).unwrap());
    let [header, row] = [&header, &row].map(|line| line.split_whitespace().collect::<Vec<_>>());
    assert_eq!(
        header.join(" "),
        "STARTED ENDED TOKEN WAITED HELD STATE OWNER"
    );
    let token = tokens.last().unwrap().to_string();
    assert_eq!(
        [row[2], row[3], row[6], row[7]],
        ["ago", &token, "released", "ann"]
    );
    let age = humantime::parse_rfc3339(row[0]).unwrap().elapsed();
    assert!(age.unwrap_or_default() < 20 * SOON, "{row:?}");
    assert!(reach.starts_with("complete since 20"), "{reach}");

    // Time passes although the idle cluster writes nothing.
    let now_ms = || client.get("/v1/history?limit=1").number("clusterMs");
    let before_ms = now_ms();
    until("time has passed", SOON, || {
        (now_ms() > before_ms).then_some(())
    });
}

#[test]
fn the_operator_sees_the_locks_of_every_tenant() {
    let cluster = TestCluster::start();
    let watcher = watch(&cluster, &["--all-tenants"]);
    // Until the stream has begun, events do not reach it.
    let client = cluster.client(1);
    let mut seen = None;
    for attempt in 0..60 {
        let key = format!("k{attempt}");
        let body = serde_json::json!({ "key": key, "lease": 60_000 });
        assert_eq!(client.post("/lock/acquire", &body).status, 200);
        seen = watcher.line(Duration::from_millis(500));
        if seen.is_some() {
            break;
        }
    }
    let event: Value = serde_json::from_str(&seen.expect("an event")).unwrap();
    assert_eq!(
        (&event["identity"], &event["type"]),
        (&"default".into(), &"granted".into())
    );
}

/// `evermind elect …` with the configured API key.
fn elect(cluster: &TestCluster, words: &[&str]) -> Running {
    let mut command = cluster.command(&["elect"]);
    command.args(words);
    Running::start(command)
}

#[test]
fn another_candidate_leads_when_the_leader_is_killed() {
    let cluster = TestCluster::start();
    let candidate = |value| {
        let script = format!("echo {value} works; sleep 600");
        let own = ["primary", "--value", value, "--lease", "2s", "--"];
        elect(&cluster, &[&own[..], &["sh", "-c", &script]].concat())
    };
    let observer = elect(&cluster, &["primary", "--observe"]);
    assert_eq!(observer.line(SOON).as_deref(), Some("no leader"));
    let mut ann = candidate("ann");
    assert_eq!(ann.line(SOON).as_deref(), Some("ann works"));
    let bob = candidate("bob");
    let line = observer.line(SOON).expect("ann leads");
    assert!(line.starts_with("ann is the leader, with token "), "{line}");
    assert_eq!(bob.line(Duration::from_secs(3)), None);

    // A reference lease of 2 s begins after the kill, with 250 ms for an extension in flight. A
    // stall of the cluster delays it as much as ann's lease, so bob must lead before it has ended.
    ann.signal(Signal::SIGKILL);
    ann.exit(SOON).expect("ann was killed");
    let client = cluster.client(1);
    client.take("reference", "first", 2_250);
    let reference = client.acquire(&json!({
        "key": "reference", "uuid": "second", "retryAttempts": 30, "retryDelay": 1_000,
    }));
    let leader = client.get("/v1/locks/primary");
    assert_eq!(leader.text("owner"), "bob");
    assert!(leader.number("fencingToken") < reference.token());
    let started = bob.line(Duration::from_secs(2));
    assert_eq!(started.as_deref(), Some("bob works"));
    assert_eq!(
        observer.line(SOON).as_deref(),
        Some("ann is no longer the leader (expired)")
    );
    let line = observer.line(SOON).expect("bob leads");
    assert!(line.starts_with("bob is the leader, with token "), "{line}");
    bob.signal(Signal::SIGTERM);
    assert_eq!(
        observer.line(SOON).as_deref(),
        Some("bob is no longer the leader (released)")
    );
}

#[test]
fn others_see_every_holder_and_why_a_lock_is_closed() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    client.acquire(&json!({ "key": "delayed", "lease": 1, "lockDelay": 60_000 }));
    until("the lease has expired", SOON, || {
        client.get("/v1/locks/delayed").json()["delay"].as_u64()
    });
    let refused = client.acquire(&json!({ "key": "delayed", "retryAttempts": 0 }));
    assert!(refused.number("delay") > 0);

    let read = |uuid| {
        client.acquire(&json!({ "key": "shared", "uuid": uuid, "mode": "shared", "lease": 60_000, "maxHold": 61_000 })).token()
    };
    let tokens = ["a", "b"].map(read);
    assert_eq!(
        client.get("/v1/locks/shared").number("fenceFrom"),
        tokens[0]
    );
    let extend = || {
        client.post(
            "/lock/extend",
            &json!({ "key": "shared", "uuid": "b", "extendBy": 600 }),
        )
    };
    assert_eq!(extend().number("waiting"), 0);
    assert_eq!(extend().number("maxHoldLeft"), 400);

    let watch = watch(&cluster, &[]);
    for token in tokens {
        let line = watch.line(SOON).expect("a holder");
        assert!(
            line.contains(&format!(r#""shared","fencingToken":{token},"#)),
            "{line}"
        );
    }
}

#[test]
fn a_session_is_opened_once_and_watchers_can_ask_for_its_end() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    let cursor = client.get("/v1/events?wait=0").text("cursor");
    let body = json!({ "ttl": 60_000, "owner": "ann" });
    let open = |node| {
        cluster
            .client(node)
            .post_once("/v1/sessions", "once", &body)
    };
    let id = open(1).text("id");
    assert_eq!(open(2).text("id"), id);
    client.take("plain", "u", 60_000);
    client.extend("plain", "u", 1);
    client
        .acquire(&json!({ "key": "k", "mode": "shared", "session": id, "metadata": { "job": 7 } }));
    client.send(
        &Request::json("/v1/sessions/close", &json!({ "session": id })).bearer(&cluster.api_key),
    );
    assert_eq!(open(3).text("code"), "session_not_found");

    let events = |query: &str| {
        let reply = client.get(&format!("/v1/events?wait=0&after={cursor}{query}"));
        assert!(!reply.to_string().contains(&id), "the id is a secret");
        reply.json()["events"].as_array().expect("events").clone()
    };
    let asked = until("the session's end is an event", SOON, || {
        Some(events("&types=extended,session_ended")).filter(|events| events.len() == 2)
    });
    assert_eq!(
        [&asked[0]["key"], &asked[1]["reason"], &asked[1]["owner"]],
        ["plain", "closed", "ann"]
    );
    assert!(events("&types=session_ended&prefix=k").is_empty());
    let [_, granted, released] = &events("")[..] else {
        panic!("{:?}", events(""))
    };
    let ms = |event: &Value| event["clusterMs"].as_u64().expect("a time");
    assert_eq!(released["heldMs"], ms(released) - ms(granted));
    assert_eq!([&released["mode"], &released["owner"]], ["shared", "ann"]);
}
