//! The console: its files, and the log-in of a browser.

use std::path::Path;
use std::time::Duration;

use evermind_api::{Access, AdminTokens, App, Limits, MetricsAccess};
use evermind_raft::api::NodeError;
use serde_json::json;

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Server, within};

/// The console sends this header; other sites cannot.
const FROM: &str = "x-evermind-console: 1\r\n";

/// Returns the status and the raw text of the response.
async fn send(server: &Server, head: &str, more: &str, body: &str) -> (u16, String) {
    let length = body.len();
    let request = format!(
        "{head} HTTP/1.1\r\nhost: t\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n{more}\r\n{body}"
    );
    // A compressed file is not text.
    let text = String::from_utf8_lossy(&server.raw(request).await).into_owned();
    let status = text.split(' ').nth(1).unwrap().parse().unwrap();
    (status, text)
}

async fn status_of(server: &Server, head: &str, more: &str) -> u16 {
    send(server, head, more, "").await.0
}

/// Returns the URL that the script at the URL `base` imports with a relative `link`.
fn resolve(base: &str, link: &str) -> String {
    let mut parts: Vec<_> = base.split('/').collect();
    parts.pop();
    for part in link.split('/').filter(|part| *part != ".") {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// Counts the scripts and style sheets in `path`.
fn sources(path: &Path) -> usize {
    match path.read_dir() {
        Ok(entries) => entries.map(|entry| sources(&entry.unwrap().path())).sum(),
        Err(_) => usize::from(path.extension().is_some_and(|e| e == "js" || e == "css")),
    }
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
        let links = text.split('\'').filter(|text| text.contains(".js?"));
        // Only type comments import `types.js`.
        for link in links.filter(|link| !link.contains("/types.js")) {
            let found = resolve(&file, link);
            if !files.contains(&found) {
                files.push(found);
            }
        }
        at += 1;
    }
    let app = Path::new(env!("CARGO_MANIFEST_DIR")).join("console/app");
    let vendored = 5;
    assert_eq!(files.len(), sources(&app) + vendored, "{files:?}");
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
        let with = format!("{FROM}evermind-tenant: tests\r\ncookie: {cookie}\r\n");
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

#[tokio::test]
async fn another_node_accepts_a_login_while_its_token_is_valid() {
    let server = Server::start(Answer::Grant).await;
    let body = json!({ "secret": ADMIN_TOKEN }).to_string();
    let (_, reply) = send(&server, "POST /console/session", FROM, &body).await;
    let (_, cookie) = reply.split_once("set-cookie: ").unwrap();
    let cookie = cookie.split(';').next().unwrap();
    for (token, status) in [
        (ADMIN_TOKEN, 200),
        ("0123456789abcdef-another-admin-token", 401),
    ] {
        let other = App::new(server.fake.clone(), Limits::default(), Access::default());
        other.reload(AdminTokens::parse(token).ok(), MetricsAccess::Off, None);
        let request = http::Request::get("/admin/cluster")
            .header("host", "t")
            .header("x-evermind-console", "1")
            .header("cookie", cookie);
        let request = request.body(axum::body::Body::empty()).unwrap();
        let response = other.call(request, [127, 0, 0, 1].into()).await;
        assert_eq!(response.status(), status);
    }
}

/// Logs in, and returns the headers that the browser sends from then on.
async fn log_in(server: &Server, headers: &str, secret: &str) -> String {
    let body = json!({ "secret": secret }).to_string();
    let (_, reply) = send(server, "POST /console/session", headers, &body).await;
    let (_, cookie) = reply.split_once("set-cookie: ").unwrap();
    format!("{FROM}cookie: {}\r\n", cookie.split(';').next().unwrap())
}

#[tokio::test]
async fn a_tab_cannot_act_on_the_tenant_of_a_later_login() {
    let server = Server::start(Answer::Apply).await;
    let acme = server.key_with(json!({ "permissions": ["freeze"] })).await;
    let first = log_in(&server, FROM, API_KEY).await;
    let second = log_in(&server, &first, &acme).await;
    let old_tab = format!("{second}evermind-tenant: tests\r\n");
    let freeze = json!({ "id": "f", "prefix": "deploy/", "reason": "sale", "expiresIn": 60_000 });
    let freeze = freeze.to_string();
    let proposed = server.fake.commands();
    let (status, reply) = send(&server, "POST /v1/freezes", &old_tab, &freeze).await;
    assert!(status == 403 && reply.contains("wrong_tenant"), "{reply}");
    let (status, reply) = send(&server, "POST /v1/freezes", &second, &freeze).await;
    assert!(
        status == 400 && reply.contains("Evermind-Tenant"),
        "{reply}"
    );
    assert_eq!(server.fake.commands(), proposed);

    // The old tab can still find out who is logged in.
    let (status, reply) = send(&server, "GET /console/session", &old_tab, "").await;
    assert!(status == 200 && reply.contains("acme"), "{reply}");
    let new_tab = format!("{second}evermind-tenant: acme\r\n");
    let (status, reply) = send(&server, "POST /v1/freezes", &new_tab, &freeze).await;
    assert!((200..300).contains(&status), "{reply}");
}

#[tokio::test]
async fn a_logout_without_a_leader_deletes_the_cookie_and_is_replicated_later() {
    let server = Server::start(Answer::Error(NodeError::NoLeader {
        retry_after: Duration::ZERO,
    }))
    .await;
    let with = log_in(&server, FROM, ADMIN_TOKEN).await;
    let (status, reply) = send(&server, "DELETE /console/session", &with, "").await;
    assert!(status == 202 && reply.contains("Max-Age=0"), "{reply}");
    assert_eq!(status_of(&server, "GET /admin/cluster", &with).await, 401);

    let mut changes = server.fake.state.subscribe();
    server.fake.answer(Answer::Grant);
    let before = changes.borrow_and_update().applied;
    within(changes.wait_for(|state| state.applied > before))
        .await
        .unwrap();
    let other = App::new(server.fake.clone(), Limits::default(), Access::default());
    other.reload(
        AdminTokens::parse(ADMIN_TOKEN).ok(),
        MetricsAccess::Off,
        None,
    );
    let (_, cookie) = with.trim().split_once("cookie: ").unwrap();
    let request = http::Request::get("/admin/cluster")
        .header("host", "t")
        .header("x-evermind-console", "1")
        .header("cookie", cookie);
    let request = request.body(axum::body::Body::empty()).unwrap();
    assert_eq!(
        other.call(request, [127, 0, 0, 1].into()).await.status(),
        401
    );
}

#[tokio::test]
async fn a_login_ends_the_previous_one_of_its_browser() {
    let server = Server::start(Answer::Grant).await;
    let body = json!({ "secret": ADMIN_TOKEN }).to_string();
    let (_, reply) = send(&server, "POST /console/session", FROM, &body).await;
    let (_, cookie) = reply.split_once("set-cookie: ").unwrap();
    let with = format!("{FROM}cookie: {}\r\n", cookie.split(';').next().unwrap());
    send(&server, "POST /console/session", &with, &body).await;
    assert_eq!(status_of(&server, "GET /admin/cluster", &with).await, 401);
}

#[tokio::test]
async fn a_failed_login_reports_its_reason() {
    let server = Server::start(Answer::Grant).await;
    let forged = format!("{FROM}cookie: evermind-console-c1c1c1c1=forged\r\n");
    let wrong = json!({ "secret": "nobody-has-this" }).to_string();
    for (head, more, body, reason) in [
        ("GET /v1/cluster", FROM, "", "sent no login cookie"),
        ("GET /admin/cluster", &forged, "", "cannot decrypt"),
        (
            "POST /console/session",
            &forged,
            &wrong,
            "neither an API key",
        ),
        ("GET /v1/cluster", "", "", "Authorization is missing"),
    ] {
        let (status, reply) = send(&server, head, more, body).await;
        assert!(status == 401 && reply.contains(reason), "{reply}");
    }
}

#[tokio::test]
async fn a_ticket_logs_in_once_and_only_as_its_creator() {
    let server = Server::start(Answer::Apply).await;
    assert_eq!(
        server
            .call("POST", "/console/ticket", "wrong", None)
            .await
            .status,
        401
    );
    for (secret, admin_status) in [(API_KEY, 401), (ADMIN_TOKEN, 200)] {
        let issued = server
            .call("POST", "/console/ticket", secret, None)
            .await
            .json();
        let ticket = issued["ticket"].as_str().unwrap();
        let as_cookie = format!("{FROM}cookie: evermind-console-c1c1c1c1={ticket}\r\n");
        assert_eq!(
            status_of(&server, "GET /console/session", &as_cookie).await,
            401
        );

        let body = json!({ "ticket": ticket }).to_string();
        let (_, reply) = send(&server, "POST /console/session", FROM, &body).await;
        let (_, cookie) = reply.split_once("set-cookie: ").unwrap();
        let with = format!("{FROM}cookie: {}\r\n", cookie.split(';').next().unwrap());
        assert_eq!(status_of(&server, "GET /console/session", &with).await, 200);
        assert_eq!(
            status_of(&server, "GET /admin/cluster", &with).await,
            admin_status
        );
        assert_eq!(status_of(&server, "POST /console/ticket", &with).await, 403);

        let other = App::new(server.fake.clone(), Limits::default(), Access::default());
        other.reload(
            AdminTokens::parse(ADMIN_TOKEN).ok(),
            MetricsAccess::Off,
            None,
        );
        let again = http::Request::post("/console/session")
            .header("host", "t")
            .header("content-type", "application/json")
            .header("x-evermind-console", "1");
        let again = other.call(again.body(body.into()).unwrap(), [127, 0, 0, 1].into());
        assert_eq!(again.await.status(), 401);
    }
}
