//! Long waits and expiring credentials.

use evermind_api::MetricsAccess;
use evermind_lock::names::{Key, Resource, TenantId};
use evermind_lock::warning::LongWait;
use serde_json::{Value, json};

use crate::support::fake::Answer;
use crate::support::fixtures::{ACME, TESTS};
use crate::support::script::API_KEY;
use crate::support::server::Server;

fn at(server: &Server, cluster_ms: u64) {
    (server.fake.state).send_modify(|state| state.cluster_ms = cluster_ms);
}

async fn own(server: &Server, bearer: &str) -> Value {
    server
        .call("GET", "/v1/warnings", bearer, None)
        .await
        .json()
}

async fn metric(server: &Server, name: &str) -> Option<String> {
    let request = "GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let page = String::from_utf8(server.raw(request).await).unwrap();
    let value = |line: &str| Some(line.strip_prefix(name)?.trim().to_owned());
    page.lines().find_map(value)
}

#[tokio::test]
async fn a_key_sees_only_the_waits_for_its_own_locks() {
    let server = (Server::start(Answer::Apply).await).with_metrics(MetricsAccess::Open);
    let (wide, confined) = (server.acme_key(None), server.acme_key(Some("web/")));
    let (wide, confined) = (wide.await, confined.await);
    for (ms, caller, key) in [(0, TESTS, "a"), (1_000, ACME, "db"), (2_000, ACME, "web/a")] {
        at(&server, ms);
        server.fake.claim(caller, key, "holder");
        server.fake.claim(caller, key, "waiter");
    }
    at(&server, 50_000);
    let wait =
        |key, ms| json!({"key": key, "owner": "ann@desk:12", "waitedMs": ms, "ended": false});
    assert_eq!(
        own(&server, API_KEY).await["longestWait"],
        wait("a", 50_000)
    );
    assert_eq!(own(&server, &wide).await["longestWait"], wait("db", 49_000));
    assert_eq!(
        own(&server, &confined).await["longestWait"],
        wait("web/a", 48_000)
    );
    let all = server.admin("GET", "/admin/warnings", None).await.json();
    assert_eq!(all["longestWait"]["identity"], "tests");
    let seconds = metric(&server, "evermind_longest_wait_seconds").await;
    assert_eq!(seconds.as_deref(), Some("50.0"));
}

#[tokio::test]
async fn a_wait_is_reported_for_five_minutes_after_its_end() {
    let server = Server::start(Answer::Apply).await;
    let confined = server.acme_key(Some("web/")).await;
    for (waited_ms, ended_ms) in [(200_000, 0), (20_000, 1_000)] {
        server.fake.events.statistics.ended_waits.add(LongWait {
            resource: Resource {
                tenant: TenantId::new("acme").unwrap(),
                key: Key::new("db").unwrap(),
            },
            owner: None,
            waited_ms,
            ended_ms: Some(ended_ms),
        });
    }
    let longest = async || server.admin("GET", "/admin/warnings", None).await.json();
    at(&server, 300_000);
    let wait = json!({"identity": "acme", "key": "db", "waitedMs": 200_000, "ended": true});
    assert_eq!(longest().await["longestWait"], wait);
    for other in [API_KEY, &confined] {
        assert_eq!(own(&server, other).await, json!({"expiries": []}));
    }
    at(&server, 301_001);
    assert_eq!(longest().await, json!({"expiries": []}));
}

#[tokio::test]
async fn the_expiry_of_a_key_is_reported_once_the_key_is_used() {
    const GAUGE: &str = "evermind_api_key_expiry_timestamp_seconds";
    let server = (Server::start(Answer::Apply).await).with_metrics(MetricsAccess::Open);
    let terms = json!({"name": "ci", "expires": "2033-05-18T04:33:20Z"});
    let key = server.key_with(terms).await;
    assert_eq!(metric(&server, GAUGE).await, None);
    let acquired = server.lock("acquire", &key, json!({"key": "k"})).await;
    assert_eq!(acquired.status, 200);
    assert_eq!(metric(&server, GAUGE).await.as_deref(), Some("2000003600"));
    let expiry =
        json!({"licence": "lic_4", "apiKey": "key_3", "name": "ci", "expiresIn": 3_600_000});
    assert_eq!(own(&server, &key).await["expiries"], json!([expiry]));
    assert_eq!(own(&server, API_KEY).await["expiries"], json!([]));
}
