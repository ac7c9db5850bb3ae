//! The admission of a waiter.

use serde_json::{Value, json};

use super::add;
use crate::support::fake::Answer;
use crate::support::fixtures::TESTS;
use crate::support::script::API_KEY;
use crate::support::server::Server;

fn passing(ids: &Value) -> String {
    json!({"freezes": ids}).to_string()
}

#[tokio::test]
async fn an_admission_names_every_freeze_and_is_audited_with_its_waiter() {
    let server = Server::start(Answer::Apply).await;
    for id in ["a", "b"] {
        add(&server, API_KEY, json!({"id": id, "key": "web"})).await;
    }
    let ticket = server.fake.queue(TESTS, "tests", &["web"]);
    let path = format!("/admin/waiters/tests/{ticket}/admit?key=web");
    for (ids, error, in_the_way) in [
        (json!([]), (400, "invalid_request"), None),
        (json!(["a/"]), (400, "invalid_request"), None),
        (json!(vec!["a"; 129]), (400, "invalid_request"), None),
        (json!(["a", "b", "c"]), (404, "freeze_not_found"), None),
        (json!(["a"]), (409, "not_admissible"), Some("b")),
    ] {
        let refused = server.admin("POST", &path, Some(&passing(&ids))).await;
        assert_eq!(refused.error(), error, "{ids}");
        assert_eq!(refused.json()["freeze"]["id"].as_str(), in_the_way);
    }
    add(&server, API_KEY, json!({"id": "0", "key": "decoy"})).await;
    let body = passing(&json!(["0", "0", "a", "b"]));
    let admitted = server.admin("POST", &path, Some(&body)).await.json();
    let token = &server.get("/v1/locks/web").await.json()["fencingToken"];
    assert_eq!(
        admitted,
        json!({"admitted": true, "fencingToken": token, "owner": "bob"})
    );
    let audited = server.fake.audited().pop().unwrap().entry.details;
    let expected = format!(r#"tenant=tests lock="web" ticket={ticket} freezes=a,b,0 waiter="bob""#);
    assert_eq!(audited.as_str(), expected);
    assert_eq!(
        server.admin("POST", &path, Some(&body)).await.json(),
        admitted
    );
}

#[tokio::test]
async fn an_admission_needs_both_permissions_and_the_prefix() {
    let server = Server::start(Answer::Apply).await;
    let body = passing(&json!(["a"]));
    for (terms, error) in [
        (json!({"permissions": ["freeze"]}), (403, "forbidden")),
        (json!({"permissions": ["force"]}), (403, "forbidden")),
        (
            json!({"permissions": ["force", "freeze"], "prefix": "x"}),
            (403, "forbidden"),
        ),
        (
            json!({"permissions": ["force", "freeze"]}),
            (404, "waiter_not_found"),
        ),
    ] {
        let key = server.key_with(terms.clone()).await;
        let reply = server
            .call("POST", "/v1/waiters/1/admit?key=web", &key, Some(&body))
            .await;
        assert_eq!(reply.error(), error, "{terms}");
    }
}
