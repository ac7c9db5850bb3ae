//! The audit log, the audit file, and the warnings about rejected requests.

use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use evermind_api::{AuditFile, Limits};
use evermind_lock::command::Action;
use evermind_lock::limits::AUDIT_EVENTS_MAX;
use evermind_lock::outcome::Refusal;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Level};

use crate::support::fake::Answer;
use crate::support::fixtures::TESTS;
use crate::support::script::LICENCE_KEY;
use crate::support::server::{ADMIN_TOKEN, BODY, Server, read_to_close, refuse, within};

/// Captures the log of this thread, which also runs the server.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn start() -> (Self, DefaultGuard) {
        Self::at(Level::INFO)
    }

    fn at(level: Level) -> (Self, DefaultGuard) {
        // With a single subscriber, tracing caches for each call site whether the first thread that
        // reaches it has one. Under `cargo test` that may be the thread of another test.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(tracing_subscriber::registry()));
        let log = Self::default();
        let writer = log.clone();
        let lines = tracing_subscriber::fmt()
            .json()
            .flatten_event(true)
            .with_max_level(level)
            .with_writer(move || writer.clone())
            .finish();
        (log, tracing::subscriber::set_default(lines))
    }

    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }

    /// Returns the lines in which `field` has this value, without their timestamps.
    fn lines(&self, field: &str, value: &str) -> Vec<Value> {
        let text = self.text();
        let lines = text
            .lines()
            .map(|line| serde_json::from_str::<Value>(line).unwrap());
        let mut lines: Vec<_> = lines.filter(|line| line[field] == value).collect();
        for line in &mut lines {
            line.as_object_mut().unwrap().remove("timestamp");
        }
        lines
    }

    fn changes(&self) -> Vec<Value> {
        self.lines("target", "evermind::audit")
    }

    /// Waits until this many changes are logged. A response can arrive before its log line.
    async fn until(&self, changes: usize) {
        until(|| self.changes().len() >= changes).await;
    }
}

