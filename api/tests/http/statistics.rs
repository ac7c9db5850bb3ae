//! Lock statistics, advice and history.

use evermind_advice::history::{LogPoint, Moment, Note};
use evermind_api::{Access, Limits};
use evermind_lock::lock_event::{AcquireParams, LockChange, LockEvent};
use evermind_lock::names::{Key, Resource, TenantId};
use serde_json::{Value, json};

use crate::support::fake::{Answer, Fake};
use crate::support::server::Server;

/// `count` clients hold the lock for 20 ms each, with the default settings.
fn used(fake: &Fake, tenant: &str, key: &str, count: u64) {
    let resource = Resource {
        tenant: TenantId::new(tenant).unwrap(),
        key: Key::new(key).unwrap(),
    };
    for token in 0..count {
        let at = |at_ms, change| {
            let event = LockEvent {
                resource: resource.clone(),
                change,
                at_ms,
                held_ms: None,
                details: None,
                asked: AcquireParams {
                    since_ms: at_ms,
                    lease_ms: 10_000,
                    window_ms: 5_000,
                    retry_attempts: 10,
                    ..AcquireParams::default()
                },
                outcome: None,
                api_key: None,
            };
            fake.events.statistics.count(&[(1, event)]);
        };
        at(token * 50, LockChange::Granted(token, None));
        at(token * 50 + 20, LockChange::Released(token));
    }
}

