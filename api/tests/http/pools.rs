//! Acquires with `anyOf`.

use serde_json::json;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::Server;

#[tokio::test]
async fn a_grant_names_its_member_and_a_refusal_a_holder() {
    let server = Server::start(Answer::Apply).await;
    let pool = json!({"anyOf": ["z", "k"], "wait": 0, "lease": 86_400_000, "lockDelay": 5});
    let grant = server.lock("acquire", API_KEY, pool.clone()).await.json();
    assert_eq!(grant["config"]["key"], "z");
    assert_eq!(grant["config"]["anyOf"], json!(["k", "z"]));
    assert!(grant["config"]["keys"].is_null());
    assert_eq!(grant["lockAcquisitionAttempts"], 1);

    let refused = server.lock("acquire", API_KEY, pool).await;
    assert_eq!(refused.error(), (423, "lock_held"));
    assert!(refused.message().starts_with("the pool has no free member"));
    assert_eq!(refused.json()["holder"]["key"], "k");

    let release = json!({"key": "k", "uuid": grant["config"]["uuid"]});
    assert_eq!(server.lock("release", API_KEY, release).await.status, 200);
    assert_eq!(server.get("/v1/locks/z").await.status, 404);
}

#[tokio::test]
async fn an_invalid_pool_is_named() {
    let server = Server::start(Answer::Apply).await;
    let many: Vec<_> = (0..65).map(|number| number.to_string()).collect();
    for mut body in [
        json!({"anyOf": ["a", "b", "a"]}),
        json!({"anyOf": ["a"]}),
        json!({"anyOf": ["a", ""]}),
        json!({"anyOf": "a"}),
        json!({"anyOf": many}),
        json!({"anyOf": ["a", "b"], "key": "a"}),
        json!({"anyOf": ["a", "b"], "keys": ["a", "b"]}),
        json!({"anyOf": ["a", "b"], "limit": 2}),
        json!({"anyOf": ["a", "b"], "permits": 1}),
        json!({"anyOf": ["a", "b"], "mode": "shared"}),
    ] {
        let reply = server.lock("acquire", API_KEY, body.clone()).await;
        assert!(
            reply.status == 400 && reply.message().contains("anyOf"),
            "{body}: {reply:?}"
        );
        body["softFail"] = json!(true);
        assert_eq!(
            server.lock("acquire", API_KEY, body).await.error(),
            (200, "invalid_request")
        );
    }
}

#[tokio::test]
async fn a_scoped_key_neither_takes_nor_sees_other_members() {
    let server = Server::start(Answer::Apply).await;
    let (whole, scoped) = (
        server.acme_key(None).await,
        server.acme_key(Some("a/")).await,
    );
    let pool = json!({"anyOf": ["a/1", "secret"], "wait": 600_000});
    assert_eq!(
        server.lock("acquire", &scoped, pool.clone()).await.error(),
        (403, "forbidden")
    );

    let batch = json!(vec![json!({"op": "acquire", "body": pool}); 3]).to_string();
    let results = server
        .call("POST", "/v1/batch", &whole, Some(&batch))
        .await
        .json();
    assert_eq!([0, 1, 2].map(|at| &results[at]["status"]), [200, 200, 202]);
    for (path, pointer) in [
        ("/v1/locks?key=a/1", "/anyOf"),
        ("/v1/locks?prefix=a/", "/locks/0/anyOf"),
        ("/v1/waiters?key=a/1", "/waiters/0/anyOf"),
    ] {
        let reply = server.call("GET", path, &scoped, None).await;
        assert_eq!(
            reply.json().pointer(pointer),
            Some(&json!(["a/1"])),
            "{path}"
        );
        assert!(
            !reply.body.contains("secret") && !reply.body.contains("keys"),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn a_retry_gets_the_same_member_and_is_no_multi_key_request() {
    let server = Server::start(Answer::Apply).await;
    let batch = ["anyOf", "anyOf", "keys"]
        .map(|field| json!({"op": "acquire", "body": {field: ["k", "z"]}, "idempotencyKey": "i"}));
    let results = server
        .post("/v1/batch", json!(batch).to_string())
        .await
        .json();
    assert_eq!(
        [0, 1].map(|at| &results[at]["body"]["config"]["key"]),
        ["z", "z"]
    );
    assert_eq!(results[2]["status"], 422);
}
