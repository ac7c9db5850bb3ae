//! Checks the routes, parameters, properties and bounds in `api/openapi.json` against the server.

use std::collections::{BTreeMap, BTreeSet};

use evermind_api::{Access, App, Limits};
use evermind_lock::cluster_version::CLUSTER_VERSION_MAX;
use evermind_lock::command::Action;
use evermind_lock::outcome::Outcome;
use serde_json::{Value, json};

use crate::documented::{VALUE, fits};
use crate::support::fake::{Answer, Fake};
use crate::support::fixtures::TESTS;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Server, within};

/// The routes that the document omits: the static pages, the console login, and `/metrics` (see
/// docs/reference/metrics.md).
const ABOUT: [&str; 11] = [
    "/",
    "/console",
    "/console/",
    "/console/session",
    "/console/ticket",
    "/console/{*file}",
    "/openapi.json",
    "/docs",
    "/docs/",
    "/docs/{file}",
    "/metrics",
];

#[tokio::test]
async fn exactly_the_documented_operations_exist() {
    let app = App::new(
        Fake::new(Answer::Grant),
        Limits::default(),
        Access::default(),
    );
    let all: BTreeSet<&str> = app
        .paths()
        .iter()
        .copied()
        .filter(|path| !ABOUT.contains(path))
        .collect();
    let paths = VALUE["paths"].as_object().unwrap();
    assert_eq!(all, paths.keys().map(String::as_str).collect());

    let server = Server::start(Answer::Grant).await;
    for (path, item) in paths {
        // The response to an unsupported method lists the supported ones.
        let reply = server.admin("OPTIONS", path, None).await;
        let methods: BTreeSet<String> = reply
            .header("allow")
            .unwrap()
            .split(',')
            .map(str::to_lowercase)
            .collect();
        let mut documented: BTreeSet<String> = item.as_object().unwrap().keys().cloned().collect();
        if documented.contains("get") {
            documented.insert("head".into());
        }
        assert_eq!(methods, documented, "{path}");
    }
}

/// Sends each request with only its required parameters, and then without each of them.
#[tokio::test]
async fn exactly_the_required_parameters_are_marked_required() {
    let server = Server::start(Answer::Grant).await;
    for (template, item) in VALUE["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().unwrap().iter();
            let required: Vec<_> = parameters
                .filter(|parameter| parameter["in"] == "query" && parameter["required"] == true)
                .map(|parameter| parameter["name"].as_str().unwrap())
                .collect();
            let path = template.replace("sessions/{name}", "sessions/ses_1");
            let path = path.replace(['{', '}'], "");
            let bearer = if path.starts_with("/admin/") {
                ADMIN_TOKEN
            } else {
                API_KEY
            };
            for omitted in required.iter().map(Some).chain([None]) {
                let sent = required.iter().filter(|name| Some(*name) != omitted);
                let mut query: Vec<_> = sent.map(|name| format!("{name}=1")).collect();
                // Otherwise the response is an endless stream.
                query.extend(path.ends_with("/events").then(|| "wait=0".to_owned()));
                let path = format!("{path}?{}", query.join("&"));
                // The query is checked before the body, whose absence is 415.
                let reply = server
                    .call(&method.to_uppercase(), &path, bearer, None)
                    .await;
                assert_eq!(
                    reply.status == 400,
                    omitted.is_some(),
                    "{method} {path}: {reply:?}"
                );
            }
        }
    }
}

/// Returns the credential that a path needs in the `Authorization` header, if any.
fn bearer_for(path: &str) -> &'static str {
    match path.split('/').nth(1) {
        Some("admin") => ADMIN_TOKEN,
        Some("lock" | "v1") => API_KEY,
        _ => "",
    }
}

/// Adds a trust rule whose issuer is down, and waits until the node has noticed that.
async fn add_failing_issuer(server: &Server) {
    let rule = json!({ "issuer": "https://127.0.0.1:1", "audience": "a", "subject": "s" });
    let body = json!({ "trustRule": rule }).to_string();
    let path = "/admin/licences/lic_1/trust-rules";
    let created = server.admin("POST", path, Some(&body)).await;
    assert!(created.status < 300, "{created:?}");
    let is_unnoticed = async || server.get("/v1/cluster").await.json()["failingTrustRules"] == 0;
    within(async { while is_unnoticed().await {} }).await;
}

