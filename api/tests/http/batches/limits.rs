//! The limits on batches: the rate limit, the pool of operations, and the size of a response.

use std::num::NonZeroU32;

use evermind_api::{Access, App, Limits, MetricsAccess};
use http_body_util::BodyExt as _;
use serde_json::{Value, json};

use super::{CLIENT, acquire, batch, release, statuses, unwritten};
use crate::support::fake::{Answer, Fake};
use crate::support::script::{API_KEY, LICENCE_KEY};
use crate::support::server::Server;

async fn rate_limited(per_second: u32) -> Server {
    Server::start(Answer::Grant)
        .await
        .with_rate_limit(per_second)
}

fn app(fake: Fake) -> App {
    App::new(fake, Limits::default(), Access::default())
}

async fn results_of(app: &App, key: &str, operations: &[Value]) -> Vec<Value> {
    let body = unwritten(app, key, operations).await.into_body();
    serde_json::from_slice(&body.collect().await.unwrap().to_bytes()).unwrap()
}

/// Sends as many copies of `operation` as one tenant can have in the pool. They stay there until
/// the returned responses are dropped.
async fn unread(app: &App, key: &str, operation: Value) -> Vec<impl Sized + use<>> {
    let operations = vec![operation; 256];
    let mut responses = Vec::new();
    for _ in 0..32 {
        responses.push(unwritten(app, key, &operations).await);
    }
    responses
}

#[tokio::test]
async fn the_rate_limit_counts_operations_even_if_they_are_invalid() {
    let server = rate_limited(3).await;
    let mut operations = vec![json!(0), json!({ "op": "acquire" })];
    operations.extend(vec![acquire("a"); 100]);
    operations.push(release("a"));
    let results = batch(&server, &operations).await;
    let statuses = statuses(&results);
    assert_eq!(statuses[..3], [400, 400, 200]);
    assert_eq!(statuses[102], 200, "releases have their own limit");
    // The bucket may gain tokens meanwhile.
    assert!(server.fake.acquires().len() < 30);
    let limited = results.iter().find(|result| result["status"] == 429);
    assert_eq!(limited.unwrap()["retryAfter"], 1);
}

#[tokio::test]
async fn a_batch_that_the_rate_limit_refuses_entirely_gets_one_error() {
    let server = rate_limited(1).await;
    let body = json!([acquire("a"), 0]).to_string();
    for _ in 0..20 {
        let reply = server.post("/v1/batch", &body).await;
        if reply.status != 200 {
            assert_eq!((reply.status, reply.code.as_str()), (429, "rate_limited"));
            assert_eq!(reply.header("retry-after"), Some("1"));
            return assert_eq!(statuses(&batch(&server, &[release("a")]).await), [200]);
        }
    }
    panic!("no batch was refused as a whole");
}

#[tokio::test]
async fn the_rate_limit_counts_batches_whose_operations_are_never_read() {
    let fake = Fake::new(Answer::Grant);
    fake.expire_licences();
    let app = app(fake);
    app.reload(None, MetricsAccess::Off, NonZeroU32::new(1));
    for _ in 0..5_000 {
        let status = unwritten(&app, API_KEY, &[]).await.status();
        if status != 403 {
            return assert_eq!(status, 429);
        }
    }
    panic!("the batches of an inactive licence are not counted");
}

#[tokio::test]
async fn a_tenant_that_has_used_its_share_of_acquires_can_still_release() {
    let app = app(Fake::new(Answer::Grant));
    let mut responses = unread(&app, API_KEY, acquire("a")).await;
    let both = [acquire("a"), release("a")];
    assert_eq!(
        statuses(&results_of(&app, API_KEY, &both).await),
        [429, 200]
    );
    responses.pop();
    assert_eq!(
        statuses(&results_of(&app, API_KEY, &both).await),
        [200, 200]
    );
}

#[tokio::test]
async fn invalid_operations_take_no_room_in_the_pool() {
    let app = app(Fake::new(Answer::Grant));
    for op in ["acquire", "extend", "release", "keepAlive"] {
        let _responses = unread(&app, API_KEY, json!({ "op": op, "body": {} })).await;
        let results = results_of(&app, API_KEY, &[acquire("a"), release("a")]).await;
        assert_eq!(statuses(&results), [200, 200], "{op}");
    }
}

#[tokio::test]
async fn a_read_only_key_does_not_displace_releases() {
    let server = Server::start(Answer::Apply).await;
    let acme = server.acme_key(None).await;
    let body = json!({ "licenceKey": LICENCE_KEY, "permissions": ["read"] });
    let reader = server.post("/api-key", body.to_string()).await.json();
    (server.fake.state).send_modify(|state| state.answer = Answer::Grant);
    let app = app(server.fake.clone());
    let keep_alive = json!({ "op": "keepAlive", "body": { "session": format!("evs_{CLIENT}") } });
    let response = unwritten(&app, reader["apiKey"].as_str().unwrap(), &[keep_alive]).await;
    assert_eq!(response.status(), 403);
    let results = results_of(&app, &acme, &[release("a")]).await;
    assert_eq!(statuses(&results), [200]);
}

#[tokio::test]
async fn a_long_list_of_forced_releases_is_left_to_a_single_keep_alive() {
    let server = Server::start(Answer::Apply).await;
    let acme = server.acme_key(None).await;
    let post = async |path, body: Value| {
        let body = body.to_string();
        server.call("POST", path, &acme, Some(&body)).await
    };
    let session = post("/v1/sessions", json!({ "ttl": 5000 })).await.json();
    let named = json!({ "session": session["id"] });
    let operations = json!(vec![json!({ "op": "keepAlive", "body": named }); 256]);
    for (n, status) in [200, 200, 429].into_iter().enumerate() {
        let key = format!("{n}{}", "\"".repeat(511));
        let lock = json!({ "key": key, "session": session["id"] });
        let grant = post("/lock/acquire", lock).await.json();
        let (token, reason) = (&grant["fencingToken"], "%22".repeat(256));
        let key = key.replace('"', "%22");
        let path = format!("/admin/locks/acme?key={key}&fencingToken={token}&reason={reason}");
        assert_eq!(server.admin("DELETE", &path, None).await.status, 200);
        let reply = post("/v1/batch", operations.clone()).await;
        assert!(reply.body.len() < 1 << 20);
        assert_eq!(statuses(reply.json().as_array().unwrap()), [status; 256]);
    }
    let kept = post("/v1/sessions/keepalive", named).await.json();
    assert_eq!(kept["forceReleased"].as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn unread_errors_are_bounded_in_bytes() {
    let server = Server::start(Answer::Apply).await;
    let app = app(server.fake.clone());
    let invalid = vec![json!(0); 256];
    let bytes_max = 64 << 20;
    let mut unread = Vec::new();
    let mut bytes = 0;
    loop {
        let response = unwritten(&app, API_KEY, &invalid).await;
        if response.status() == 429 {
            break;
        }
        bytes += axum::body::HttpBody::size_hint(response.body()).lower();
        assert!(bytes <= bytes_max);
        unread.push(response);
    }
    assert!(bytes > bytes_max / 8, "{bytes}");
    drop(unread);
    assert_eq!(unwritten(&app, API_KEY, &invalid).await.status(), 200);
}
