//! Adding, listing and removing freezes.

mod effects;

use serde_json::{Value, json};

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{Reply, Server};

/// Adds a freeze with the reason `sale`, unless `body` has another one.
async fn add(server: &Server, bearer: &str, mut body: Value) -> Reply {
    let fields = body.as_object_mut().unwrap();
    fields.entry("reason").or_insert(json!("sale"));
    let body = body.to_string();
    server
        .call("POST", "/v1/freezes", bearer, Some(&body))
        .await
}

async fn send(server: &Server, bearer: &str, method: &str, query: &str) -> Reply {
    let path = format!("/v1/freezes?{query}");
    server.call(method, &path, bearer, None).await
}

/// Returns the keys of a list of freezes, and its prefixes followed by `*`.
fn targets(freezes: &Value) -> Vec<String> {
    let target = |freeze: &Value| match freeze["prefix"].as_str() {
        Some(prefix) => format!("{prefix}*"),
        None => freeze["key"].as_str().unwrap().to_owned(),
    };
    freezes.as_array().unwrap().iter().map(target).collect()
}

#[tokio::test]
async fn a_target_has_one_freeze_and_every_change_is_audited() {
    let server = Server::start(Answer::Apply).await;
    let first = json!({"prefix": "deploy/", "owner": "ann", "expiresIn": 60_000});
    let added = add(&server, API_KEY, first).await.json();
    let expected = json!({
        "prefix": "deploy/", "reason": "sale", "owner": "ann", "frozenFor": 0, "expiresIn": 60_000,
    });
    assert_eq!(added, expected);
    let second = add(&server, API_KEY, json!({"prefix": "deploy/"})).await;
    assert_eq!(second.error(), (409, "already_frozen"));
    assert_eq!(second.json()["freeze"], expected);
    assert!(second.message().contains("by ann"), "{second:?}");

    server.fake.advance(500);
    let replace = json!({"prefix": "deploy/", "reason": "outage", "replace": true});
    let expected = json!({
        "prefix": "deploy/", "reason": "outage", "owner": "key_1", "frozenFor": 500,
        "noExpiry": true,
    });
    assert_eq!(add(&server, API_KEY, replace).await.json(), expected);
    let listed = server.admin("GET", "/admin/freezes/tests", None).await;
    assert_eq!(listed.json(), json!({"freezes": [expected]}));
    let path = "/admin/freezes/tests?prefix=deploy/";
    let removed = server.admin("DELETE", path, None).await;
    assert_eq!(removed.json(), json!({"remaining": []}));

    let audited = server.fake.audited().into_iter();
    let audited = audited.map(|event| format!("{} {}", event.entry.action, event.entry.details));
    assert_eq!(
        audited.collect::<Vec<_>>(),
        [
            r#"add-freeze tenant=tests prefix="deploy/" owner="ann" expiresIn=60000 reason="sale""#,
            r#"add-freeze tenant=tests prefix="deploy/" owner="key_1" reason="sale""#,
            r#"add-freeze tenant=tests prefix="deploy/" owner="key_1" replace=true reason="outage""#,
            r#"remove-freeze tenant=tests prefix="deploy/""#,
        ]
    );
}

#[tokio::test]
async fn an_invalid_field_is_named_and_nothing_is_proposed() {
    let server = Server::start(Answer::Apply).await;
    for (body, start, hint) in [
        (json!({}), "one of `key`", ""),
        (json!({"all": false}), "one of `key`", ""),
        (json!({"key": "a", "all": true}), "`key`, `prefix`", ""),
        (json!({"key": ""}), "key ", ""),
        (json!({"key": "deploy/"}), "key ", "`prefix`"),
        (json!({"key": "deploy/*"}), "key ", "`prefix`"),
        (json!({"prefix": ""}), "prefix ", "`all`"),
        (json!({"prefix": "*"}), "prefix ", "`all`"),
        (json!({"prefix": "a".repeat(513)}), "prefix ", ""),
        (json!({"key": "a", "reason": ""}), "reason ", ""),
        (json!({"key": "a", "reason": null}), "reason ", ""),
        (json!({"key": "a", "owner": "a\nb"}), "owner ", ""),
        (json!({"key": "a", "expiresIn": 0}), "expiresIn ", ""),
        (json!({"key": "a", "expiresIn": u64::MAX}), "expiresIn ", ""),
    ] {
        let reply = add(&server, API_KEY, body).await;
        let message = reply.message();
        let is_explained = message.starts_with(start) && message.contains(hint);
        assert!(reply.status == 400 && is_explained, "{reply:?}");
    }
    for query in [
        "",
        "key=",
        "prefix=",
        "all",
        "all=false",
        "key=a/",
        "prefix=a*",
        "key=a&key=b",
        "key=a&prefix=a",
        "prefix=&all=true",
        "prefx=a&all=true",
    ] {
        let reply = send(&server, API_KEY, "DELETE", query).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{query}");
    }
    let soft = add(&server, API_KEY, json!({"key": "a/", "softFail": true})).await;
    assert_eq!(soft.error(), (200, "invalid_request"));
    assert!(server.fake.commands().is_empty());
}