async fn until(is_reached: impl Fn() -> bool) {
    within(async {
        while !is_reached() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn every_change_is_one_line_without_secrets() {
    let (log, _guard) = Log::start();
    let server = Server::start(Answer::Grant).await;
    let licence = "/admin/licences/lic_3";
    let key = format!("{licence}/keys/key_12");
    let limited_key = format!(r#"{{"licenceKey":"{LICENCE_KEY}","prefix":"jobs/"}}"#);
    let with_both = format!(r#"{{"licenceKey":"{LICENCE_KEY}","apiKey":"evk_right"}}"#);
    for (method, path, body, action, by, details, created) in [
        (
            "POST",
            "/admin/licences",
            Some(r#"{"name":"a","identity":"team","limit":5}"#),
            "create-licence",
            "admin",
            r#"tenant=team quota=5 expires=none name="a""#,
            Some("lic_7"),
        ),
        (
            "PATCH",
            licence,
            Some(r#"{"limit":null}"#),
            "update-licence",
            "admin",
            r#"licence=lic_3 quota=none before=quota=1000,expires=none,name="acme team""#,
            None,
        ),
        (
            "DELETE",
            &*key,
            None,
            "delete-api-key",
            "admin",
            "licence=lic_3 api_key=key_12",
            None,
        ),
        (
            "POST",
            "/api-key",
            Some(&*limited_key),
            "create-api-key",
            "lic_4",
            r#"licence=lic_4 expires=none allow=acquire,read prefix="jobs/""#,
            Some("key_12"),
        ),
        (
            "DELETE",
            "/api-key",
            Some(&*with_both),
            "delete-api-key",
            "lic_4",
            "licence=lic_4 api_key=key_1",
            None,
        ),
        (
            "PUT",
            "/admin/cluster/members/5",
            Some(r#"{"role":"voter","replaces":3}"#),
            "change-member",
            "admin",
            "member=5 role=voter replaces=3",
            None,
        ),
    ] {
        let before = log.changes().len();
        let reply = server.admin(method, path, body).await;
        log.until(before + 1).await;
        let mut expected = json!({
            "level": "INFO", "target": "evermind::audit", "outcome": "done",
            "message": "administrative change", "client": "127.0.0.1",
            "action": action, "by": by, "details": details, "request_id": reply.header("x-request-id"),
        });
        if let Some(created) = created {
            expected["created"] = created.into();
        }
        assert_eq!(log.changes()[before..], [expected], "{method} {path}");
    }
    for secret in ["evl_", "evk_", ADMIN_TOKEN] {
        assert!(!log.text().contains(secret), "{}", log.text());
    }
}

#[tokio::test]
async fn a_change_without_a_known_outcome_is_a_line_too() {
    let (log, _guard) = Log::start();
    let limits = Limits {
        answer_margin: Duration::from_millis(500),
        ..Limits::default()
    };
    let server = Server::with(refuse(Refusal::LicenceNotFound), limits).await;
    let path = "/admin/licences/lic_99";
    server.admin("DELETE", path, None).await;
    log.until(1).await;
    assert_eq!(log.changes()[0]["outcome"], "licence_not_found");

    // The client disconnects, and the cluster never decides.
    server.fake.answer(Answer::Wait);
    let call = server.admin("DELETE", path, None);
    tokio::select! {
        _ = call => panic!("nothing was decided"),
        () = async {
            while server.fake.commands().len() < 2 {
                tokio::task::yield_now().await;
            }
        } => {}
    }
    log.until(2).await;
    assert_eq!(log.changes()[1]["outcome"], "outcome_unknown");

    // A wrong token changes nothing, and must not fill the log.
    server.call("DELETE", path, "wrong", None).await;
    assert_eq!(log.changes().len(), 2);
}

#[tokio::test]
async fn the_outcome_is_recorded_after_the_client_disconnected() {
    let server = Server::start(Answer::Wait).await;
    let request = format!(
        "DELETE /admin/locks/acme?key=k&fencingToken=1 HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {ADMIN_TOKEN}\r\n\r\n"
    );
    let mut stream = server.send(request).await;
    until(|| !server.fake.commands().is_empty()).await;
    stream.shutdown().await.unwrap();
    assert_eq!(read_to_close(&mut stream).await, b"");
    server.fake.answer(Answer::Grant);
    let outcome = || server.fake.audited().remove(0).outcome;
    until(|| outcome().is_some()).await;
    assert_eq!(outcome().unwrap().as_str(), "done");
}

#[tokio::test]
async fn the_access_log_omits_a_key_in_the_query() {
    let (log, _guard) = Log::at(Level::DEBUG);
    let server = Server::start(Answer::Grant).await;
    for (method, route) in [
        ("DELETE", "/v1/locks"),
        ("GET", "/v1/waiters"),
        ("DELETE", "/v1/waiters/{ticket}"),
        ("PATCH", "/admin/locks/{identity}"),
        ("GET", "/admin/waiters/{identity}"),
        ("DELETE", "/admin/waiters/{identity}/{ticket}"),
    ] {
        let path = route.replace("{identity}", "acme").replace("{ticket}", "8");
        let path = format!("{path}?key=payroll");
        server.admin(method, &path, None).await;
        until(|| !log.lines("route", route).is_empty()).await;
    }
    for line in log.lines("message", "request answered") {
        assert!(!line.to_string().contains("payroll"), "{line}");
    }
}

#[tokio::test]
async fn long_names_do_not_displace_other_details() {
    let server = Server::start(Answer::Grant).await;
    let tenant = "i".repeat(64);
    let key = "%22".repeat(512);
    let lock = format!("/admin/locks/{tenant}?key={key}");
    let reason = "r".repeat(256);
    // Each is written as an escape sequence of 8 bytes.
    let name = "\u{200b}".repeat(42);
    for (method, path, body, end) in [
        (
            "DELETE",
            format!("{lock}&fencingToken=7&reason={reason}"),
            None,
            format!("…\" token=7 reason=\"{reason}\""),
        ),
        (
            "DELETE",
            format!("/admin/waiters/{tenant}/8?key={key}"),
            None,
            "…\" ticket=8".into(),
        ),
        (
            "PATCH",
            lock.clone(),
            Some(json!({ "limit": 9 })),
            "…\" limit=9".into(),
        ),
        (
            "POST",
            "/api-key".into(),
            Some(json!({ "licenceKey": LICENCE_KEY, "name": name, "prefix": "p".repeat(512) })),
            "ppp…\"".into(),
        ),
    ] {
        let body = body.map(|body| body.to_string());
        let reply = server.admin(method, &path, body.as_deref()).await;
        assert!(reply.status < 300, "{reply:?}");
        let details = server.fake.audited().pop().unwrap().entry.details;
        assert!(details.as_str().ends_with(&end), "{}", details.as_str());
    }
}

#[tokio::test]
async fn refused_requests_are_one_warning_for_each_licence() {
    let (log, _guard) = Log::start();
    let quota = Refusal::QuotaExceeded {
        limit: 7,
        next_period_ms: None,
    };
    let server = Server::start(refuse(quota)).await;
    for _ in 0..20 {
        let reply = server.post("/lock/acquire", BODY).await;
        assert_eq!(reply.status, 402);
    }
    let warnings = log.lines("level", "WARN");
    let [warning] = &warnings[..] else {
        panic!("{warnings:?}");
    };
    assert_eq!(warning["licence"], "lic_1");
    assert_eq!(warning["code"], "quota_exceeded");
    let detail = warning["detail"].as_str().unwrap();
    assert!(detail.contains("quota of 7"), "{detail}");

    // Other refusals are not logged.
    server.fake.answer(refuse(Refusal::NotOwner));
    server.post("/lock/acquire", BODY).await;
    assert_eq!(log.lines("level", "WARN").len(), 1);
}

#[tokio::test]
async fn every_change_is_an_event_of_the_cluster_and_lines_of_a_file() {
    let file = Arc::new(Lines::default());
    let server = Server::audited_by(file.clone(), Answer::Grant).await;
    let path = "/admin/licences/lic_3";
    let body = Some(r#"{"limit":5}"#);
    let done = server.admin("PATCH", path, body).await;
    let body = Some(r#"{"name":"a"}"#);
    server.admin("POST", "/admin/licences", body).await;
    server.fake.answer(refuse(Refusal::LicenceNotFound));
    server.admin("DELETE", path, None).await;
    while file.lines().len() < 6 {
        tokio::task::yield_now().await;
    }

    let page = server.admin("GET", "/admin/audit?after=0", None).await;
    let expected = json!({
        "id": 1, "time": "2033-05-18T03:33:20Z", "by": "admin", "address": "127.0.0.1",
        "requestId": done.header("x-request-id"), "action": "update-licence", "identity": "acme",
        "details": "licence=lic_3 quota=5 before=quota=1000,expires=none,name=\"acme team\"", "outcome": "done",
    });
    assert_eq!(page.json()["events"][0], expected);
    assert_eq!(page.json()["events"][1]["outcome"], "done lic_7");
    assert_eq!(page.json()["events"][2]["outcome"], "licence_not_found");
    let lines = file.lines();
    let [begun, done] = [
        &lines[0],
        lines.iter().find(|line| line["outcome"] == "done").unwrap(),
    ];
    assert_eq!(begun["outcome"], json!(null));
    assert_eq!(begun["details"], expected["details"]);
    assert_eq!(done["requestId"], begun["requestId"]);

    // A client's cursor can be ahead of the log after a restore from an older backup.
    let ahead = server.admin("GET", "/admin/audit?after=9", None).await;
    assert_eq!(ahead.error(), (400, "invalid_request"));

    // Fill the log until events 1 and 2 are dropped. A table with many locks is faster, because it
    // skips the invariant check after each entry.
    (0..64).for_each(|key| server.fake.claim(TESTS, &key.to_string(), "u"));
    let entry = server.fake.audited().remove(0).entry;
    for _ in 3..AUDIT_EVENTS_MAX + 2 {
        server.fake.apply(Action::BeginAudit(entry.clone()));
    }
    let dropped = server.admin("GET", "/admin/audit?after=1", None).await;
    assert_eq!(dropped.error(), (410, "audit_dropped"));
    let message = dropped.message();
    assert!(message.contains("after=2"), "{message}");
}

#[tokio::test]
async fn a_refused_change_of_a_tenant_writes_short_lines() {
    let (log, _guard) = Log::start();
    let file = Arc::new(Lines::default());
    let server = Server::audited_by(file.clone(), Answer::Apply).await;
    // The quotes around a value escape these, and so does the format of each line.
    let key = "%22".repeat(512);
    let freezes: Vec<_> = (0..128).map(|id| format!("{id:064}")).collect();
    let path = format!("/v1/waiters/1/admit?key={key}");
    let body = json!({ "freezes": freezes }).to_string();
    let api_key = server
        .key_with(json!({"permissions": ["force", "freeze"]}))
        .await;
    let refused = server.call("POST", &path, &api_key, Some(&body)).await;
    assert_eq!(refused.error(), (404, "waiter_not_found"));
    let is_logged = || log.text().contains("admit-waiter");
    within(async {
        while !is_logged() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    let lines = file
        .lines()
        .into_iter()
        .chain(log.lines("action", "admit-waiter"));
    let lines = lines.filter(|line| line["action"] == "admit-waiter");
    let bytes: usize = lines.map(|line| line.to_string().len()).sum();
    assert!(bytes <= 5 << 10, "{bytes} bytes");
}

#[tokio::test]
async fn nothing_is_changed_while_the_file_cannot_be_written() {
    let file = Arc::new(Lines::default());
    file.0.lock().unwrap().take();
    let server = Server::audited_by(file, Answer::Grant).await;
    let path = "/admin/licences/lic_3";
    let refused = server.admin("DELETE", path, None).await;
    assert_eq!(refused.error(), (503, "not_ready"));
    assert!(server.fake.commands().is_empty() && server.fake.audited().is_empty());
    assert_eq!(server.post("/lock/acquire", BODY).await.status, 200);
}

/// An audit file in memory. `None` if it cannot be written.
pub(crate) struct Lines(Mutex<Option<Vec<String>>>);

impl Default for Lines {
    fn default() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }
}

impl Lines {
    fn lines(&self) -> Vec<Value> {
        let lines = self.0.lock().unwrap().clone().unwrap();
        let lines = lines.iter().map(|line| serde_json::from_str(line).unwrap());
        lines.collect()
    }
}

impl AuditFile for Lines {
    fn append(&self, line: String) -> BoxFuture<'_, io::Result<()>> {
        let written = match &mut *self.0.lock().unwrap() {
            Some(lines) => {
                lines.push(line);
                Ok(())
            }
            None => Err(io::ErrorKind::StorageFull.into()),
        };
        std::future::ready(written).boxed()
    }
}