/// Includes optional properties, which [`crate::documented::check`] allows to be absent.
#[tokio::test]
#[allow(clippy::too_many_lines, reason = "one request for each response type")]
async fn successful_responses_have_every_documented_property() {
    let server = Server::start(Answer::Apply).await;
    let raise = Action::RaiseClusterVersion(CLUSTER_VERSION_MAX);
    assert_eq!(server.fake.apply(raise), Outcome::Done);
    let session = server.post("/v1/sessions", r#"{"ttl":5000}"#).await.json()["id"].clone();
    let in_session = json!({ "key": "lost", "session": session }).to_string();
    let keep_alive = json!({ "session": session }).to_string();
    for acquire in [
        &in_session,
        r#"{"key":"released","uuid":"u"}"#,
        r#"{"key":"semaphore","limit":5}"#,
        r#"{"key":"staged","uuid":"u"}"#,
        r#"{"key":"shared","uuid":"u","mode":"shared"}"#,
        r#"{"key":"delayed","lease":1,"lockDelay":5000}"#,
        r#"{"keys":["several","other"]}"#,
        r#"{"keys":["l","m"],"uuid":"u"}"#,
    ] {
        assert_eq!(server.post("/lock/acquire", acquire).await.status, 200);
    }
    server.fake.queue(TESTS, "tests", &["several"]);
    server.fake.queue(TESTS, "tests", &["other"]);
    server.fake.advance(2);
    add_failing_issuer(&server).await;
    server.gateway.count_refused_script();
    let mut seen: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (request, body, name) in [
        (
            "POST /lock/acquire",
            r#"{"key":"shared","mode":"shared"}"#,
            "AcquireResponse",
        ),
        (
            "POST /lock/extend",
            r#"{"keys":["l","m"],"uuid":"u","extendBy":1}"#,
            "ExtendResponse",
        ),
        (
            "POST /lock/release",
            r#"{"keys":["l","m"],"uuid":"u"}"#,
            "ReleaseResponse",
        ),
        (
            "POST /lock/release",
            r#"{"key":"several","uuid":"queued"}"#,
            "ReleaseResponse",
        ),
        ("POST /v1/sessions", r#"{"ttl":5000}"#, "SessionResponse"),
        (
            "DELETE /admin/locks/tests?key=lost&fencingToken=2",
            "",
            "ForceReleaseResponse",
        ),
        (
            "POST /v1/sessions/keepalive",
            &keep_alive,
            "SessionResponse",
        ),
        ("GET /v1/sessions", "", "SessionsPage"),
        (
            "POST /lock/release",
            r#"{"key":"released","uuid":"u","after":500}"#,
            "ReleaseResponse",
        ),
        ("GET /v1/locks/released", "", "LockView"),
        (
            "POST /lock/acquire",
            r#"{"key":"staged","uuid":"u","adopt":true}"#,
            "AcquireResponse",
        ),
        (
            "POST /lock/extend",
            r#"{"key":"staged","uuid":"u","atLeast":1,"stage":{"number":1,"id":"a","step":"start","lease":5000}}"#,
            "ExtendResponse",
        ),
        (
            "POST /lock/release",
            r#"{"key":"staged","uuid":"u"}"#,
            "ReleaseResponse",
        ),
        ("GET /v1/locks/staged", "", "LockView"),
        ("GET /v1/locks?waiters=true", "", "LocksPage"),
        ("GET /v1/locks/k", "", "LockView"),
        ("GET /v1/locks/semaphore", "", "LockView"),
        ("GET /v1/locks/shared", "", "LockView"),
        (
            "POST /lock/extend",
            r#"{"key":"shared","uuid":"u","extendBy":1}"#,
            "ExtendResponse",
        ),
        (
            "POST /lock/acquire",
            r#"{"anyOf":["k","z"],"uuid":"z","noExpiry":true}"#,
            "AcquireResponse",
        ),
        (
            "POST /lock/extend",
            r#"{"key":"z","uuid":"z","noExpiry":true}"#,
            "ExtendResponse",
        ),
        (
            "POST /v1/freezes",
            r#"{"key":"z","reason":"r","expiresIn":9}"#,
            "Freeze",
        ),
        (
            "POST /v1/freezes",
            r#"{"id":"y","prefix":"y","reason":"r"}"#,
            "Freeze",
        ),
        ("GET /v1/freezes", "", "FreezeList"),
        ("GET /admin/freezes", "", "FreezesPage"),
        ("PATCH /v1/freezes/y", r#"{"expiresIn":9}"#, "Freeze"),
        ("DELETE /v1/freezes/y", "", "RemoveFreezeResponse"),
        ("GET /v1/locks/z", "", "LockView"),
        ("GET /v1/locks/delayed", "", "LockView"),
        ("GET /v1/locks/several", "", "LockView"),
        (
            "DELETE /admin/locks/tests?key=k&fencingToken=1",
            "",
            "ForceReleaseResponse",
        ),
        ("GET /v1/locks/lost", "", "LockView"),
        (
            "DELETE /admin/sessions/tests/ses_1",
            "",
            "ForceCloseResponse",
        ),
        ("GET /v1/cluster", "", "ClusterStatus"),
        ("GET /v1/cluster?commit=true", "", "ClusterStatus"),
        ("GET /v1/optimize?allNodes=true", "", "RetryCosts"),
        ("GET /v1/stats/keys", "", "LockStatistics"),
        ("GET /v1/stats/arrivals?key=k", "", "Arrivals"),
        ("GET /livez", "", "Liveness"),
        ("GET /readyz", "", "Readiness"),
        (
            "POST /api-key",
            r#"{"licenceKey":"evl_right"}"#,
            "ApiKeyResponse",
        ),
        (
            "POST /admin/licences",
            r#"{"name":"a"}"#,
            "CreateLicenceResponse",
        ),
        ("GET /admin/cluster", "", "ClusterStatus"),
        ("GET /admin/licences", "", "LicencesPage"),
        ("GET /admin/licences/lic_1", "", "Licence"),
        ("GET /admin/licences/lic_1/usage", "", "Usage"),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let body = (!body.is_empty()).then_some(body);
        let reply = server.call(method, path, bearer_for(path), body).await;
        let shown = format!("{method} {path}: {reply:?}");
        assert!(reply.status < 300, "{shown}");
        let answer = reply.json();
        fits(name, &answer, &shown);
        let properties = answer.as_object().unwrap().keys();
        seen.entry(name).or_default().extend(properties.cloned());
    }
    for (name, seen) in seen {
        let documented = VALUE["components"]["schemas"][name]["properties"]
            .as_object()
            .unwrap();
        let documented: BTreeSet<_> = documented.keys().cloned().collect();
        assert_eq!(seen, documented, "{name}");
    }
}

/// Sends each number at its documented bounds and beyond them.
#[tokio::test]
async fn bounds_are_where_they_are_documented() {
    let server = Server::start(Answer::Grant).await;
    for (path, name, plain) in [
        // The limit on the waiting window is lower than the product of the limits on its fields.
        (
            "/lock/acquire",
            "AcquireRequest",
            json!({"key": "k", "retryAttempts": 1, "retryDelay": 0, "lease": 1}),
        ),
        (
            "/lock/extend",
            "ExtendRequest",
            json!({"key": "k", "uuid": "u", "extendBy": 1}),
        ),
        (
            "/lock/release",
            "ReleaseRequest",
            json!({"key": "k", "uuid": "u", "outcome": "success"}),
        ),
        ("/v1/sessions", "SessionRequest", json!({"ttl": 1_000})),
        (
            "/admin/licences",
            "CreateLicenceRequest",
            json!({"name": "n"}),
        ),
        ("/admin/cluster/leader", "LeaderRequest", json!({})),
    ] {
        let schema = &VALUE["components"]["schemas"][name];
        let ask = async |field: &str, value: Value| {
            let mut body = plain.clone();
            body[field] = value;
            if field == "permits" {
                // `permits` may not exceed `limit`.
                body["limit"] = json!(1_000_000);
            }
            if field == "key" && body[field].is_null() {
                // One of the two is required.
                body["keys"] = json!(["a", "b"]);
            }
            if name == "ExtendRequest" && matches!(field, "extendBy" | "atLeast" | "lease") {
                // Exactly one of them is required.
                let other = if field == "extendBy" {
                    "lease"
                } else {
                    "extendBy"
                };
                body[other] = json!(body[field].is_null().then_some(1));
            }
            if name == "AcquireRequest" && field == "fencingToken" {
                body["adopt"] = json!(true);
                body["uuid"] = json!("u");
            }
            if field == "wait" {
                body["retryAttempts"] = Value::Null;
                body["retryDelay"] = Value::Null;
            }
            if field == "session" {
                // A session's locks have no lease of their own.
                body.as_object_mut().unwrap().remove("lease");
            }
            let reply = server
                .call("POST", path, bearer_for(path), Some(&body.to_string()))
                .await;
            // A valid node id need not belong to a member.
            reply.status < 300 || reply.code == "member_not_found"
        };
        for (field, written) in schema["properties"].as_object().unwrap() {
            let shown = format!("{name} {field}");
            let required = schema["required"].as_array();
            let required = required.is_some_and(|names| names.contains(&json!(field)));
            assert_eq!(ask(field, Value::Null).await, !required, "{shown}");
            if let (Some(min), Some(max)) =
                (written["minimum"].as_u64(), written["maximum"].as_u64())
            {
                assert!(
                    ask(field, json!(min)).await && ask(field, json!(max)).await,
                    "{shown}"
                );
                assert!(!ask(field, json!(max + 1)).await, "{shown}");
                assert!(min == 0 || !ask(field, json!(min - 1)).await, "{shown}");
            }
            if let Some(max) = written["maxLength"].as_u64() {
                let long = |length: u64| json!("a".repeat(usize::try_from(length).unwrap()));
                assert!(ask(field, long(max)).await, "{shown}");
                assert!(
                    !ask(field, long(max + 1)).await && !ask(field, long(0)).await,
                    "{shown}"
                );
            }
            for word in written["enum"].as_array().into_iter().flatten() {
                assert!(ask(field, word.clone()).await, "{shown} {word}");
            }
        }
    }
}
