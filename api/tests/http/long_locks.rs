//! Leases above 24 h, and holds.

use serde_json::json;

use crate::support::fake::Answer;
use crate::support::script::{API_KEY, LICENCE_KEY};
use crate::support::server::{ADMIN_TOKEN, Server};

const DAY_MS: u64 = 86_400_000;

#[tokio::test]
async fn a_lease_without_expiry_is_shown_as_366_days() {
    let server = Server::start(Answer::Apply).await;
    let key = server.holding_key().await;
    let acquire = json!({"key": "a", "uuid": "u", "noExpiry": true});
    let grant = server.lock("acquire", &key, acquire).await.json();
    server.fake.advance(400 * DAY_MS);
    let extend = json!({"key": "a", "uuid": "u", "extendBy": 5});
    let extended = server.lock("extend", &key, extend).await.json();
    let read = server.call("GET", "/v1/locks/a", &key, None).await.json();
    let refused = server
        .lock("acquire", &key, json!({"key": "a", "wait": 0}))
        .await
        .json();
    for shown in [&grant, &extended, &read, &refused["holder"]] {
        assert_eq!(shown["expiresIn"], 366 * DAY_MS, "{shown}");
        assert_eq!(shown["noExpiry"], true, "{shown}");
    }
    let set = json!({"key": "a", "uuid": "u", "lease": 5});
    let shortened = server.lock("extend", &key, set).await.json();
    assert!(
        shortened["expiresIn"] == 5 && shortened["noExpiry"].is_null(),
        "{shortened}"
    );
}

