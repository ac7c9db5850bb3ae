//! Searches in the locks, the sessions, the audit log and the licences, and the advice of all nodes.

use std::time::Duration;

use evermind_advice::retry_costs::{Cost, CostReport, RetrySettings};
use evermind_api::hash;
use evermind_lock::command::{
    Acquire, Action, AuditEntry, Claim, CreateLicence, Description, KeyHash,
};
use evermind_lock::licence::Period;
use evermind_lock::names::{AuditText, Holder, Key, LicenceName, Metadata, Owner, TenantId};
use evermind_raft::api::NodeError;
use serde_json::{Value, json};

use crate::support::fake::Answer;
use crate::support::fixtures::{ACME, TESTS};
use crate::support::script::{API_KEY, LICENCE_KEY};
use crate::support::server::Server;

/// Acquires a lock of the tenant `tests`, or joins its queue.
fn claim(server: &Server, key: &str, owner: &str, commit: &str) {
    let mut claim = Claim::exclusive(Key::new(key).unwrap(), 5_000);
    claim.description = Description {
        owner: Owner::new(owner).ok(),
        metadata: Metadata::new(&json!({ "commit": commit }).to_string()).ok(),
    };
    server.fake.apply(Action::Acquire(Acquire {
        caller: TESTS,
        claim,
        holder: Holder::new(owner).unwrap(),
        retry_attempts: 1,
        window_ms: 60_000,
        fifo: true,
        idempotency: None,
    }));
}

async fn admin(server: &Server, method: &str, path: &str, body: Option<Value>) -> Value {
    let body = body.map(|body| body.to_string());
    let reply = server.admin(method, path, body.as_deref()).await;
    assert!(reply.status < 300, "{path}: {}", reply.body);
    reply.json()
}