fn keys(reply: &Value) -> Vec<&str> {
    let keys = reply["keys"].as_array().unwrap().iter();
    keys.map(|key| key["key"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_team_sees_how_its_locks_are_used_and_no_others() {
    let server = Server::start(Answer::Grant).await;
    used(&server.fake, "tests", "jobs/1", 300);
    used(&server.fake, "tests", "jobs/2", 400);
    used(&server.fake, "tests", "other", 100);
    used(&server.fake, "others", "jobs/3", 500);

    let all = server.get("/v1/stats/keys").await.json();
    assert_eq!(keys(&all), ["jobs/2", "jobs/1", "other"]);
    let jobs = server.get("/v1/stats/keys?prefix=jobs&limit=1&sort=busy");
    assert_eq!(keys(&jobs.await.json()), ["jobs/2"]);

    let [busy, _, quiet] = &all["keys"].as_array().unwrap()[..] else {
        panic!("{all}");
    };
    assert_eq!(
        busy["holds"],
        json!({"count": 400, "p50": 21, "p99": 21, "p999": 21})
    );
    let advice = &busy["advice"][0];
    assert_eq!(
        (&advice["setting"], &advice["value"]),
        (&json!("lease"), &json!(2_000))
    );
    assert!(
        advice["why"].as_str().unwrap().contains("10000 ms"),
        "{advice}"
    );
    assert_eq!([&advice["goal"], &advice["confidence"]], ["latency", "low"]);
    assert_eq!(quiet["advice"], json!([]), "too few to tell");

    let arrivals = async |key: &str| {
        let path = format!("/v1/stats/arrivals?key={key}");
        let reply = server.get(&path).await.json();
        reply["arrivals"].as_array().unwrap().clone()
    };
    let own = arrivals("jobs/1").await;
    assert_eq!(
        (own.len(), &own[1]),
        (
            300,
            &json!({"at": 50, "end": "released", "lasted": 20, "repeats": 0, "pause": 0, "polled": false})
        )
    );
    assert!(arrivals("jobs/3").await.is_empty());
}

#[tokio::test]
async fn only_an_operator_reads_the_advice_of_any_tenant() {
    let server = Server::start(Answer::Grant).await;
    used(&server.fake, "tests", "ours", 300);
    used(&server.fake, "others", "theirs", 300);
    for (path, pointer) in [
        ("/admin/stats/others", ""),
        ("/admin/optimize/others", "/locks"),
    ] {
        let reply = server.admin("GET", path, None).await.json();
        assert_eq!(keys(reply.pointer(pointer).unwrap()), ["theirs"]);
        assert_eq!(server.get(path).await.status, 401);
    }
}

#[tokio::test]
async fn wrong_parameters_are_named() {
    let server = Server::start(Answer::Grant).await;
    for (query, named) in [
        ("keys?sort=size", "sort must be one of acquires"),
        ("keys?limit=1001", "limit"),
        ("arrivals", "key is required"),
    ] {
        let reply = server.get(&format!("/v1/stats/{query}")).await;
        let problem = reply.json();
        let detail = problem["detail"].as_str().unwrap();
        assert!(reply.status == 400 && detail.contains(named), "{problem}");
    }
}

#[tokio::test]
async fn a_grant_names_a_better_lease_if_the_operator_wants_that() {
    for advises in [true, false] {
        let access = Access {
            advises,
            ..Access::default()
        };
        let server = Server::accessed_by(access, Answer::Grant, Limits::default()).await;
        used(&server.fake, "tests", "known", 200);
        used(&server.fake, "tests", "hardly-known", 199);
        used(&server.fake, "others", "theirs", 200);
        for (key, expected) in [
            ("known", advises.then_some("lease=2000")),
            ("hardly-known", None),
            ("theirs", None),
        ] {
            let acquire = json!({ "key": key, "lease": 10_000 });
            let reply = server.post("/lock/acquire", acquire.to_string()).await;
            assert_eq!(reply.header("evermind-advice"), expected, "{key}");
        }
    }
}

/// Applies a log entry with one change of a lock of `acme`, at the cluster time `at_ms`.
pub(crate) fn happens(fake: &Fake, at_ms: u64, key: &str, change: LockChange) {
    let event = LockEvent {
        resource: Resource {
            tenant: TenantId::new("acme").unwrap(),
            key: Key::new(key).unwrap(),
        },
        change,
        at_ms,
        held_ms: None,
        details: None,
        asked: AcquireParams::default(),
        outcome: None,
        api_key: None,
    };
    let at = Moment {
        cluster_ms: at_ms,
        wall_ms: 86_400_000 + at_ms,
    };
    let point = LogPoint {
        log_index: at_ms,
        at,
    };
    fake.history.apply(Note::event(point, &event).as_slice());
}

#[tokio::test]
async fn a_scoped_key_reads_the_history_of_its_prefix_only() {
    let server = Server::start(Answer::Apply).await;
    let scoped = server.acme_key(Some("jobs/")).await;
    let get = async |query: &str| {
        let path = format!("/v1/history?{query}");
        server.call("GET", &path, &scoped, None).await
    };
    happens(&server.fake, 10, "jobs/a", LockChange::Granted(1, None));
    happens(&server.fake, 20, "jobs/a", LockChange::Queued(4));
    happens(&server.fake, 30, "jobs/a", LockChange::ForceReleased(1));
    happens(&server.fake, 40, "jobs/a", LockChange::Granted(2, Some(4)));
    for ms in 50..=2_000 {
        happens(&server.fake, ms, "secret", LockChange::Released(ms));
    }

    let mut first = get("prefix=jobs/&limit=1").await.json();
    let cursor = first.as_object_mut().unwrap().remove("cursor").unwrap();
    let cursor = cursor.as_str().unwrap();
    let holder = json!({
        "key": "jobs/a", "fencingToken": 2, "ticket": 4,
        "startedAt": "1970-01-02T00:00:00.02Z", "queuedMs": 20, "grantedMs": 40,
    });
    let expected = json!({
        "records": [holder], "freezes": [], "clusterMs": 2_000, "eventCursor": "c1c1c1c1-2000",
        "completeSinceMs": 1, "completeSince": "1970-01-02T00:00:00.001Z",
        "now": "2033-05-18T03:33:20Z",
    });
    assert_eq!(first, expected);
    let second = get(&format!("prefix=jobs/&cursor={cursor}")).await.json();
    assert_eq!(second["records"][0]["end"], "force_released");
    assert_eq!(second["cursor"], Value::Null);
    let recent = get("key=jobs/a&since=31").await.json();
    assert_eq!(recent["records"], json!([holder]));

    for (query, tokens) in [
        ("contains=S/A", json!([2, 1])),
        ("contains=secret", json!([])),
        ("latest=true", json!([2])),
        ("latest=true&finished=true", json!([1])),
        ("from=1970-01-02T00:00:00.031Z", json!([2])),
        ("to=1970-01-02T00:00:00.019Z", json!([1])),
        ("last=60000", json!([2])),
        ("outcome=success", json!([])),
        ("failing=true", json!([1])),
    ] {
        let page = get(&format!("prefix=jobs/&{query}")).await.json();
        let records = page["records"].as_array().unwrap().iter();
        let found: Value = records
            .map(|record| record["fencingToken"].clone())
            .collect();
        assert_eq!(found, tokens, "{query}");
    }

    let foreign = format!("key=jobs/a&cursor=0{}", &cursor[1..]);
    for (query, status) in [
        ("limit=1", 403),
        ("prefix=jobs", 403),
        ("key=secret", 403),
        ("key=jobs/a&prefix=secret", 400),
        ("key=jobs/a&since=1&last=1", 400),
        ("key=jobs/a&cursor=1", 400),
        ("key=jobs/a&outcome=fine", 400),
        ("key=jobs/a&from=today", 400),
        ("key=jobs/a&from=2027-01-02&to=2027-01-01", 400),
        (&foreign, 410),
    ] {
        assert_eq!(get(query).await.status, status, "{query}");
    }
    assert_eq!(server.get("/v1/history").await.json()["records"], json!([]));
    let path = "/admin/history/acme?key=secret";
    let secret = server.admin("GET", path, None).await.json();
    assert_eq!(secret["completeSinceMs"], 1_001);
    let refused = server.call("GET", path, &scoped, None).await;
    assert_eq!(refused.status, 401);
}
