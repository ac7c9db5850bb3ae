//! The end of a token or of its rule.

use std::time::{Duration, Instant, SystemTime};

use serde_json::{Value, json};

use super::SOON;
use super::team::{LEEWAY_S, Team, assert_problem, now_s, try_lock};
use crate::harness::client::Client;
use crate::harness::cluster::NODES;
use crate::harness::http::{Answer, Connection, Request};
use crate::harness::redis::Reply;
use crate::harness::waiter::{Waiter, minute_long};
use crate::harness::{TestCluster, until};

/// Long enough for a few requests on a busy machine.
const LIFETIME_S: u64 = 6;

/// Returns a token that expires soon, and the Unix time until which nodes accept it.
fn short_token(team: &Team<'_>) -> (String, u64) {
    // No node has to fetch keys during the short token's life.
    team.accepts(&team.token());
    let end_s = now_s() + LIFETIME_S;
    (team.token_with(&json!({ "exp": end_s - LEEWAY_S })), end_s)
}

/// An open event stream.
pub(super) struct Stream(Connection, Answer);

impl Stream {
    pub(super) fn open(client: &Client) -> Self {
        let mut connection = Connection::open(client.address).unwrap();
        let request = Request::get("/v1/events?key=quiet").bearer(&client.api_key);
        connection.send(&request.bytes()).unwrap();
        let head = connection.receive_head(Instant::now() + SOON).unwrap();
        assert_eq!(head.status, 200, "{head}");
        Self(connection, head)
    }

    /// Waits for the end of the stream, and returns the type and status of its last line.
    pub(super) fn end(mut self) -> Value {
        let whole = self.0.receive_rest(self.1, Instant::now() + SOON);
        let text = String::from_utf8(whole.expect("the stream ends").body).unwrap();
        let last: Value = text.lines().last().unwrap().parse().unwrap();
        json!([last["type"], last["status"]])
    }
}

pub(super) fn streams_and_connections_end_with_their_token(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let (token, end_s) = short_token(&team);
    let client = cluster.client_with(2, &token);
    let stream = Stream::open(&client);
    let poll = Request::get("/v1/events?key=quiet&wait=60000").bearer(&token);
    let poll = Waiter::send_request(&client, &poll);
    let mut renewed = cluster.redis_with(3, &token);
    let mut idle = cluster.redis_with(3, &token);
    assert_eq!(renewed.call(&format!("AUTH {}", team.token())), Reply::ok());

    let observers: [Box<dyn FnOnce() + Send>; 3] = [
        Box::new(|| assert_eq!(stream.end(), json!(["error", 401]))),
        Box::new(|| assert_problem(&poll.answer(), 401, "unauthorized", "")),
        Box::new(|| {
            while let Ok(reply) = idle.receive() {
                assert!(reply.code().is_some(), "{reply:?}");
            }
            assert!(idle.is_over());
        }),
    ];
    std::thread::scope(|scope| {
        for await_end in observers {
            scope.spawn(move || {
                await_end();
                // A stream's `progress` after 15 s would be too late to notice the expiry.
                assert!((end_s..end_s + 6).contains(&now_s()), "{end_s} {}", now_s());
            });
        }
    });
    team.refuses(&token, "`exp`");
    assert_eq!(renewed.call("SET k v NX PX 1000"), Reply::ok());
}

pub(super) fn a_wait_and_a_lock_outlive_their_token(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let fresh = cluster.client_with(1, &team.token());
    let short = cluster.client_with(2, &short_token(&team).0);
    let held = short.take("k", "holder", 600_000).token();
    let waiter = Waiter::join(&short, "k", "waiter", 1);
    until("the token has expired", SOON, || {
        (short.get("/v1/locks/k").status == 401).then_some(())
    });
    assert_problem(&short.release("k", "holder"), 401, "unauthorized", "`exp`");
    assert_eq!(fresh.waiting("k"), Some(1));
    assert_eq!(fresh.extend("k", "holder", 1_000).token(), held);
    assert_eq!(fresh.release("k", "holder").status, 200);
    assert!(waiter.answer().token() > held);
    assert_eq!(fresh.release("k", "waiter").status, 200);
}

