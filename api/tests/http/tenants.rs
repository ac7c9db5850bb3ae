//! The `Evermind-Tenant` header.

use serde_json::{Value, json};

use crate::documented;
use crate::support::fake::Answer;
use crate::support::script::{API_KEY, LICENCE_KEY};
use crate::support::server::{ADMIN_TOKEN, Reply, Server};

async fn send(server: &Server, head: &str, bearer: &str, tenant: &str, body: &Value) -> Reply {
    let body = body.to_string();
    let request = format!(
        "{head} HTTP/1.1\r\nhost: t\r\nconnection: close\r\nauthorization: Bearer {bearer}\r\nevermind-tenant: {tenant}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let reply = Reply::parse(&server.raw(request).await);
    let (method, path) = head.split_once(' ').unwrap();
    documented::check(method, path, &reply);
    reply
}

#[tokio::test]
async fn every_route_of_an_api_key_refuses_another_tenant() {
    let server = Server::start(Answer::Grant).await;
    let document = server.get("/openapi.json").await.json();
    let paths = document["paths"].as_object().unwrap().iter();
    let mut checked = 0;
    for (path, methods) in
        paths.filter(|(path, _)| path.starts_with("/v1/") || path.starts_with("/lock/"))
    {
        for method in methods.as_object().unwrap().keys() {
            let head = format!("{} {}", method.to_uppercase(), path.replace(['{', '}'], ""));
            let reply = send(&server, &head, API_KEY, "acme", &json!({ "key": "k" })).await;
            assert_eq!(reply.error(), (403, "wrong_tenant"), "{head}");
            checked += 1;
        }
    }
    assert!(checked > 25, "{checked}");
    assert!(server.fake.state.borrow().proposed.is_empty());
}

#[tokio::test]
async fn the_own_tenant_and_an_admin_token_are_accepted() {
    let server = Server::start(Answer::Grant).await;
    let body = json!({ "key": "k" });
    let acquire = async |tenant| send(&server, "POST /lock/acquire", API_KEY, tenant, &body).await;
    assert_eq!(acquire("tests").await.status, 200);
    assert_eq!(acquire("a b").await.error(), (400, "invalid_request"));
    let twice = acquire("tests\r\nevermind-tenant: acme").await;
    assert_eq!(twice.error(), (403, "wrong_tenant"));
    let operator = send(&server, "GET /admin/licences", ADMIN_TOKEN, "acme", &body).await;
    assert_eq!(operator.status, 200);
}

#[tokio::test]
async fn a_licence_key_of_another_tenant_is_refused() {
    let server = Server::start(Answer::Apply).await;
    let create = json!({ "licenceKey": LICENCE_KEY });
    let delete = json!({ "licenceKey": LICENCE_KEY, "apiKey": "key_3" });
    let routes = [
        ("POST /api-key", &create, 200),
        ("GET /api-key", &create, 200),
        ("DELETE /api-key", &delete, 204),
    ];
    for (head, body, status) in routes {
        let reply = send(&server, head, LICENCE_KEY, "tests", body).await;
        assert_eq!(reply.error(), (403, "wrong_tenant"), "{head}");
        let detail = reply.json()["detail"].as_str().unwrap().to_owned();
        assert!(
            detail.contains("licence key belongs to the tenant \"acme\""),
            "{detail}"
        );
        let reply = send(&server, head, LICENCE_KEY, "acme", body).await;
        assert_eq!(reply.status, status, "{head}: {}", reply.body);
    }
}
