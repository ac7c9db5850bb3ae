//! `/api-key`: the API keys of a team.

use std::num::NonZeroU32;

use evermind_api::{Limits, SecretKind};
use evermind_lock::outcome::{Limit, Refusal};
use serde_json::json;

use crate::support::fake::{Answer, Fake};
use crate::support::script::LICENCE_KEY;
use crate::support::server::{Reply, Server, refuse};

const RIGHT: &str = r#"{"licenceKey":"evl_right"}"#;
const DELETE: &str = r#"{"licenceKey":"evl_right","apiKey":"evk_any"}"#;

async fn create(server: &Server, body: &str) -> Reply {
    server.call("POST", "/api-key", "none", Some(body)).await
}

async fn delete(server: &Server, body: &str) -> Reply {
    server.call("DELETE", "/api-key", "none", Some(body)).await
}

#[tokio::test]
async fn a_new_key_is_shown_once() {
    let server = Server::start(Answer::Grant).await;
    let first = create(&server, RIGHT).await;
    assert_eq!(first.status, 200);
    assert_eq!(first.header("content-type"), Some("application/json"));
    assert_eq!(first.header("cache-control"), Some("no-store"));
    assert_eq!(first.header("evermind-log-index"), Some("7"));
    let body = first.json();
    assert_eq!(body["id"], "key_12");
    let key = body["apiKey"].as_str().unwrap();
    assert!(key.starts_with("evk_"));
    assert_eq!(SecretKind::ApiKey.fault(key), None);
    let second = create(&server, RIGHT).await.json();
    assert_ne!(second["apiKey"], body["apiKey"], "never the same");
    assert_eq!(server.fake.commands(), ["create key", "create key"]);
}

#[tokio::test]
async fn the_response_to_a_deletion_has_no_body() {
    let server = Server::start(Answer::Grant).await;
    let reply = delete(&server, DELETE).await;
    assert_eq!((reply.status, reply.body.as_str()), (204, ""));
    assert_eq!(server.fake.commands(), ["delete key"]);
}

#[tokio::test]
async fn an_unknown_licence_proposes_nothing() {
    let server = Server::start(Answer::Grant).await;
    for (key, words) in [
        ("evl_wrong", "unknown; it is incomplete"),
        ("wrong", "unknown"),
        (&*format!("evl_{}", "a".repeat(58)), "mistyped"),
    ] {
        let body = json!({ "licenceKey": key, "apiKey": "evk_any" }).to_string();
        let reply = delete(&server, &body).await;
        assert_eq!(reply.error(), (401, "licence_inactive"));
        assert_eq!(reply.header("www-authenticate"), Some("Bearer"));
        assert!(reply.message().contains(words), "{}", reply.message());
        assert!(!reply.body.contains(key), "a key is never repeated");
    }
    for deactivate in [Fake::expire_licences, Fake::revoke_licences] {
        deactivate(&server.fake);
        let reply = create(&server, RIGHT).await;
        assert_eq!(reply.error(), (403, "licence_inactive"));
    }
    assert!(server.fake.commands().is_empty());
}

#[tokio::test]
async fn refusals_of_the_table() {
    let server = Server::start(Answer::Grant).await;
    for (refusal, status, code) in [
        (Refusal::LicenceUnknown, 401, "licence_inactive"),
        (Refusal::LicenceInactive, 403, "licence_inactive"),
        (Refusal::ApiKeyNotFound, 404, "api_key_not_found"),
        (
            Refusal::LimitReached(Limit::ApiKeysPerLicence),
            429,
            "limit_reached",
        ),
    ] {
        server.fake.answer(refuse(refusal));
        for reply in [create(&server, RIGHT).await, delete(&server, DELETE).await] {
            assert_eq!(reply.error(), (status, code));
            assert_eq!(
                reply.header("content-type"),
                Some("application/problem+json")
            );
        }
    }
    let soft = r#"{"licenceKey":"evl_right","apiKey":"evk_any","softFail":true}"#;
    server.fake.answer(refuse(Refusal::ApiKeyNotFound));
    let reply = delete(&server, soft).await;
    assert_eq!(reply.error(), (200, "api_key_not_found"));
}

