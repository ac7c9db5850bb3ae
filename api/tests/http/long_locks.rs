//! Leases above 24 h.

use serde_json::json;

use crate::support::fake::Answer;
use crate::support::fixtures::ACME;
use crate::support::script::{API_KEY, LICENCE_KEY};
use crate::support::server::Server;

const DAY_MS: u64 = 86_400_000;

async fn long_lease_key(server: &Server) -> String {
    let terms = json!({"permissions": ["acquire", "read", "long_lease"]});
    server.key_with(terms).await
}

#[tokio::test]
async fn a_lease_without_expiry_is_shown_as_366_days() {
    let server = Server::start(Answer::Apply).await;
    let key = long_lease_key(&server).await;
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
        ("extend", json!({"key": "a", "uuid": "u", "noExpiry": true})),
    ] {
        let reply = server.lock(operation, &key, body).await;
        assert!(
            reply.status == 403 && reply.message().contains("`long_lease`"),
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
        ("extend", json!({"atLeast": 1, "extendBy": 1})),
        ("extend", json!({"atLeast": 1, "lease": 1})),
        ("extend", json!({"atLeast": 1, "noExpiry": true})),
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
async fn a_long_lock_explains_itself_and_only_force_ends_it() {
    let server = Server::start(Answer::Apply).await;
    let key = long_lease_key(&server).await;
    let long =
        json!({"key": "a", "noExpiry": true, "owner": "ann", "metadata": {"reason": "repair"}});
    let token = server.lock("acquire", &key, long).await.json()["fencingToken"].clone();
    let refused = server
        .lock("acquire", &key, json!({"key": "a", "wait": 0}))
        .await;
    assert!(
        refused.message().contains("held by ann (repair)"),
        "{refused:?}"
    );
    let path = format!("/v1/locks?key=a&fencingToken={token}");
    let operator = server.acme_key(None).await;
    for (bearer, query, status) in [
        (&key, "&immediate=true", 403),
        (&operator, "", 400),
        (&operator, "&immediate=true", 200),
    ] {
        let path = format!("{path}{query}");
        let reply = server.call("DELETE", &path, bearer, None).await;
        assert_eq!(reply.status, status);
    }
}

#[tokio::test]
async fn deleting_a_key_lists_its_own_long_locks() {
    let server = Server::start(Answer::Apply).await;
    for (name, count) in [("many", 101), ("one", 1), ("none", 0)] {
        let key = long_lease_key(&server).await;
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
async fn deleting_a_key_does_not_page_through_the_other_locks() {
    let server = Server::start(Answer::Apply).await;
    let (deleted, other) = (long_lease_key(&server).await, long_lease_key(&server).await);
    (0..3_000).for_each(|number| server.fake.claim(ACME, &format!("short/{number}"), "u"));
    let long = |key: String| json!({"key": key, "noExpiry": true});
    for number in 0..250 {
        let body = long(format!("other/{number}"));
        assert_eq!(server.lock("acquire", &other, body).await.status, 200);
    }
    server.lock("acquire", &deleted, long("z".into())).await;
    let path = "/admin/licences/lic_4/keys/key_3";
    let reply = server.admin("DELETE", path, None).await.json();
    assert_eq!(reply["longLocks"][0]["key"], "z");
    assert_eq!(reply["complete"], true);
    assert_eq!(server.fake.state.borrow().listings.len(), 2);
}

#[tokio::test]
async fn the_first_api_key_may_use_long_leases_but_an_issued_one_may_not() {
    let server = Server::start(Answer::Apply).await;
    let long = json!({"key": "a", "noExpiry": true});
    let granted = server.lock("acquire", API_KEY, long.clone()).await;
    assert_eq!(granted.status, 200);
    let issued = server
        .admin("POST", "/admin/licences/lic_1/keys", Some("{}"))
        .await
        .json();
    let issued = issued["apiKey"].as_str().unwrap();
    let refused = server.lock("acquire", issued, long).await;
    assert_eq!(refused.status, 403);
    let licence = server
        .admin("GET", "/admin/licences/lic_1", None)
        .await
        .json();
    assert_eq!(
        licence["keys"][0]["permissions"],
        json!(["acquire", "read", "long_lease", "freeze"])
    );
    assert_eq!(
        licence["keys"][1]["permissions"],
        json!(["acquire", "read"])
    );
}