/// Returns `field` of each item in a list, which may be absent.
fn each(list: &Value, field: &str) -> Value {
    let items = list.as_array().into_iter().flatten();
    items.map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn locks_are_found_by_any_holder_or_waiter() {
    let server = Server::start(Answer::Apply).await;
    server.fake.claim(ACME, "deploy/eu", "another-tenant");
    claim(&server, "deploy/eu", "Holder", "aaa111");
    for number in 0..120 {
        claim(&server, "deploy/eu", &format!("w{number}"), "bbb222");
    }
    let freeze = json!({ "id": "f", "key": "frozen", "reason": "sale", "expiresIn": 60_000 });
    admin(&server, "POST", "/admin/freezes/tests", Some(freeze)).await;
    claim(&server, "frozen", "carol", "ccc333");

    for (query, locks, queues) in [
        ("search=HOLDER+aaa+w119", json!(["deploy/eu"]), json!([])),
        ("search=commit", json!([]), json!([])),
        ("search=holder+carol&waiters=true", json!([]), json!([])),
        ("search=ccc333&waiters=true", json!([]), json!(["frozen"])),
        (
            "waiters=true",
            json!(["deploy/eu", "k"]),
            json!(["deploy/eu", "frozen"]),
        ),
        (
            "waiters=true&limit=2",
            json!(["deploy/eu"]),
            json!(["deploy/eu", "frozen"]),
        ),
    ] {
        let page = server.get(&format!("/v1/locks?{query}")).await.json();
        assert_eq!(each(&page["locks"], "key"), locks, "{query}");
        assert_eq!(each(&page["queues"], "key"), queues, "{query}");
        assert_eq!(
            page["cursor"].is_string(),
            query.contains("limit"),
            "{query}"
        );
        let twin = format!("/admin/locks/tests?{query}");
        assert_eq!(admin(&server, "GET", &twin, None).await, page, "{query}");
    }
    let queues = server.get("/v1/locks?waiters=true").await.json()["queues"].take();
    assert_eq!(queues[0]["waiting"], 120);
    assert_eq!(queues[0]["waiters"].as_array().unwrap().len(), 100);
    assert_eq!(queues[1]["waiters"][0]["metadata"]["commit"], "ccc333");
}

#[tokio::test]
async fn closed_locks_are_found() {
    let server = Server::start(Answer::Apply).await;
    let delayed = json!({ "key": "delayed", "lease": 1_000, "lockDelay": 10_000 });
    let reply = server.post("/lock/acquire", delayed.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    claim(&server, "held", "ann", "");
    admin(
        &server,
        "DELETE",
        "/admin/locks/tests?key=k&fencingToken=1",
        None,
    )
    .await;
    server.fake.advance(2_000);
    let page = server.get("/v1/locks?closed=true").await.json();
    assert_eq!(each(&page["locks"], "key"), json!(["delayed", "k"]));
}

#[tokio::test]
async fn a_search_of_many_locks_says_where_to_continue() {
    let server = Server::start(Answer::Apply).await;
    let padding = "x".repeat(1_000);
    for number in 0..4_000 {
        claim(&server, &format!("a/{number}"), "ann", &padding);
    }
    claim(&server, "z", "ann", "needle");
    let first = server.get("/v1/locks?search=needle").await.json();
    assert_eq!(first["locks"], json!([]));
    let cursor = first["cursor"].as_str().unwrap();
    let path = format!("/v1/locks?search=needle&cursor={cursor}");
    let last = server.get(&path).await.json();
    assert_eq!(each(&last["locks"], "key"), json!(["z"]));
    assert_eq!(last["cursor"], Value::Null);
}

#[tokio::test]
async fn sessions_are_found_by_their_owner() {
    let server = Server::start(Answer::Apply).await;
    for owner in ["ann", "bob"] {
        let body = json!({ "ttl": 10_000, "owner": owner }).to_string();
        server
            .call("POST", "/v1/sessions", API_KEY, Some(&body))
            .await;
    }
    let own = server.get("/v1/sessions?search=BOB").await.json();
    let all = admin(&server, "GET", "/admin/sessions?search=BOB", None).await;
    for page in [own, all] {
        assert_eq!(each(&page["sessions"], "owner"), json!(["bob"]));
    }
}

#[tokio::test]
async fn the_whole_audit_log_is_searched_by_what_its_rows_show() {
    let server = Server::start(Answer::Apply).await;
    let create = json!({ "licenceKey": LICENCE_KEY }).to_string();
    server.post("/api-key", create).await;
    let refused = "/admin/locks/tests?key=k&fencingToken=9";
    assert_eq!(server.admin("DELETE", refused, None).await.status, 409);
    let mut changes = server.fake.state.subscribe();
    let ended = changes.wait_for(|state| {
        let (_, events) = state.table.audit_events(None, 2);
        events.iter().all(|(_, event)| event.outcome.is_some())
    });
    drop(ended.await.unwrap());
    let text = |text| AuditText::new(text).unwrap();
    for _ in 0..1_100 {
        server.fake.apply(Action::BeginAudit(AuditEntry {
            by: text("ops"),
            address: text("::1"),
            request: text("r"),
            action: text("admit-name"),
            details: text(""),
        }));
    }
    for (query, ids, cursor) in [
        ("search=create+API+key", json!([1]), None),
        ("search=acme+done", json!([1]), None),
        ("search=failed", json!([2]), None),
        ("search=nothing", json!([]), None),
        (
            "search=unknown&limit=2",
            json!([1_101, 1_102]),
            Some("1101"),
        ),
        ("search=unknown&limit=2&cursor=5", json!([3, 4]), None),
        ("search=ops&limit=2&after=0", json!([3, 4]), None),
        ("limit=1&cursor=3", json!([2]), Some("2")),
        ("cursor=0", json!([]), None),
    ] {
        let page = admin(&server, "GET", &format!("/admin/audit?{query}"), None).await;
        assert_eq!(each(&page["events"], "id"), ids, "{query}");
        assert_eq!(page["cursor"].as_str(), cursor, "{query}");
    }
    let first = admin(&server, "GET", "/admin/audit?after=0&limit=3", None).await;
    assert_eq!(
        each(&first["events"], "identity"),
        json!(["acme", "tests", null])
    );
}

#[tokio::test]
async fn all_licences_are_searched_and_a_stale_read_needs_no_leader() {
    let server = Server::start(Answer::Apply).await;
    for number in 0..600_u16 {
        let mut key = KeyHash([0; 32]);
        key.0[..2].copy_from_slice(&number.to_be_bytes());
        server.fake.apply(Action::CreateLicence(CreateLicence {
            name: LicenceName::new("team").unwrap(),
            tenant: TenantId::new("many").unwrap(),
            key,
            limit: (number >= 598).then_some(0),
            period: Period::Month,
            expires_ms: None,
        }));
    }
    for (query, ids, cursor) in [
        ("search=used+up", json!(["lic_604", "lic_605"]), None),
        (
            "search=used+up&limit=1",
            json!(["lic_604"]),
            Some("lic_604"),
        ),
        ("search=ACME&cursor=lic_4", json!(["lic_5"]), None),
    ] {
        let page = admin(&server, "GET", &format!("/admin/licences?{query}"), None).await;
        assert_eq!(each(&page["licences"], "id"), ids, "{query}");
        assert_eq!(page["cursor"].as_str(), cursor, "{query}");
    }
    server.fake.answer(Answer::Error(NodeError::NoLeader {
        retry_after: Duration::ZERO,
    }));
    assert_eq!(
        server.admin("GET", "/admin/licences", None).await.status,
        503
    );
    let stale = admin(&server, "GET", "/admin/licences?consistency=stale", None).await;
    assert_eq!(stale["licences"][0]["id"], "lic_1");
}

#[tokio::test]
async fn a_bad_search_is_refused_with_its_bounds() {
    let server = Server::start(Answer::Grant).await;
    let words = "a+".repeat(17);
    for (path, advice) in [
        (format!("/admin/locks/tests?search={words}"), "16 words"),
        (format!("/admin/history/tests?search={words}"), "16 words"),
        (
            format!("/admin/audit?search={}", "a".repeat(513)),
            "512 bytes",
        ),
        (
            "/admin/locks/tests?key=k&closed=true".into(),
            "`key` does not allow",
        ),
        (
            "/admin/history/tests?events=failure,bad".into(),
            "wait_ended",
        ),
        ("/admin/audit?after=0&cursor=1".into(), "cannot be combined"),
        ("/admin/audit?cursor=x".into(), "previous page"),
    ] {
        let reply = server.admin("GET", &path, None).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{path}");
        assert!(reply.body.contains(advice), "{path}: {}", reply.body);
    }
}

#[tokio::test]
async fn the_advice_adds_up_all_nodes_and_reports_a_missing_one() {
    let server = Server::start(Answer::Grant).await;
    let settings = RetrySettings {
        attempts: 10,
        delay_ms: 500,
        jitter_ms: 0,
    };
    let cost = Cost {
        waits: 100,
        refused: 0,
        attempts: 600,
        advised_attempts: 200,
        key: Key::new("k").unwrap(),
    };
    let report = Some(CostReport {
        since: Duration::from_hours(1),
        costs: [(settings, cost)].into(),
    });
    for (last, waits, is_complete) in [(report.clone(), 200, true), (None, 100, false)] {
        let peers = vec![report.clone(), last];
        server
            .fake
            .state
            .send_modify(|state| state.peer_costs = peers);
        let advice = server.get("/v1/optimize?allNodes=true").await.json();
        assert_eq!(advice["complete"], is_complete);
        assert_eq!(advice["settings"][0]["waits"], waits);
        assert_eq!(advice["settings"][0]["isAdvised"], is_complete);
        let operator = admin(&server, "GET", "/admin/optimize/tests?allNodes=true", None).await;
        assert_eq!(operator, advice);
    }
    // A program that adds up the nodes itself must not count a wait twice.
    assert_eq!(
        server.get("/v1/optimize").await.json()["settings"],
        json!([])
    );
}

#[tokio::test]
async fn a_page_of_licences_with_their_keys_ends_after_4000_keys() {
    let server = Server::start(Answer::Apply).await;
    let owners = ["second", "third", LICENCE_KEY, "fifth"].map(|key| hash(key.as_bytes()));
    for number in 0..4_000_usize {
        server.fake.apply(Action::CreateApiKey {
            licence: owners[number % 4],
            hash: hash(&number.to_le_bytes()),
            terms: None,
        });
    }
    let new = json!({"name": "without keys"});
    admin(&server, "POST", "/admin/licences", Some(new)).await;
    let first = admin(&server, "GET", "/admin/licences?keys=true", None).await;
    assert_eq!(first["cursor"], "lic_5");
    let third = admin(&server, "GET", "/admin/licences/lic_3", None).await;
    assert_eq!(first["licences"][2], third);
    let path = "/admin/licences?keys=true&cursor=lic_5";
    let last = admin(&server, "GET", path, None).await;
    assert_eq!(each(&last["licences"], "keys"), json!([[]]));
    assert_eq!(last["cursor"], Value::Null);
}