#[tokio::test]
async fn bad_bodies() {
    let server = Server::start(Answer::Grant).await;
    for (body, words) in [
        ("", "one JSON object"),
        (r#""evl_12345678""#, "one JSON object"),
        (r#"{"evl_12345678":1}"#, "nothing else"),
        (
            r#"{"softFail":"evl_12345678"}"#,
            "softFail must be true or false",
        ),
        ("[]", "one JSON object"),
        ("{}", "licenceKey is required"),
        (r#"{"licenceKey":12345678}"#, "licenceKey must be a string"),
        (r#"{"licenceKey":""}"#, "1 to 256"),
        (r#"{"licenceKey":"a b"}"#, "visible"),
        (r#"{"licenceKey":"evl_right","apiKey":"x"}"#, "nothing else"),
        (
            r#"{"licenceKey":"a","licenceKey":"b"}"#,
            "duplicate field licenceKey",
        ),
    ] {
        let reply = create(&server, body).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{body}");
        assert!(reply.message().contains(words), "{}", reply.message());
        assert!(!reply.message().contains("12345678"), "{}", reply.message());
    }
    let reply = delete(&server, RIGHT).await;
    assert!(reply.message().contains("apiKey is required"));
    let reply = server.call("PUT", "/api-key", "none", None).await;
    assert_eq!(reply.status, 405);
    assert!(server.fake.commands().is_empty());
}

#[tokio::test]
async fn the_key_routes_are_limited_by_licence_and_unknown_keys_by_address() {
    let limits = Limits {
        address_requests_per_second: NonZeroU32::new(2).unwrap(),
        ..Limits::default()
    };
    let server = Server::with(Answer::Grant, limits).await;
    let wrong = r#"{"licenceKey":"evl_wrong"}"#;
    for (body, policy) in [(wrong, "address"), (RIGHT, "licence-keys")] {
        let first = create(&server, body).await;
        assert_ne!(first.status, 429, "others at this address used the limit");
        let mut refused = None;
        for _ in 0..20 {
            let reply = create(&server, body).await;
            if reply.status != first.status {
                refused = Some(reply);
                break;
            }
        }
        let refused = refused.expect("20 requests take less than 10 s");
        assert_eq!(refused.error(), (429, "rate_limited"));
        assert_eq!(refused.header("retry-after"), Some("1"));
        assert_eq!(
            refused.header("ratelimit-policy"),
            Some(&*format!("\"{policy}\";q=2;w=1"))
        );
        assert_eq!(
            refused.header("ratelimit"),
            Some(&*format!("\"{policy}\";r=0;t=1"))
        );
    }
    // The lock routes have no per-address limit.
    assert_eq!(
        server.post("/lock/acquire", r#"{"key":"k"}"#).await.status,
        200
    );
}

#[tokio::test]
async fn each_licence_has_the_configured_rate() {
    let server = Server::start(Answer::Grant).await.with_rate_limit(2);
    let mut statuses = Vec::new();
    for _ in 0..20 {
        statuses.push(server.post("/lock/acquire", r#"{"key":"k"}"#).await.status);
    }
    assert!(
        statuses.contains(&200) && statuses.contains(&429),
        "{statuses:?}"
    );
    // A 429 is not softened.
    let soft = r#"{"key":"k","softFail":true}"#;
    let mut reply = server.post("/lock/acquire", soft).await;
    while reply.status == 200 {
        reply = server.post("/lock/acquire", soft).await;
    }
    assert_eq!(reply.error(), (429, "rate_limited"));
    assert_eq!(
        reply.header("ratelimit-policy"),
        Some("\"licence\";q=2;w=1")
    );
    // A client that holds a lock can still extend and release it.
    for _ in 0..50 {
        let body = r#"{"key":"k","uuid":"u","extendBy":1}"#;
        assert_eq!(server.post("/lock/extend", body).await.status, 200);
        let body = r#"{"key":"k","uuid":"u"}"#;
        assert_eq!(server.post("/lock/release", body).await.status, 200);
    }
    let mut reply = server.post("/lock/release", "{}").await;
    while reply.status == 400 {
        reply = server.post("/lock/release", "{}").await;
    }
    assert_eq!(
        reply.header("ratelimit-policy"),
        Some("\"licence-holding\";q=100;w=1"),
        "extend and release have a limit too"
    );
    let wrong = server.call("GET", "/v1/cluster", "evk_wrong", None).await;
    assert_eq!(wrong.status, 401);
}

#[tokio::test]
async fn an_inactive_licence_is_reported_after_the_body_and_can_be_softened() {
    let server = Server::start(Answer::Grant).await;
    server.fake.revoke_licences();
    let reply = server.post("/lock/acquire", r#"{"key":"k"}"#).await;
    assert_eq!(reply.error(), (403, "licence_inactive"));
    assert_eq!(reply.json()["acquired"], false);
    assert_eq!(reply.json()["config"]["key"], "k");
    let reply = server
        .post("/lock/release", r#"{"key":"k","uuid":"u","softFail":true}"#)
        .await;
    assert_eq!(reply.error(), (200, "licence_inactive"));
    assert_eq!(server.get("/v1/locks/k").await.status, 403);
    assert_eq!(server.fake.ends().begun, 0, "nothing was proposed");
    // A licence key is not an API key.
    let licence = server.call("GET", "/v1/cluster", LICENCE_KEY, None).await;
    assert_eq!(licence.error(), (401, "unauthorized"));
}

#[tokio::test]
async fn an_empty_key_is_reported_as_missing() {
    let server = Server::start(Answer::Grant).await;
    let reply = server.call("GET", "/v1/locks", "", None).await;
    assert_eq!(reply.error(), (401, "unauthorized"));
    assert!(
        reply.message().starts_with("the API key is missing"),
        "{reply:?}"
    );
}

#[tokio::test]
async fn an_operator_creates_a_key_of_the_built_in_licence() {
    let server = Server::start(Answer::Apply).await;
    let (path, body) = ("/admin/licences/lic_1/keys", Some(r#"{"prefix":"k"}"#));
    let created = server.admin("POST", path, body).await.json();
    let key = created["apiKey"].as_str().unwrap();
    assert_eq!(
        server.call("GET", "/v1/locks/k", key, None).await.status,
        200
    );
    assert_eq!(
        server.call("GET", "/v1/locks/x", key, None).await.status,
        403
    );
    assert_eq!(server.call("POST", path, key, body).await.status, 401);
    let details = server.fake.audited().remove(0).entry.details.to_string();
    assert!(
        details.ends_with(r#"prefix="k" licence=lic_1"#),
        "{details}"
    );
    let unknown = server
        .admin("POST", "/admin/licences/lic_99/keys", body)
        .await;
    assert_eq!(unknown.error(), (404, "licence_not_found"));
}

#[tokio::test]
async fn an_overlap_is_refused_during_an_outage_of_the_issuer_too() {
    let server = Server::start(Answer::Apply).await;
    let create = async |subject: &str, mut body: serde_json::Value| {
        let issuer = "https://127.0.0.1:1";
        body["trustRule"] = json!({ "issuer": issuer, "audience": "a", "subject": subject });
        let (path, body) = ("/admin/licences/lic_1/trust-rules", body.to_string());
        server.admin("POST", path, Some(&body)).await.json()
    };
    let narrow = create("repo:acme/app", json!({})).await;
    let wide = create("repo:acme/*", json!({ "permissions": ["force"] })).await;
    let warning = narrow["warning"].as_str().unwrap();
    assert!(warning.contains("could not be fetched"), "{warning}");
    assert_eq!(wide["code"], "cluster_conflict", "{wide}");
    assert!(
        wide.to_string().contains(narrow["id"].as_str().unwrap()),
        "{wide}"
    );
}

#[tokio::test]
async fn an_expired_key_does_not_use_the_rate_of_its_licence() {
    let server = Server::start(Answer::Apply).await.with_rate_limit(1);
    let key = server.key_with(json!({"expires": "2033-05-19"})).await;
    (server.fake.state).send_modify(|state| state.wall_ms += 3 * 86_400_000);
    for _ in 0..20 {
        let reply = server.lock("acquire", &key, json!({"key": "k"})).await;
        assert_eq!(reply.error(), (401, "unauthorized"));
    }
}

#[tokio::test]
async fn a_read_only_key_uses_neither_the_rate_of_its_licence_nor_the_log() {
    let server = Server::start(Answer::Apply).await.with_rate_limit(1);
    let reader = server.key_with(json!({"permissions": ["read"]})).await;
    let holder = server.key_with(json!({})).await;
    let commands = server.fake.commands();
    let lock = json!({"key": "k", "uuid": "u"});
    for operation in ["release", "acquire"].repeat(10) {
        let reply = server.lock(operation, &reader, lock.clone()).await;
        assert!(matches!(reply.status, 403 | 429), "{}", reply.status);
    }
    assert_eq!(server.fake.commands(), commands);
    assert_eq!(server.lock("acquire", &holder, lock).await.status, 200);
}
