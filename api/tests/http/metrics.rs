//! Access to `/metrics`, and the request counters.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use evermind_api::{Access, AdminTokens, Gauges, Limits, MetricsAccess};
use evermind_lock::lock_event::LockChange;

use crate::statistics::happens;
use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Reply, Server};

const TOKEN: &str = "fedcba9876543210fedcba9876543210";

async fn serve(metrics: MetricsAccess, gauges: Arc<Gauges>) -> Server {
    let access = Access {
        gauges,
        ..Access::default()
    };
    let server = Server::accessed_by(access, Answer::Grant, Limits::default()).await;
    server.with_metrics(metrics)
}

async fn scrape(server: &Server, token: &str) -> Reply {
    server.call("GET", "/metrics", token, None).await
}

async fn scrape_with(server: &Server, headers: &str) -> Reply {
    let request = format!("GET /metrics HTTP/1.1\r\n{headers}\r\nconnection: close\r\n\r\n");
    Reply::parse(&server.raw(request).await)
}

#[tokio::test]
async fn open_metrics_need_a_direct_request_for_loopback() {
    let server = serve(MetricsAccess::Open, Arc::default()).await;
    for (headers, status) in [
        ("host: 127.0.0.1:7601", 200),
        ("host: LocalHost:7601", 200),
        ("host: [::1]:7601", 200),
        ("host: evil.example:7601", 403),
        ("host: localhost.evil.example", 403),
        ("host: 127.0.0.1.evil.example", 403),
        ("host: 192.0.2.1", 403),
        ("host: ", 403),
        ("host: localhost\r\nx-forwarded-for: 192.0.2.1", 403),
        ("host: localhost\r\norigin: https://evil.example", 403),
    ] {
        assert_eq!(
            scrape_with(&server, headers).await.status,
            status,
            "{headers}"
        );
    }
}

#[tokio::test]
async fn only_the_metrics_token_opens_the_metrics() {
    let off = serve(MetricsAccess::Off, Arc::default()).await;
    let refused = scrape(&off, TOKEN).await;
    assert_eq!(refused.status, 404);
    assert!(refused.body.contains("--metrics-token-file"), "{refused:?}");

    let tokens = MetricsAccess::Tokens(AdminTokens::parse(TOKEN).unwrap());
    let server = serve(tokens, Arc::default()).await;
    for wrong in ["", API_KEY, ADMIN_TOKEN] {
        assert_eq!(scrape(&server, wrong).await.status, 401, "{wrong}");
    }
    assert_eq!(scrape(&server, TOKEN).await.status, 200);
    let licences = server.call("GET", "/admin/licences", TOKEN, None).await;
    assert_ne!(licences.status, 200);
}

#[tokio::test]
async fn requests_are_counted_by_operation_and_outcome() {
    let gauges = Arc::new(Gauges::default());
    let server = serve(MetricsAccess::Open, Arc::clone(&gauges)).await;
    server.post("/lock/acquire", r#"{"key":"k"}"#).await;
    server.post("/lock/acquire", "{}").await;
    // A failure that `softFail` turns into 200 still counts as a failure.
    server.post("/lock/acquire", r#"{"softFail":true}"#).await;
    let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    gauges.set_disk_free(5);
    gauges.set_certificate_expiry(at(6));
    gauges.expect_backups_since(at(3));
    gauges.set_newest_backup(Some(at(7)));
    gauges.set_backup_interval(Duration::from_secs(8));
    gauges.record_backup_attempt(false);
    let page = scrape_with(&server, "host: localhost").await;
    assert_eq!(
        page.header("content-type"),
        Some("application/openmetrics-text; version=1.0.0; charset=utf-8")
    );
    for line in [
        r#"evermind_http_requests_total{operation="acquire",outcome="ok"} 1"#,
        r#"evermind_http_requests_total{operation="acquire",outcome="invalid_request"} 2"#,
        r#"evermind_http_request_duration_seconds_count{operation="acquire"} 1"#,
        "evermind_lock_wait_seconds_count 1",
        "evermind_disk_free_bytes 5",
        "evermind_tls_certificate_expiry_timestamp_seconds 6",
        "evermind_backup_last_success_timestamp_seconds 7",
        "evermind_backup_interval_seconds 8",
        "evermind_backup_failures_total 1",
        "evermind_backup_failing 1",
        "evermind_is_leader 1",
    ] {
        assert!(
            page.body.lines().any(|found| found == line),
            "{line}\n{}",
            page.body
        );
    }
}

#[tokio::test]
async fn only_monitored_locks_are_named_and_only_by_a_ready_node() {
    let server = serve(MetricsAccess::Open, Arc::default()).await;
    let key = r#"cron/"é"\"#;
    happens(&server.fake, 1_000, key, LockChange::Granted(1, None));
    happens(&server.fake, 2_000, key, LockChange::Queued(1));
    happens(&server.fake, 2_500, key, LockChange::Expired(1));
    happens(&server.fake, 3_000, "secret", LockChange::Granted(2, None));
    let page = async || scrape_with(&server, "host: localhost").await.body;
    assert!(!page().await.contains("evermind_job"));

    server.monitor_jobs("acme:cron/");
    let text = page().await;
    let samples = text.lines().filter(|line| line.starts_with("evermind_job"));
    let labels = r#"{tenant="acme",key="cron/\"é\"\\"}"#;
    let expected = [
        format!("evermind_job_last_success_timestamp_seconds{labels} 0.0"),
        format!("evermind_job_last_failure_timestamp_seconds{labels} 86402.5"),
        format!("evermind_job_first_seen_timestamp_seconds{labels} 86401.0"),
        format!("evermind_job_held_seconds{labels} 0.0"),
        format!("evermind_job_waiters{labels} 1"),
        r#"evermind_jobs_exported{tenant="acme",prefix="cron/"} 1"#.to_owned(),
        r#"evermind_jobs_omitted{tenant="acme",prefix="cron/"} 0"#.to_owned(),
        format!("evermind_job_frozen{labels} 0"),
    ];
    assert_eq!(samples.collect::<Vec<_>>(), expected);

    server.monitor_jobs("amce:cron/");
    let mistyped = r#"evermind_jobs_exported{tenant="amce",prefix="cron/"} 0"#;
    assert!(page().await.contains(mistyped));

    server.fake.answer(Answer::Lag);
    assert!(!page().await.contains("evermind_job"));
}