#[tokio::test]
async fn lists_and_removals_show_the_freezes_that_overlap() {
    let server = Server::start(Answer::Apply).await;
    for body in [
        json!({"all": true}),
        json!({"prefix": "a/"}),
        json!({"key": "a"}),
        json!({"key": "a/1"}),
    ] {
        assert_eq!(add(&server, API_KEY, body).await.status, 200);
    }
    for (query, expected) in [
        ("", &["*", "a/*", "a", "a/1"][..]),
        ("key=a", &["*", "a"]),
        ("key=a/2", &["*", "a/*"]),
        ("prefix=a/", &["*", "a/*", "a/1"]),
    ] {
        let listed = send(&server, API_KEY, "GET", query).await.json();
        assert_eq!(targets(&listed["freezes"]), expected, "{query}");
    }
    for (query, status, expected) in [
        ("prefix=a", 404, &["*", "a/*", "a", "a/1"][..]),
        ("all=true", 200, &["a/*", "a", "a/1"]),
        ("key=a/2", 404, &["a/*"]),
        ("prefix=a/", 200, &["a/1"]),
        ("key=a", 200, &[]),
        ("key=a", 404, &[]),
    ] {
        let reply = send(&server, API_KEY, "DELETE", query).await;
        assert_eq!(reply.status, status, "{query}");
        assert_eq!(targets(&reply.json()["remaining"]), expected, "{query}");
    }
}

#[tokio::test]
async fn an_api_key_needs_the_permission_and_stays_inside_its_prefix() {
    let server = Server::start(Answer::Apply).await;
    let plain = server.key_with(json!({})).await;
    let blind = server.key_with(json!({"permissions": ["acquire"]})).await;
    let terms = json!({"name": "ops", "prefix": "team/", "permissions": ["freeze"]});
    let team = server.key_with(terms).await;
    for target in [r#""prefix":"te""#, r#""key":"secret""#] {
        let body = format!(r#"{{{target},"reason":"r"}}"#);
        let reply = server.admin("POST", "/admin/freezes/acme", Some(&body));
        assert_eq!(reply.await.status, 200);
    }
    let proposed = server.fake.commands().len();
    for refused in [
        add(&server, &plain, json!({"key": "a"})).await,
        send(&server, &plain, "DELETE", "key=secret").await,
        send(&server, &blind, "GET", "").await,
        add(&server, &team, json!({"all": true})).await,
        add(&server, &team, json!({"prefix": "team"})).await,
        send(&server, &team, "DELETE", "prefix=te").await,
        send(&server, &team, "GET", "key=secret").await,
        send(&server, &team, "GET", "prefix=s").await,
    ] {
        assert_eq!(refused.error(), (403, "forbidden"), "{refused:?}");
    }
    assert_eq!(server.fake.commands().len(), proposed);
    let added = add(&server, &team, json!({"prefix": "team/"})).await;
    assert_eq!(added.json()["owner"], "ops");
    for (bearer, expected) in [
        (team.as_str(), &["te*", "team/*"][..]),
        (plain.as_str(), &["te*", "team/*", "secret"]),
        (API_KEY, &[]),
    ] {
        let listed = send(&server, bearer, "GET", "").await.json();
        assert_eq!(targets(&listed["freezes"]), expected);
    }
}

#[tokio::test]
async fn a_tenant_without_a_licence_cannot_be_frozen() {
    let server = Server::start(Answer::Apply).await;
    let (path, body) = ("/admin/freezes/tsets", r#"{"all":true,"reason":"r"}"#);
    let refused = server.admin("POST", path, Some(body)).await;
    assert_eq!(refused.error(), (400, "invalid_request"));
    let listed = server.admin("GET", path, None).await;
    assert_eq!(listed.json()["freezes"], json!([]));
    let path = format!("{path}?all=true");
    let removed = server.admin("DELETE", &path, None).await;
    assert_eq!(removed.error(), (404, "freeze_not_found"));
}