pub(super) fn clients_outlive_one_of_two_alike_rules(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    team.accepts(&team.token());
    let end = SystemTime::now() + Duration::from_secs(2 * LIFETIME_S);
    let trial = json!({ "expires": humantime::format_rfc3339_seconds(end).to_string() });
    team.trust(&json!({ "subject": "trial/*" }), &trial);
    let kept = cluster.client_with(2, &team.token_with(&json!({ "sub": "trial/kept" })));
    let ended = cluster.client_with(2, &team.token_with(&json!({ "sub": "trial/ended" })));
    let held = kept.take("k", "holder", 600_000).token();
    let waiter = Waiter::join(&kept, "k", "waiter", 1);
    let streams = [&kept, &ended].map(Stream::open);
    let mut redis = cluster.redis_with(3, &kept.api_key);

    let id = team.trust(&json!({ "subject": "trial/kept" }), &json!({}));
    // New requests use the lasting rule at once, so that none is in flight at the expiry.
    cluster
        .client_with(1, &kept.api_key)
        .take("new", "u", 600_000);
    assert_eq!(kept.get("/v1/locks/new").text("apiKey"), id);
    team.accepts(&ended.api_key);

    let ends = [json!(["progress", null]), json!(["error", 401])];
    assert_eq!(streams.map(Stream::end), ends);
    assert_eq!(kept.extend("k", "holder", 1_000).token(), held);
    assert_problem(&waiter.answer(), 503, "not_ready", "same uuid");
    assert_eq!(redis.call("SET r v NX PX 1000"), Reply::ok());
    team.accepts(&kept.api_key);
    team.refuses(&ended.api_key, "`sub`");
}

/// Uses `secret` in every way, deletes its API key, and describes the effects.
fn effects_of_deletion(team: &Team<'_>, secret: &str) -> Value {
    let cluster = team.cluster;
    let other = cluster.client_with(1, &cluster.make_key(1, &team.licence));
    let client = cluster.client_with(2, secret);
    other.take("busy", "other", 600_000);
    client.take("held", "u", 600_000);
    let session = client.post("/v1/sessions", &json!({ "ttl": 600_000 }));
    let session = json!({ "session": session.text("id") });
    client.acquire(&json!({ "key": "in-session", "session": session["session"] }));
    let waiter = Waiter::join(&client, "busy", "waiter", 1);
    let stream = Stream::open(&client);
    let mut redis = cluster.redis_with(3, secret);

    team.delete(&other.get("/v1/locks/held").text("apiKey"));

    // The waiter of a rule must send its token again, and keeps its position for a while.
    let mut refusal = waiter.answer();
    if refusal.status == 503 {
        refusal = client.acquire(&minute_long("busy", "waiter"));
    }
    until("the waiter has left the queue", SOON, || {
        (other.waiting("busy") == Some(0)).then_some(())
    });
    let outcome = |answer: Answer| format!("{} {}", answer.status, answer.code());
    json!({
        "acquire": NODES.map(|node| outcome(try_lock(&cluster.client_with(node, secret)))),
        "read": NODES.map(|node| outcome(cluster.client_with(node, secret).get("/v1/locks/held"))),
        "extend": outcome(client.extend("held", "u", 1_000)),
        "release": outcome(client.release("held", "u")),
        "keep-alive": outcome(client.post("/v1/sessions/keepalive", &session)),
        "wait": outcome(refusal),
        "stream": stream.end(),
        "redis": redis.call("DEL held").code(),
        "lock": other.get("/v1/locks/held").status,
        "lock in session": other.get("/v1/locks/in-session").status,
        "keep-alive by another key": other.post("/v1/sessions/keepalive", &session).status,
        "release by another key": other.release("held", "u").status,
    })
}

pub(super) fn deleting_a_rule_equals_deleting_a_key(cluster: &TestCluster) {
    let [first, second] = [(); 2].map(|()| Team::trusted(cluster));
    let of_key = effects_of_deletion(&first, &cluster.make_key(1, &first.licence));
    let of_rule = effects_of_deletion(&second, &second.token());
    assert_eq!(of_rule, of_key);
    for effect in ["extend", "wait"] {
        assert_eq!(of_rule[effect], "401 unauthorized", "{of_rule}");
    }
}
