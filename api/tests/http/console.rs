//! The console: its files, and the log-in of a browser.

use std::time::Duration;

use serde_json::json;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Server};

/// The console sends this header; other sites cannot.
const FROM: &str = "x-evermind-console: 1\r\n";

/// Returns the status and the raw text of the response.
async fn send(server: &Server, head: &str, more: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let request = format!(
        "{head} HTTP/1.1\r\nhost: t\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n{more}\r\n{body}"
    );
    let text = String::from_utf8(server.raw(request).await).unwrap();
    let status = text.split(' ').nth(1).unwrap().parse().unwrap();
    (status, text)
}

async fn status_of(server: &Server, head: &str, more: &str) -> u16 {
    send(server, head, more, "").await.0
}

#[tokio::test]
async fn the_page_loads_its_files_from_this_server() {
    let server = Server::start(Answer::Grant).await;
    assert_eq!(status_of(&server, "GET /console", "").await, 308);
    let (status, page) = send(&server, "GET /console/", "", "").await;
    assert_eq!(status, 200);
    assert!(
        page.contains("default-src 'none'; script-src 'self'"),
        "{page}"
    );
    let mut files: Vec<_> = page
        .split('"')
        .filter(|text| text.contains('?'))
        .map(str::to_owned)
        .collect();
    let mut at = 0;
    // Scripts load others.
    while let Some(file) = files.get(at).cloned() {
        let (status, text) = send(&server, &format!("GET /console/{file}"), "", "").await;
        assert_eq!(status, 200, "{file}");
        assert!(text.contains("immutable"), "{file}");
        for found in text.split('\'').filter_map(|text| text.strip_prefix("./")) {
            if !files.iter().any(|known| known == found) {
                files.push(found.to_owned());
            }
        }
        at += 1;
    }
    assert_eq!(files.len(), 11, "{files:?}");
    assert_eq!(status_of(&server, "GET /console/other.js", "").await, 404);
}

#[tokio::test]
async fn a_browser_logs_in_with_a_key_or_a_token() {
    let server = Server::start(Answer::Grant).await;
    for (secret, path, who) in [
        (API_KEY, "/v1/cluster", "identity"),
        (ADMIN_TOKEN, "/admin/cluster", "operator"),
    ] {
        let body = json!({ "secret": secret }).to_string();
        // A login without the console's header is rejected.
        assert_eq!(
            send(&server, "POST /console/session", "", &body).await.0,
            400
        );
        let (status, reply) = send(&server, "POST /console/session", FROM, &body).await;
        assert_eq!(status, 200, "{reply}");
        assert!(reply.contains(who) && !reply.contains(secret), "{reply}");
        let (_, cookie) = reply.split_once("set-cookie: ").unwrap();
        let cookie = cookie.split(';').next().unwrap();
        let with = format!("{FROM}cookie: {cookie}\r\n");
        let (read, log_out) = (format!("GET {path}"), "DELETE /console/session");
        assert_eq!(status_of(&server, &read, &with).await, 200);
        let alone = format!("cookie: {cookie}\r\n");
        assert_eq!(status_of(&server, &read, &alone).await, 401);
        assert_eq!(status_of(&server, log_out, &with).await, 204);
        assert_eq!(status_of(&server, &read, &with).await, 401);
    }
    // Logging out closes the browser's event streams.
    let body = json!({ "secret": ADMIN_TOKEN }).to_string();
    let (_, reply) = send(&server, "POST /console/session", FROM, &body).await;
    let (_, cookie) = reply.split_once("set-cookie: ").unwrap();
    let with = format!("{FROM}cookie: {}\r\n", cookie.split(';').next().unwrap());
    let log_out = async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        send(&server, "DELETE /console/session", &with, "").await
    };
    let stream = send(&server, "GET /admin/events", &with, "");
    let both = tokio::time::timeout(Duration::from_secs(10), async {
        tokio::join!(stream, log_out)
    });
    let ((status, _), _) = both.await.expect("the stream ends");
    assert_eq!(status, 200);
    let wrong = json!({ "secret": "nobody has this" }).to_string();
    let (status, _) = send(&server, "POST /console/session", FROM, &wrong).await;
    assert_eq!(status, 401);
}
