//! After a change of a rule, the clients that both versions allow continue, and the others fail.

use serde_json::json;

use super::SOON;
use super::expiry::Stream;
use super::issuer::{Health, Issuer};
use super::team::{SUBJECT, Team, assert_problem};
use crate::harness::command::Running;
use crate::harness::jwt::Key;
use crate::harness::lock_command::lock_run;
use crate::harness::redis::Reply;
use crate::harness::waiter::Waiter;
use crate::harness::{TestCluster, until};

const REFUSED: i32 = 77;

pub(super) fn new_signing_keys_keep_the_api_key(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let inline = |key: &Key| json!({ "jwks": json!({ "keys": [key.jwk()] }).to_string() });
    let id = team.trust(&inline(&team.key), &json!({}));
    let old = cluster.client_with(2, &team.token());
    old.take("k", "holder", 600_000);
    let waiter = Waiter::join(&old, "k", "waiter", 1);

    // The new key has the old key's id.
    let key = Key::new("k1", "ES256");
    let renamed = json!({ "replaces": id, "name": "n" });
    assert_eq!(team.trust(&inline(&key), &renamed), id);
    let new = cluster.client_with(2, &key.sign(&team.claims(&json!({}))));
    team.accepts(&new.api_key);
    team.refuses(&old.api_key, "signature");
    assert_eq!(new.release("k", "holder").status, 200);
    assert_eq!(waiter.answer().status, 200);
    assert_eq!(team.issuer.connections(), 0, "inline keys need no issuer");
}

pub(super) fn waiters_return_to_their_positions(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let id = team.trust(&json!({}), &json!({}));
    let other = cluster.client_with(1, &cluster.make_key(1, &team.licence));
    other.take("k", "holder", 600_000);
    let await_waiting = |count: u64| {
        until("the queue has this length", SOON, || {
            (other.waiting("k") == Some(count)).then_some(())
        });
    };
    let start = |subject: &str, position: u64| {
        let flags = ["--fifo", "--wait", "1m"];
        let mut command = lock_run(cluster, "k", &flags, "echo $EVERMIND_FENCING_TOKEN");
        let token = team.token_with(&json!({ "sub": subject }));
        command.env("EVERMIND_API_KEY", token);
        let job = Running::start(command);
        await_waiting(position);
        job
    };
    let removed = start("repo:acme/vendor", 1);
    let kept = start(SUBJECT, 2);
    let last = Waiter::join(&other, "k", "last", 3);

    // The subject is narrower, and the permissions are wider.
    let terms = json!({ "replaces": id, "permissions": ["acquire", "read", "force"] });
    assert_ne!(
        team.trust(&json!({ "subject": "repo:acme/app:*" }), &terms),
        id
    );
    removed.end(SOON).failed(REFUSED, "`sub`");
    await_waiting(2);
    assert_eq!(other.release("k", "holder").status, 200);
    let kept = kept.end(SOON);
    assert!(kept.status.success(), "{kept:?}");
    assert!(kept.stdout.trim().parse::<u64>().unwrap() < last.answer().token());
}

pub(super) fn streams_and_connections_follow_their_token(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let id = team.trust(&json!({}), &json!({}));
    let tokens = [SUBJECT, "repo:acme/vendor"].map(|it| team.token_with(&json!({ "sub": it })));
    let clients = tokens.each_ref().map(|token| cluster.client_with(1, token));
    let [kept, removed] = clients.each_ref().map(Stream::open);
    let [mut kept_redis, mut removed_redis] = tokens.map(|token| cluster.redis_with(1, &token));

    team.trust(&json!({ "subject": SUBJECT }), &json!({ "replaces": id }));
    assert_eq!(kept.end(), json!(["progress", null]));
    assert_eq!(removed.end(), json!(["error", 401]));
    assert_eq!(kept_redis.call("SET k v NX PX 1000"), Reply::ok());
    assert!(removed_redis.call("SET l v NX PX 1000").code().is_some());
    assert_problem(&clients[1].get("/v1/locks"), 401, "unauthorized", "`sub`");
}

pub(super) fn streams_and_connections_end_with_their_signing_key(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let inline = |key: &Key| json!({ "jwks": json!({ "keys": [key.jwk()] }).to_string() });
    let id = team.trust(&inline(&team.key), &json!({}));
    // The keys of another rule never arrive, so no node can be sure that the token is forged.
    team.issuer.set_health(Health::Disconnects);
    let other = team.try_trust(&json!({ "subject": "repo:other/*" }), &json!({}));
    assert_eq!(other.status, 201, "{other}");
    let token = team.token();
    let stream = Stream::open(&cluster.client_with(1, &token));
    let [mut redis, mut subscriber, mut renewed] = [(); 3].map(|()| cluster.redis_with(1, &token));
    assert_eq!(renewed.call("SET held v NX PX 600000"), Reply::ok());
    let confirmation = subscriber.call("SUBSCRIBE redisson_lock__channel:{held}");
    assert_eq!(confirmation.code(), None);

    let key = Key::new("k1", "ES256");
    team.trust(&inline(&key), &json!({ "replaces": id }));
    let reply = redis.call("SUBSCRIBE redisson_lock__channel:{k}");
    assert!(reply.code().is_some(), "{reply:?}");
    assert!(redis.is_over());
    assert_eq!(stream.end(), json!(["progress", null]));

    let new_token = key.sign(&team.claims(&json!({})));
    assert_eq!(renewed.call(&format!("AUTH {new_token}")), Reply::ok());
    assert_eq!(renewed.call("DEL held"), Reply::Integer(1));
    let wake_up = subscriber.receive().unwrap();
    assert!(wake_up.code().is_some(), "{wake_up:?}");
}
