//! The `OpenAPI` document and the API reference page.

use crate::documented::DOCUMENT;
use crate::support::fake::Answer;
use crate::support::server::Server;

#[tokio::test]
async fn the_document_needs_no_key() {
    let server = Server::start(Answer::Grant).await;
    let reply = server.anonymous("GET", "/openapi.json").await;
    assert_eq!(reply.status, 200);
    assert_eq!(reply.header("content-type"), Some("application/json"));
    assert_eq!(reply.body, DOCUMENT);
    assert_eq!(reply.json()["openapi"], "3.1.0");
}

#[tokio::test]
async fn the_root_leads_to_the_console() {
    let server = Server::start(Answer::Grant).await;
    let moved = server.anonymous("GET", "/").await;
    assert_eq!(
        (moved.status, moved.header("location")),
        (302, Some("console/"))
    );
}

#[tokio::test]
async fn the_page_loads_only_files_of_this_server() {
    let server = Server::start(Answer::Grant).await;
    let get = async |path: &str| server.anonymous("GET", path).await;
    let moved = get("/docs").await;
    assert_eq!(
        (moved.status, moved.header("location")),
        (308, Some("docs/"))
    );

    let page = get("/docs/").await;
    assert_eq!(page.status, 200);
    assert_eq!(
        page.header("content-type"),
        Some("text/html; charset=utf-8")
    );
    assert_eq!(page.header("cache-control"), Some("no-store"));
    let policy = page.header("content-security-policy").unwrap();
    assert!(
        policy.starts_with("default-src 'none'; script-src 'self'; "),
        "{policy}"
    );
    let page = page.body;
    assert!(
        !page.contains("://") && !page.contains("<script>"),
        "{page}"
    );

    let mut links = 0;
    for link in page.split(['"', '\'']).filter(|text| text.contains('?')) {
        links += 1;
        let (name, _) = link.split_once('?').unwrap();
        let file = get(&format!("/docs/{link}")).await;
        assert!(file.status == 200 && file.body.len() > 100, "{link}");
        let encoding = (name != "start.js").then_some("gzip");
        assert_eq!(file.header("content-encoding"), encoding, "{link}");
        assert_eq!(
            file.header("x-content-type-options"),
            Some("nosniff"),
            "{link}"
        );
        // The checksum in the link changes with the file, so browsers can cache it forever.
        let cache = file.header("cache-control");
        assert_eq!(cache, Some("public, max-age=31536000, immutable"), "{link}");
        let file = get(&format!("/docs/{name}")).await;
        assert_eq!(file.header("cache-control"), Some("no-store"), "{name}");
    }
    assert_eq!(links, 4, "{page}");

    for name in ["index.html", "oauth2-redirect.html", "a/b", "%2e%2e"] {
        assert_eq!(get(&format!("/docs/{name}")).await.status, 404, "{name}");
    }
}
