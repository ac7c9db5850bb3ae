//! Commands and the Rust client while nodes are frozen or dead: they do not wait for these nodes,
//! and each operation is still carried out only once.

use std::time::{Duration, Instant};

use evermind_client::{AcquireRequest, Client, Wait};

use crate::harness::command::{Running, run};
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};

/// A third of the default lease.
const IN_TIME: Duration = Duration::from_millis(3_300);
const UNAVAILABLE: i32 = 69;

/// A client that tries this node first.
fn client_at(cluster: &TestCluster, first: u64) -> Client {
    let order = [first, first % 3 + 1, (first + 1) % 3 + 1];
    let urls = order.map(|id| format!("http://{}", cluster.node(id).http));
    Client::new(urls, &cluster.api_key)
        .unwrap()
        .patient()
        .in_order()
}

fn acquire(key: &str, wait: Duration) -> AcquireRequest {
    AcquireRequest {
        uuid: Some("u".to_owned()),
        ..AcquireRequest::new(key, Duration::from_mins(1)).with_wait(Wait::lasting(wait))
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(future)
}

/// Resumes a frozen node, and waits until it has processed the requests that it received meanwhile.
fn wake(cluster: &TestCluster, id: u64) {
    cluster.resume(id);
    cluster.await_ready();
    cluster.client(id).settle();
}

#[test]
fn every_operation_gets_past_a_frozen_node_in_time() {
    let cluster = TestCluster::start();
    let frozen = cluster.followers()[0];
    let other = cluster.leader();
    cluster.pause(frozen);
    block_on(async {
        let start = Instant::now();
        let wait = Duration::from_secs(5);
        let grant = client_at(&cluster, frozen)
            .acquire(&acquire("k", wait))
            .await;
        assert!(start.elapsed() < IN_TIME, "acquire: {:?}", start.elapsed());
        let token = grant.unwrap().value.fencing_token;

        let start = Instant::now();
        let extended = client_at(&cluster, frozen).extend("k", "u", 5_000).await;
        assert!(start.elapsed() < IN_TIME, "extend: {:?}", start.elapsed());
        let extended = extended.unwrap().value;
        assert_eq!(extended.fencing_token, token);
        assert!(
            extended.expires_in_ms <= 65_000,
            "extended once: {extended:?}"
        );

        let start = Instant::now();
        let shown = client_at(&cluster, frozen).show("k", false).await;
        assert!(start.elapsed() < IN_TIME, "show: {:?}", start.elapsed());
        assert_eq!(shown.unwrap().value.fencing_token, token);
    });
    // The frozen node got the same operation. It must not carry it out a second time.
    wake(&cluster, frozen);
    let left = cluster.client(other).get("/v1/locks/k").json()["expiresIn"].as_u64();
    assert!(left <= Some(65_000), "{left:?}");

    cluster.pause(frozen);
    block_on(async {
        let start = Instant::now();
        let released = client_at(&cluster, frozen).release("k", "u").await;
        assert!(start.elapsed() < IN_TIME, "release: {:?}", start.elapsed());
        released.unwrap();
    });
    wake(&cluster, frozen);
    assert_eq!(cluster.client(other).get("/v1/locks/k").status, 404);
}

#[test]
fn slow_a_wait_continues_when_its_node_freezes() {
    let cluster = TestCluster::start();
    let (leader, frozen) = (cluster.leader(), cluster.followers()[0]);
    // Long enough for the cluster to consider the frozen node dead and to drop its waiters.
    cluster.client(leader).take("k", "holder", 8_000);
    let waiting = std::thread::scope(|scope| {
        let wait = scope.spawn(|| {
            let client = client_at(&cluster, frozen);
            block_on(client.acquire(&acquire("k", Duration::from_mins(1))))
        });
        until("the wait is in the queue", IN_TIME, || {
            (cluster.client(leader).waiting("k") == Some(1)).then_some(())
        });
        cluster.pause(frozen);
        // The wait must keep its position ahead of this one.
        let behind = Waiter::join(&cluster.client(leader), "k", "behind", 2);
        let grant = wait.join().unwrap().unwrap();
        assert!(grant.value.waited_ms < 9_000, "{grant:?}");
        behind.disconnect();
        grant.value.fencing_token
    });
    // The frozen node resumes and finds its client disconnected. That must not release the lock,
    // which the other request holds.
    wake(&cluster, frozen);
    let shown = cluster.client(leader).get("/v1/locks/k");
    assert_eq!(shown.token(), waiting, "{shown}");
}

#[test]
fn lock_run_releases_its_lock_past_a_frozen_node() {
    let cluster = TestCluster::start();
    let (leader, frozen) = (cluster.leader(), cluster.followers()[0]);
    let go = cluster.dir().join("go");
    let script = format!(
        "echo runs; while [ ! -e {} ]; do sleep 0.02; done",
        go.display()
    );
    // Each command chooses a random node. With eight, some use the one that freezes.
    let keys: Vec<String> = (0..8).map(|number| format!("k{number}")).collect();
    let start = |key: &String| {
        let mut command = cluster.command(&["lock", "run", key, "--lease", "60s"]);
        command.args(["--", "sh", "-c", &script]);
        Running::start(command)
    };
    let all: Vec<Running> = keys.iter().map(start).collect();
    for running in &all {
        let line = running.line(Duration::from_secs(20));
        assert_eq!(line.as_deref(), Some("runs"));
    }
    cluster.pause(frozen);
    std::fs::write(&go, "").unwrap();
    for running in all {
        let ended = running.end(Duration::from_secs(20));
        assert!(
            ended.status.success() && ended.stderr.is_empty(),
            "{ended:?}"
        );
    }
    for key in &keys {
        let shown = cluster.client(leader).get(&format!("/v1/locks/{key}"));
        assert_eq!(shown.status, 404, "{shown}");
    }
}

#[test]
fn a_lost_majority_is_named_within_seconds() {
    let cluster = TestCluster::start();
    for id in cluster.followers() {
        cluster.kill(id);
    }
    let command = cluster.command(&["lock", "show", "k"]);
    let start = Instant::now();
    let ended = run(command, Duration::from_mins(1));
    let took = start.elapsed();
    ended.failed(UNAVAILABLE, "no majority: only 1 of 3 nodes answered");
    // 3 s, and a busy machine.
    assert!(took < Duration::from_secs(6), "{took:?}");
}

#[test]
fn the_cluster_command_warns_before_the_majority_is_lost() {
    let cluster = TestCluster::start();
    let look = || run(cluster.command(&["cluster"]), Duration::from_secs(30));
    let ended = look();
    assert!(
        ended.status.success() && ended.stderr.is_empty(),
        "{ended:?}"
    );
    let lost = cluster.followers();
    cluster.pause(lost[0]);
    let start = Instant::now();
    let ended = look();
    assert!(start.elapsed() < Duration::from_secs(5), "{ended:?}");
    assert!(ended.status.success(), "{ended:?}");
    assert!(
        ended.stderr.contains("one failure away from an outage"),
        "{ended:?}"
    );
    cluster.kill(lost[0]);
    cluster.kill(lost[1]);
    // The leader may step down while the command waits for its view, and then counts as missing.
    let ended = look();
    ended.failed(UNAVAILABLE, "no majority: ");
    let [one, other] = [lost[0], lost[1]].map(|id| format!("{} (node {id})", cluster.name(id)));
    let check = format!("check {one}, {other}");
    assert!(ended.stderr.trim_end().ends_with(&check), "{ended:?}");
}

#[test]
fn a_renewed_wait_keeps_its_position() {
    let cluster = TestCluster::start();
    let client = cluster.client(1);
    client.take("k", "holder", 3_000);
    let mut two_seconds = minute_long("k", "u");
    two_seconds["retryAttempts"] = 4.into();
    let first = Waiter::send(&client, &two_seconds);
    until("it waits", IN_TIME, || {
        (client.waiting("k") == Some(1)).then_some(())
    });
    let behind = Waiter::join(&cluster.client(2), "k", "behind", 2);
    let renewed = Waiter::send(&cluster.client(3), &minute_long("k", "u"));
    // The holder's lease ends a second after the wait of the first request.
    let (renewed, first) = (renewed.answer(), first.answer());
    assert_eq!((first.status, renewed.status), (200, 200), "{renewed}");
    assert_eq!(first.token(), renewed.token());
    assert_eq!(client.waiting("k"), Some(1), "the next waiter still waits");
    behind.disconnect();
}