#[tokio::test]
async fn a_long_lease_needs_the_permission() {
    let server = Server::start(Answer::Apply).await;
    let key = server.acme_key(None).await;
    server
        .lock("acquire", &key, json!({"key": "a", "uuid": "u"}))
        .await;
    for (operation, body) in [
        ("acquire", json!({"key": "b", "lease": DAY_MS + 1})),
        ("acquire", json!({"key": "b", "hold": true})),
        ("extend", json!({"key": "a", "uuid": "u", "noExpiry": true})),
    ] {
        let reply = server.lock(operation, &key, body).await;
        assert!(
            reply.status == 403 && reply.message().contains("`hold`"),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn conflicting_fields_are_both_named() {
    let server = Server::start(Answer::Apply).await;
    let session = format!("evs_{:032}", 0);
    for (operation, fields) in [
        ("acquire", json!({"noExpiry": true, "lease": 1})),
        ("acquire", json!({"noExpiry": true, "maxHold": 1})),
        ("acquire", json!({"noExpiry": true, "session": session})),
        ("acquire", json!({"noExpiry": true, "limit": 2})),
        ("acquire", json!({"lease": DAY_MS + 1, "mode": "shared"})),
        ("acquire", json!({"hold": true, "session": session})),
        ("acquire", json!({"hold": true, "mode": "shared"})),
        ("extend", json!({"extendBy": 1, "lease": 1})),
        ("extend", json!({"extendBy": 1, "noExpiry": true})),
    ] {
        let mut body = fields.clone();
        body["key"] = json!("a");
        body["uuid"] = json!("u");
        let reply = server.lock(operation, API_KEY, body).await;
        let mut names = fields.as_object().unwrap().keys();
        assert!(
            reply.status == 400 && names.all(|name| reply.message().contains(name)),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn setting_a_lease_is_no_retry_of_adding_to_it() {
    let server = Server::start(Answer::Apply).await;
    for (field, status) in [("extendBy", 200), ("lease", 422)] {
        let body = json!({"key": "k", "uuid": "ann", field: 9});
        let batch = json!([{"op": "extend", "body": body, "idempotencyKey": "i"}]);
        assert_eq!(
            server.post("/v1/batch", batch.to_string()).await.json()[0]["status"],
            status
        );
    }
}

#[tokio::test]
async fn a_hold_explains_itself_and_a_colleague_ends_it() {
    let server = Server::start(Answer::Apply).await;
    let body = Some(r#"{"key":"deploy","reason":"freeze","owner":"ann"}"#);
    let plain = server.acme_key(None).await;
    assert_eq!(
        server.call("POST", "/v1/holds", &plain, body).await.status,
        403
    );
    let refused = server.admin("POST", "/admin/holds/acme", body).await;
    assert!(
        refused.status == 403 && refused.message().contains("keys create"),
        "{refused:?}"
    );

    let (key, colleague) = (server.holding_key().await, server.holding_key().await);
    let end = async |token: &serde_json::Value| {
        let path = format!("/v1/locks?key=deploy&fencingToken={token}");
        server.call("DELETE", &path, &colleague, None).await.status
    };
    let deploy = json!({"key": "deploy", "wait": 0});
    for (path, bearer) in [("/admin/holds/acme", ADMIN_TOKEN), ("/v1/holds", &key)] {
        let held = server.call("POST", path, bearer, body).await.json();
        assert_eq!(held["noExpiry"], true, "{held}");
        assert_eq!(
            server.fake.audited().pop().unwrap().entry.action.as_str(),
            "hold"
        );
        for refused in [
            server.call("POST", path, bearer, body).await,
            server.lock("acquire", &plain, deploy.clone()).await,
        ] {
            assert!(
                refused.message().ends_with("(held by ann: freeze)"),
                "{refused:?}"
            );
        }
        assert_eq!(end(&held["fencingToken"]).await, 200);
    }
    assert_eq!(server.fake.ends().abandoned, 0);
    let ordinary = server.lock("acquire", &plain, deploy).await.json();
    assert_eq!(end(&ordinary["fencingToken"]).await, 403);
}

#[tokio::test]
async fn deleting_a_key_lists_its_own_long_locks() {
    let server = Server::start(Answer::Apply).await;
    for (name, count) in [("many", 101), ("one", 1), ("none", 0)] {
        let key = server.holding_key().await;
        server
            .lock("acquire", &key, json!({"key": name, "lease": DAY_MS}))
            .await;
        for number in 0..count {
            let long = json!({"key": format!("{name}/{number}"), "lease": 2 * DAY_MS});
            server.lock("acquire", &key, long).await;
        }
        let body = json!({"licenceKey": LICENCE_KEY, "apiKey": key}).to_string();
        let reply = match name {
            "many" => {
                server
                    .admin("DELETE", "/admin/licences/lic_4/keys/key_3", None)
                    .await
            }
            _ => server.call("DELETE", "/api-key", "", Some(&body)).await,
        };
        if count == 0 {
            assert_eq!(reply.status, 204);
        } else {
            assert_eq!(
                reply.json()["longLocks"].as_array().unwrap().len(),
                count.min(100)
            );
            assert_eq!(reply.json()["complete"], count <= 100);
        }
    }
}

#[tokio::test]
async fn the_first_api_key_may_hold_but_an_issued_one_may_not() {
    let server = Server::start(Answer::Apply).await;
    let body = Some(r#"{"key":"a","reason":"r","lease":5}"#);
    let held = server
        .admin("POST", "/admin/holds/tests", body)
        .await
        .json();
    let path = format!("/v1/locks?key=a&fencingToken={}", held["fencingToken"]);
    assert_eq!(
        server.call("DELETE", &path, API_KEY, None).await.status,
        200
    );
    let issued = server
        .admin("POST", "/admin/licences/lic_1/keys", Some("{}"))
        .await
        .json();
    let issued = issued["apiKey"].as_str().unwrap();
    let refused = server
        .lock("acquire", issued, json!({"key": "a", "hold": true}))
        .await;
    assert_eq!(refused.status, 403);
    let licence = server
        .admin("GET", "/admin/licences/lic_1", None)
        .await
        .json();
    assert_eq!(
        licence["keys"][0]["permissions"],
        json!(["acquire", "read", "hold"])
    );
    assert_eq!(
        licence["keys"][1]["permissions"],
        json!(["acquire", "read"])
    );
}
