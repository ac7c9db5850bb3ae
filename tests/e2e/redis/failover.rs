//! Locks survive the loss of the leader, clients can find the next one, and no reply is a guess.

use std::net::SocketAddr;
use std::time::Duration;

use crate::harness::cluster::NODES;
use crate::harness::command::run;
use crate::harness::http::is_timeout;
use crate::harness::process::evermind;
use crate::harness::redis::{Connection, MASTER_NAME, REPLY_TIMEOUT, Reply, assert_error, encode};
use crate::harness::{TestCluster, until};

const STEP_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_lock_survives_a_crash_the_loss_of_the_quorum_and_a_shutdown() {
    let cluster = &TestCluster::start_with_redis(&[]);
    cluster.await_members_recorded();
    doctor_checks_the_addresses_of_the_sentinels(cluster);
    let leader = cluster.leader();
    let taken = cluster.redis(leader).call("SET job mine NX PX 600000");
    assert_eq!(taken, Reply::ok());
    for scenario in [crash_the_leader, lose_the_quorum, shut_down_the_leader] {
        scenario(cluster);
        cluster.await_ready();
        let mut redis = cluster.redis(cluster.leader());
        assert_eq!(redis.call("SET job theirs NX PX 600000"), Reply::Null);
        assert_eq!(redis.call("SET job mine IFEQ mine PX 600000"), Reply::ok());
    }
}

fn doctor_checks_the_addresses_of_the_sentinels(cluster: &TestCluster) {
    let finding = |redis_listen: SocketAddr| {
        let mut doctor = evermind();
        doctor.args(["doctor", "--json"]);
        doctor.env("EVERMIND_BASE_URL", cluster.urls());
        doctor.env("EVERMIND_API_KEY", &cluster.api_key);
        doctor.env("EVERMIND_LISTEN", cluster.node(1).http.to_string());
        doctor.env("EVERMIND_REDIS_LISTEN", redis_listen.to_string());
        let findings = run(doctor, STEP_TIMEOUT).json();
        let mut all = findings.as_array().unwrap().iter();
        all.find(|found| found["check"] == "Redis").unwrap().clone()
    };
    let mut address = cluster.redis_address(1);
    assert_eq!(finding(address)["severity"], "ok");
    // Nothing listens on port 1.
    address.set_port(1);
    assert_eq!(finding(address)["severity"], "warning");
}

fn await_master(cluster: &TestCluster, sentinel: u64) -> SocketAddr {
    let mut redis = cluster.redis(sentinel);
    until("the Sentinel names the leader", STEP_TIMEOUT, || {
        let reply = redis.call(&format!("SENTINEL get-master-addr-by-name {MASTER_NAME}"));
        let leader = cluster.redis_address(cluster.leader());
        reply.address().filter(|master| *master == leader)
    })
}

fn crash_the_leader(cluster: &TestCluster) {
    for node in NODES {
        await_master(cluster, node);
        let others = cluster.redis(node).call("SENTINEL sentinels evermind");
        for other in NODES {
            let port = format!("{:?}", cluster.redis_address(other).port().to_string());
            let is_listed = format!("{others:?}").contains(&port);
            assert_eq!(is_listed, other != node, "{others:?}");
        }
    }
    let sentinel = cluster.followers()[0];
    let mut subscriber = cluster.redis(sentinel);
    let confirmation = subscriber.call("SUBSCRIBE +switch-master");
    assert!(matches!(confirmation, Reply::Array(_)), "{confirmation:?}");
    let old = cluster.leader();
    cluster.kill(old);

    let words = |address: SocketAddr| format!("{} {}", address.ip(), address.port());
    let from_old = format!("{MASTER_NAME} {}", words(cluster.redis_address(old)));
    let mut expected = Vec::new();
    for new in cluster.running() {
        let text = format!("{from_old} {}", words(cluster.redis_address(new)));
        let message = ["message", "+switch-master", &text].map(Reply::text);
        expected.push(Reply::Array(message.into()));
    }
    let message = subscriber.receive().unwrap();
    assert!(expected.contains(&message), "{message:?}");
    await_master(cluster, sentinel);
}

/// Leaves the leader alone. It appends the commands that arrive before it notices, and they may
/// commit later: the replies nil and 0 would then be wrong.
fn lose_the_quorum(cluster: &TestCluster) {
    let alone = cluster.leader();
    let mut taking = cluster.redis(alone);
    let mut late = cluster.redis(alone);
    let mut releasing = cluster.redis(alone);
    assert_eq!(releasing.call("SET held v NX PX 600000"), Reply::ok());
    cluster.kill(cluster.followers()[0]);
    taking.send(b"SET free v NX PX 600000\r\n").unwrap();
    releasing.send(b"DELEX held IFEQ v\r\n").unwrap();

    until("the node is not ready", STEP_TIMEOUT, || {
        (cluster.client(alone).get("/readyz").status == 503).then_some(())
    });
    let mut new = Connection::open(cluster.redis_address(alone), REPLY_TIMEOUT).unwrap();
    new.send(&encode(&["AUTH", &cluster.api_key])).unwrap();
    late.send(b"SET late v NX PX 600000\r\n").unwrap();
    for (mut connection, code) in [(late, "TRYAGAIN"), (new, "LOADING")] {
        assert_error(&connection.receive().unwrap(), code, "");
        assert!(connection.is_over());
    }

    let [take_is_refused, release_is_refused] = [taking, releasing].map(is_refused);
    for node in NODES {
        if !cluster.node(node).is_running() {
            cluster.node(node).start();
        }
    }
    cluster.await_ready();
    let mut redis = cluster.redis(alone);
    assert_eq!(redis.call("GET late"), Reply::Null);
    assert!(!take_is_refused || redis.call("GET free") == Reply::Null);
    assert!(!release_is_refused || redis.call("GET held") == Reply::text("v"));
}

/// Returns `true` if the reply is `TRYAGAIN`, which means that nothing was done, and `false` if the
/// connection closes without a reply. Panics otherwise.
fn is_refused(mut connection: Connection) -> bool {
    match connection.receive() {
        Ok(reply) => {
            assert_error(&reply, "TRYAGAIN", "");
            true
        }
        Err(error) => {
            assert!(!is_timeout(&error), "the connection stays open");
            false
        }
    }
}

/// A shutdown closes every connection, after the replies to the commands that it has started.
fn shut_down_the_leader(cluster: &TestCluster) {
    let leader = cluster.leader();
    let mut idle = cluster.redis(leader);
    let mut subscriber = cluster.redis(leader);
    subscriber.call("SUBSCRIBE +sdown");
    let mut busy = cluster.redis(leader);
    let keys: Vec<_> = (0..64).map(|number| format!("busy-{number}")).collect();
    let try_lock = |key: &String| encode(&["SET", key, "v", "NX", "PX", "600000"]);
    let tries: Vec<_> = keys.iter().flat_map(try_lock).collect();
    busy.send(&tries).unwrap();

    let status = cluster.terminate(leader, STEP_TIMEOUT);
    assert!(status.is_some_and(|status| status.success()), "{status:?}");
    assert!(idle.is_over() && subscriber.is_over());
    // A command was either answered, or has had no effect.
    let replies = std::iter::from_fn(|| busy.receive().ok());
    let granted = replies.filter(|reply| *reply == Reply::ok()).count();
    cluster.await_ready();
    let exists = format!("EXISTS {}", keys.join(" "));
    let held = cluster.redis(cluster.leader()).call(&exists);
    assert_eq!(held, Reply::Integer(granted.try_into().unwrap()));
}
