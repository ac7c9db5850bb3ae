//! Cross-origin requests from browsers.

use evermind_api::Limits;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, BODY, Reply, Server};

const APP: &str = "https://app.example";
const FROM_APP: &str = "origin: https://app.example\r\n";

async fn open_to(origins: &[&str]) -> Server {
    Server::open_to(origins, Answer::Grant, Limits::default()).await
}

/// Sends a request with additional header lines.
async fn ask(server: &Server, method: &str, path: &str, lines: &str, body: &str) -> Reply {
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: t\r\nconnection: close\r\n{lines}content-length: {length}\r\n\r\n{body}"
    );
    Reply::parse(&server.raw(request).await)
}

async fn preflight(server: &Server, path: &str, origin: &str) -> Reply {
    let lines = format!(
        "origin: {origin}\r\naccess-control-request-method: POST\r\n\
         access-control-request-headers: authorization,content-type\r\n"
    );
    ask(server, "OPTIONS", path, &lines, "").await
}

async fn acquire(server: &Server, origin: &str) -> Reply {
    let lines =
        format!("authorization: Bearer {API_KEY}\r\ncontent-type: application/json\r\n{origin}");
    ask(server, "POST", "/lock/acquire", &lines, BODY).await
}

/// Returns the headers that CORS adds.
fn cors_headers(reply: &Reply) -> Vec<(&str, &str)> {
    let ours = |name: &str| name.starts_with("access-control-") || name == "vary";
    let headers = reply.headers.iter().filter(|(name, _)| ours(name));
    headers
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect()
}

#[tokio::test]
async fn cors_is_off_by_default() {
    let server = Server::start(Answer::Grant).await;
    let reply = preflight(&server, "/lock/acquire", APP).await;
    assert_eq!((reply.status, reply.header("allow")), (405, Some("POST")));
    assert_eq!(cors_headers(&reply), []);
    let reply = acquire(&server, FROM_APP).await;
    assert_eq!((reply.status, cors_headers(&reply)), (200, vec![]));
}

#[tokio::test]
async fn a_preflight_returns_the_methods_of_the_path() {
    let server = open_to(&["https://other.example", APP]).await;
    for (path, methods) in [
        ("/lock/acquire", "POST"),
        ("/v1/locks", "GET,HEAD,PATCH,DELETE"),
        ("/api-key", "GET,HEAD,POST,DELETE"),
        ("/openapi.json", "GET,HEAD"),
    ] {
        let reply = preflight(&server, path, APP).await;
        assert_eq!((reply.status, reply.body.as_str()), (204, ""), "{path}");
        for (name, value) in [
            ("access-control-allow-origin", APP),
            ("access-control-allow-methods", methods),
            (
                "access-control-allow-headers",
                "authorization, content-type, evermind-client, evermind-cluster, evermind-operation, \
                evermind-prefer-region, evermind-tenant, fly-prefer-region, idempotency-key, prefer, traceparent, x-request-id",
            ),
            ("access-control-max-age", "7200"),
            ("vary", "origin"),
        ] {
            assert_eq!(reply.header(name), Some(value), "{path}");
        }
        assert_eq!(reply.header("access-control-allow-credentials"), None);
        assert_eq!(
            reply.header("content-length"),
            None,
            "RFC 9110, section 8.6"
        );
    }
    assert_eq!(preflight(&server, "/nowhere", APP).await.status, 404);
    // An OPTIONS request that is not a preflight.
    let plain = ask(&server, "OPTIONS", "/lock/acquire", FROM_APP, "").await;
    assert_eq!(plain.status, 405);
    assert!(server.fake.acquires().is_empty());
}

#[tokio::test]
async fn an_allowed_origin_can_read_the_response() {
    let server = open_to(&[APP]).await;
    let shown = [
        (
            "access-control-expose-headers",
            "evermind-advice, evermind-ancestors, evermind-cluster, evermind-log-index, evermind-prefer, evermind-region, preference-applied, retry-after, x-request-id, ratelimit, ratelimit-policy",
        ),
        ("access-control-allow-origin", APP),
        ("vary", "origin"),
    ];
    let reply = acquire(&server, FROM_APP).await;
    assert_eq!((reply.status, cors_headers(&reply)), (200, shown.to_vec()));
    // Failures too.
    let reply = ask(&server, "POST", "/lock/acquire", FROM_APP, "").await;
    assert_eq!((reply.status, cors_headers(&reply)), (401, shown.to_vec()));
}

#[tokio::test]
async fn other_origins_get_no_headers() {
    let server = open_to(&[APP]).await;
    for origin in [
        "https://evil.example",
        "http://app.example",
        "https://app.example:444",
        "https://app.example/",
        "https://app.example.evil.example",
        "null",
        "*",
    ] {
        let reply = preflight(&server, "/lock/acquire", origin).await;
        assert_eq!(
            (reply.status, cors_headers(&reply)),
            (405, vec![("vary", "origin")]),
            "{origin}"
        );
        let reply = acquire(&server, &format!("origin: {origin}\r\n")).await;
        assert_eq!(cors_headers(&reply), [("vary", "origin")], "{origin}");
    }
    // Without an origin, and with two.
    for lines in [String::new(), format!("origin: {APP}\r\norigin: {APP}\r\n")] {
        let reply = acquire(&server, &lines).await;
        assert_eq!(
            (reply.status, cors_headers(&reply)),
            (200, vec![("vary", "origin")]),
            "{lines}"
        );
    }
}

#[tokio::test]
async fn a_star_allows_every_origin() {
    let server = open_to(&["*"]).await;
    for origin in [APP, "null"] {
        let reply = preflight(&server, "/lock/extend", origin).await;
        assert_eq!(reply.status, 204);
        assert_eq!(reply.header("access-control-allow-origin"), Some("*"));
        assert_eq!(reply.header("vary"), None);
        let reply = acquire(&server, &format!("origin: {origin}\r\n")).await;
        assert_eq!(reply.header("access-control-allow-origin"), Some("*"));
    }
}

#[tokio::test]
async fn the_admin_routes_allow_no_origin() {
    let server = open_to(&["*"]).await;
    for path in [
        "/admin/licences",
        "/admin/licences/lic_1",
        "/admin/licences/lic_1/usage",
    ] {
        let reply = preflight(&server, path, APP).await;
        assert_eq!(
            (reply.status, cors_headers(&reply)),
            (405, vec![]),
            "{path}"
        );
        let lines = format!("authorization: Bearer {ADMIN_TOKEN}\r\norigin: {APP}\r\n");
        let reply = ask(&server, "GET", path, &lines, "").await;
        assert_eq!(
            (reply.status, cors_headers(&reply)),
            (200, vec![]),
            "{path}"
        );
    }
}
