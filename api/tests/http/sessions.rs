//! `/v1/sessions`, and acquires that belong to a session.

use evermind_lock::command::{
    Acquire, Action, Claim, Description, SessionCommand, SessionId, SessionStep,
};
use evermind_lock::names::{Holder, Key, Owner};
use evermind_lock::outcome::Refusal;
use serde_json::{Value, json};

use crate::support::fake::Answer;
use crate::support::fixtures::ACME;
use crate::support::script::API_KEY;
use crate::support::server::{Server, refuse, right_headers};

const OPEN: &str = r#"{"ttl":5000,"owner":"ann"}"#;

#[tokio::test]
async fn a_session_is_opened_kept_and_closed_under_one_id() {
    let server = Server::start(Answer::Grant).await;
    let opened = server.post("/v1/sessions", OPEN).await;
    assert_eq!(opened.status, 200, "{opened:?}");
    let body = opened.json();
    let id = body["id"].as_str().unwrap();
    assert_eq!(body["expiresIn"], 5000);

    let named = format!(r#"{{"session":"{id}"}}"#);
    let kept = server.post("/v1/sessions/keepalive", &named).await;
    assert_eq!((kept.status, kept.json()), (200, body.clone()));
    let closed = server.post("/v1/sessions/close", &named).await;
    assert_eq!((closed.status, closed.body.as_str()), (204, ""));
    let steps = server.fake.commands();
    assert!(steps[0].contains("ttl_ms: 5000") && steps[0].contains("ann"));
    assert_eq!(steps[1..], ["session KeepAlive", "session Close"]);

    let lock = format!(r#"{{"key":"k","session":"{id}"}}"#);
    let granted = server.post("/lock/acquire", &lock).await;
    assert_eq!(granted.status, 200, "{granted:?}");
    // The id is a secret, and the lock has the session's lease.
    let config = &granted.json()["config"];
    assert_eq!((config.get("session"), config.get("lease")), (None, None));
}

#[tokio::test]
async fn two_sessions_have_two_ids() {
    let server = Server::start(Answer::Grant).await;
    let open = async || {
        let opened = server.post("/v1/sessions", OPEN);
        opened.await.json()["id"].clone()
    };
    assert_ne!(open().await, open().await);
}

#[tokio::test]
async fn invalid_requests_about_sessions_are_refused() {
    let server = Server::start(Answer::Grant).await;
    let id = "evs_000102030405060708090a0b0c0d0e0f";
    let with_lease = format!(r#"{{"key":"k","session":"{id}","lease":1000}}"#);
    for (path, body) in [
        ("/v1/sessions", "{}"),
        ("/v1/sessions", r#"{"ttl":999}"#),
        ("/v1/sessions/close", "{}"),
        ("/lock/acquire", r#"{"key":"k","session":"7"}"#),
        ("/lock/acquire", with_lease.as_str()),
    ] {
        let reply = server.post(path, body).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{path} {body}");
    }
    for (path, body, status) in [
        ("/v1/sessions/keepalive", r#"{"session":"7"}"#, 404),
        ("/v1/sessions/keepalive", r#"{"session":"evs_00"}"#, 404),
        (
            "/v1/sessions/close",
            r#"{"session":"7","softFail":true}"#,
            200,
        ),
    ] {
        let reply = server.post(path, body).await;
        assert_eq!(reply.error(), (status, "session_not_found"), "{path}");
    }
    let reply = server.call("POST", "/v1/sessions", "evk_wrong", Some(OPEN));
    assert_eq!(reply.await.status, 401);
}

#[tokio::test]
async fn refusals_of_sessions_have_their_codes() {
    let over = Refusal::SessionNotFound { attempts: 0 };
    let server = Server::start(refuse(over)).await;
    let named = r#"{"session":"evs_000102030405060708090a0b0c0d0e0f"}"#;
    let reply = server.post("/v1/sessions/keepalive", named).await;
    assert_eq!(reply.error(), (404, "session_not_found"));

    server.fake.answer(refuse(Refusal::SessionLock));
    let extension = r#"{"key":"k","uuid":"u","extendBy":1}"#;
    let reply = server.post("/lock/extend", extension).await;
    assert_eq!(reply.error(), (409, "session_lock"));
}

#[tokio::test]
async fn an_inactive_licence_can_be_softened() {
    let server = Server::start(Answer::Grant).await;
    server.fake.revoke_licences();
    let named = r#"{"session":"7","softFail":true}"#;
    for (path, body) in [
        ("/v1/sessions", r#"{"ttl":5000,"softFail":true}"#),
        ("/v1/sessions/keepalive", named),
        ("/v1/sessions/close", named),
    ] {
        let reply = server.post(path, body).await;
        assert_eq!(reply.error(), (200, "licence_inactive"), "{path}");
    }
}

#[tokio::test]
async fn an_invalid_header_is_a_soft_failure() {
    let server = Server::start(Answer::Grant).await;
    let headers = [right_headers(), vec!["idempotency-key: a b".into()]].concat();
    let reply = server.post_with("/v1/sessions", &headers, r#"{"ttl":5000,"softFail":true}"#);
    assert_eq!(reply.await.error(), (200, "invalid_request"));
}

async fn open(server: &Server, api_key: &str) -> Value {
    let opened = server.call("POST", "/v1/sessions", api_key, Some(OPEN));
    opened.await.json()
}

/// Acquires a lock in a session, and returns its fencing token.
async fn lock(server: &Server, api_key: &str, session: &Value, key: &str) -> u64 {
    let body = json!({ "key": key, "session": session["id"] }).to_string();
    let granted = server.call("POST", "/lock/acquire", api_key, Some(&body));
    granted.await.json()["fencingToken"].as_u64().unwrap()
}

#[tokio::test]
async fn sessions_are_listed_without_their_ids() {
    let server = Server::start(Answer::Apply).await;
    let (acme, ci) = (
        server.acme_key(None).await,
        server.acme_key(Some("ci/")).await,
    );
    let own = open(&server, API_KEY).await;
    let others = [open(&server, &acme).await, open(&server, &ci).await];
    lock(&server, API_KEY, &own, "job").await;
    server.fake.advance(1_000);
    let mut listed = json!({
        "name": own["name"], "apiKey": "key_1", "ttl": 5000, "expiresIn": 4000, "openFor": 1000,
        "locks": 1, "owner": "ann",
    });
    let page = server.get("/v1/sessions").await.json();
    assert_eq!(page, json!({ "sessions": [listed], "cursor": null }));
    listed["identity"] = json!("tests");
    let page = server
        .admin("GET", "/admin/sessions?identity=tests", None)
        .await;
    assert_eq!(page.json()["sessions"], json!([listed]));

    let (mut names, mut path) = (Vec::new(), Some("/admin/sessions?limit=1".to_owned()));
    while let Some(next) = path {
        let page = server.admin("GET", &next, None).await.json();
        names.push(page["sessions"][0]["name"].clone());
        path = (page["cursor"].as_str()).map(|at| format!("/admin/sessions?limit=1&cursor={at}"));
    }
    assert_eq!(
        names,
        [&others[0], &others[1], &own].map(|one| one["name"].clone())
    );

    // A cursor does not lead into another tenant.
    let page = server.get("/v1/sessions?cursor=acme.0").await.json();
    assert_eq!(page["sessions"].as_array().unwrap().len(), 1);
    for query in ["identity=acme", "cursor=7", "limit=0"] {
        let reply = server.get(&format!("/v1/sessions?{query}")).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{query}");
    }
    let reply = server.call("GET", "/v1/sessions", &ci, None).await;
    assert_eq!(reply.error(), (403, "forbidden"));
}

#[tokio::test]
async fn a_session_is_closed_by_force_under_its_name() {
    let server = Server::start(Answer::Apply).await;
    let (acme, ci) = (
        server.acme_key(None).await,
        server.acme_key(Some("ci/")).await,
    );
    let sessions = [open(&server, &ci).await, open(&server, API_KEY).await];
    let [name, other] = sessions.each_ref().map(|one| one["name"].as_str().unwrap());
    lock(&server, &ci, &sessions[0], "ci/job").await;
    // No session can end at cluster time 0.
    server.fake.advance(1);
    for (api_key, name, status) in [(API_KEY, other, 403), (&ci, name, 403), (&acme, other, 404)] {
        let path = format!("/v1/sessions/{name}");
        let reply = server.call("DELETE", &path, api_key, None).await;
        assert_eq!(reply.status, status, "{name}: {reply:?}");
    }
    for (query, closed_ms, lock_status) in [("", 4_999, 200), ("?immediate=true", 0, 404)] {
        let path = format!("/v1/sessions/{name}{query}");
        let reply = server.call("DELETE", &path, &acme, None).await;
        assert_eq!(reply.json(), json!({ "closedFor": closed_ms }));
        let read = server.admin("GET", "/admin/locks/acme?key=ci%2Fjob", None);
        assert_eq!(read.await.status, lock_status);
    }
    for (tenant, name, status) in [
        ("acme", other, 404),
        ("tests", "7", 404),
        ("acme", name, 404),
        ("tests", other, 200),
    ] {
        let path = format!("/admin/sessions/{tenant}/{name}?immediate=true");
        assert_eq!(
            server.admin("DELETE", &path, None).await.status,
            status,
            "{path}"
        );
    }
    let kept = json!({ "session": sessions[1]["id"] }).to_string();
    assert_eq!(
        server.post("/v1/sessions/keepalive", kept).await.status,
        404
    );
    let audited = server.fake.audited().pop().unwrap().entry;
    assert_eq!(audited.action.as_str(), "close-session");
    assert_eq!(
        audited.details.as_str(),
        format!("tenant=tests session={other} immediate=true")
    );
}

#[tokio::test]
async fn a_keep_alive_reports_forced_releases_within_the_prefix() {
    let server = Server::start(Answer::Apply).await;
    let (acme, ci) = (
        server.acme_key(None).await,
        server.acme_key(Some("ci")).await,
    );
    let session = open(&server, &acme).await;
    assert_eq!(session.get("forceReleaseCount"), None);
    let mut lost = Vec::new();
    for key in ["ci", "prod"] {
        let token = lock(&server, &acme, &session, key).await;
        let path = format!("/admin/locks/acme?key={key}&fencingToken={token}&reason=hung");
        assert_eq!(server.admin("DELETE", &path, None).await.status, 200);
        lost.insert(
            0,
            json!({ "key": key, "fencingToken": token, "reason": "hung" }),
        );
    }
    let body = json!({ "session": session["id"] }).to_string();
    let mut hidden = lost.clone();
    hidden[0] = json!({ "key": "", "fencingToken": lost[0]["fencingToken"], "reason": "" });
    for (api_key, shown) in [(&acme, lost), (&ci, hidden)] {
        let kept = server.call("POST", "/v1/sessions/keepalive", api_key, Some(&body));
        let kept = kept.await.json();
        assert_eq!(
            (&kept["name"], &kept["forceReleaseCount"]),
            (&session["name"], &json!(2))
        );
        assert_eq!(kept["forceReleased"], json!(shown));
    }
}

#[tokio::test]
async fn a_deadlock_is_shown_only_to_those_who_may_read_all_its_locks() {
    let server = Server::start(Answer::Apply).await;
    for (number, owner) in [(1, "ann"), (2, "bob")] {
        let step = SessionStep::Open {
            ttl_ms: 60_000,
            description: Description {
                owner: Owner::new(owner).ok(),
                metadata: None,
            },
            idempotency: None,
        };
        let (caller, id) = (ACME, SessionId([number; 16]));
        let open = Box::new(SessionCommand { caller, id, step });
        server.fake.apply(Action::Session(open));
    }
    for (number, key) in [(1, "in/a"), (2, "out"), (1, "out"), (2, "in/a")] {
        let mut claim = Claim::exclusive(Key::new(key).unwrap(), 5_000);
        claim.options.session = Some(SessionId([number; 16]));
        server.fake.apply(Action::Acquire(Acquire {
            caller: ACME,
            claim,
            holder: Holder::new(&format!("u{number}")).unwrap(),
            retry_attempts: 1,
            window_ms: 60_000,
            fifo: false,
            idempotency: None,
        }));
    }
    server.fake.advance(1_500);
    let (all, scoped) = (
        server.acme_key(None).await,
        server.acme_key(Some("in/")).await,
    );
    let get = async |path, key| server.call("GET", path, key, None).await;
    let ann = json!({ "fencingToken": 2, "heldFor": 1500, "session": "ses_1", "owner": "ann" });
    let cycle = json!([
        { "key": "in/a", "depth": 0, "blocker": ann,
          "waiter": { "ticket": 4, "waited": 1500, "session": "ses_2", "owner": "bob" } },
        { "key": "out", "depth": 1,
          "waiter": { "ticket": 3, "waited": 1500, "session": "ses_1", "owner": "ann" },
          "blocker": { "fencingToken": 3, "heldFor": 1500, "session": "ses_2", "owner": "bob" } },
    ]);
    let page = |deadlocks: Value| {
        let count = deadlocks.as_array().unwrap().len();
        json!({ "deadlocks": deadlocks, "count": count, "complete": true, "cursor": null })
    };
    let reads = server.fake.linearizable_reads();
    let (list, blockers) = ("/v1/deadlocks", "/v1/blockers?key=in/a");
    assert_eq!(
        get(list, &all).await.json(),
        page(json!([{ "cycle": cycle }]))
    );
    let found = get(blockers, &all).await.json();
    assert_eq!(
        (&found["deadlocked"], &found["deadlock"]["cycle"]),
        (&json!(true), &cycle)
    );
    assert_eq!(server.fake.linearizable_reads(), reads + 2);

    assert_eq!(get(list, API_KEY).await.json(), page(json!([])));
    assert_eq!(get(list, &scoped).await.json(), page(json!([])));
    assert_eq!(get("/v1/blockers?key=out", &scoped).await.status, 403);
    let chain = json!([{ "key": "in/a", "depth": 0, "blocker": ann }]);
    assert_eq!(
        get(blockers, &scoped).await.json(),
        json!({ "chain": chain, "truncated": false, "deadlocked": false, "complete": true })
    );

    let acme = json!([{ "identity": "acme", "cycle": cycle }]);
    for (query, deadlocks) in [
        ("", &acme),
        ("?identity=acme", &acme),
        ("?identity=a", &json!([])),
        ("?cursor=acme", &json!([])),
    ] {
        let reply = (server.admin("GET", &format!("/admin/deadlocks{query}"), None)).await;
        assert_eq!(reply.json(), page(deadlocks.clone()), "{query}");
    }
    let of_acme = "/admin/blockers/acme?key=out";
    assert_eq!(
        server.admin("GET", of_acme, None).await.json()["deadlock"],
        acme[0]
    );
    for path in ["/admin/deadlocks", of_acme] {
        assert_eq!(get(path, &all).await.status, 401);
    }
}
