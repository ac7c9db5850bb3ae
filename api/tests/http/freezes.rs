//! Adding, listing and removing freezes.

mod admit;
mod effects;

use evermind_lock::command::Action;
use evermind_lock::freeze::{AddFreeze, FreezeKey, FreezeTarget};
use evermind_lock::names::{FreezeId, Key, Reason, TenantId};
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

async fn list(server: &Server, bearer: &str, query: &str) -> Reply {
    let path = format!("/v1/freezes?{query}");
    server.call("GET", &path, bearer, None).await
}

async fn change(server: &Server, bearer: &str, id: &str, body: Value) -> Reply {
    server
        .call(
            "PATCH",
            &format!("/v1/freezes/{id}"),
            bearer,
            Some(&body.to_string()),
        )
        .await
}

async fn remove(server: &Server, bearer: &str, id: &str) -> Reply {
    server
        .call("DELETE", &format!("/v1/freezes/{id}"), bearer, None)
        .await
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
async fn a_freeze_is_changed_and_removed_by_its_id_and_every_change_is_audited() {
    let server = Server::start(Answer::Apply).await;
    let first = json!({"id": "a", "prefix": "deploy/", "owner": "ann", "expiresIn": 60_000});
    let added = add(&server, API_KEY, first).await.json();
    let expected = json!({
        "id": "a", "prefix": "deploy/", "reason": "sale", "owner": "ann", "frozenFor": 0,
        "expiresIn": 60_000,
    });
    assert_eq!(added, expected);
    let exclusive = json!({"id": "b", "prefix": "deploy/", "exclusive": true});
    let second = add(&server, API_KEY, exclusive).await;
    assert_eq!(second.error(), (409, "freeze_conflict"));
    assert_eq!(second.json()["freeze"], expected);
    assert!(second.message().contains("of ann"), "{second:?}");

    server.fake.advance(500);
    let changes = json!({"reason": "outage", "noExpiry": true});
    let expected = json!({
        "id": "a", "prefix": "deploy/", "reason": "outage", "owner": "ann", "frozenFor": 500,
        "noExpiry": true,
    });
    assert_eq!(
        change(&server, API_KEY, "a", changes).await.json(),
        expected
    );
    let listed = server.admin("GET", "/admin/freezes/tests", None).await;
    assert_eq!(listed.json(), json!({"freezes": [expected]}));
    let removed = server.admin("DELETE", "/admin/freezes/tests/a", None).await;
    assert_eq!(removed.json(), json!({"remaining": []}));

    let audited = server.fake.audited().into_iter();
    let audited = audited.map(|event| format!("{} {}", event.entry.action, event.entry.details));
    assert_eq!(
        audited.collect::<Vec<_>>(),
        [
            r#"add-freeze tenant=tests freeze=a prefix="deploy/" owner="ann" expiresIn=60000 reason="sale""#,
            r#"add-freeze tenant=tests freeze=b prefix="deploy/" owner="key_1" exclusive=true reason="sale""#,
            r#"change-freeze tenant=tests freeze=a expiresIn=none reason="outage" prefix="deploy/""#,
            r#"remove-freeze tenant=tests freeze=a prefix="deploy/""#,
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
        (json!({"key": "a", "id": ""}), "id ", ""),
        (json!({"key": "a", "id": ".."}), "id ", ""),
        (json!({"key": "a", "id": "a/b"}), "id ", ""),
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
    for body in [
        json!({}),
        json!({"key": "b"}),
        json!({"reason": ""}),
        json!({"expiresIn": 1, "noExpiry": true}),
    ] {
        let reply = change(&server, API_KEY, "a", body).await;
        assert_eq!(reply.error(), (400, "invalid_request"), "{reply:?}");
    }
    let soft = add(&server, API_KEY, json!({"key": "a/", "softFail": true})).await;
    assert_eq!(soft.error(), (200, "invalid_request"));
    assert!(server.fake.commands().is_empty());
}

#[tokio::test]
async fn lists_and_removals_show_the_freezes_that_overlap() {
    let server = Server::start(Answer::Apply).await;
    for body in [
        json!({"id": "all", "all": true}),
        json!({"id": "prefix", "prefix": "a/"}),
        json!({"id": "key", "key": "a"}),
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
        let listed = list(&server, API_KEY, query).await.json();
        assert_eq!(targets(&listed["freezes"]), expected, "{query}");
    }
    for (id, expected) in [
        ("all", &["a/*", "a", "a/1"][..]),
        ("prefix", &["a/1"]),
        ("prefix", &["a/1"]),
        ("key", &[]),
    ] {
        let reply = remove(&server, API_KEY, id).await;
        assert_eq!(targets(&reply.json()["remaining"]), expected, "{id}");
    }
}

#[tokio::test]
async fn an_api_key_needs_the_permission_and_stays_inside_its_prefix() {
    let server = Server::start(Answer::Apply).await;
    let plain = server.key_with(json!({})).await;
    let blind = server.key_with(json!({"permissions": ["acquire"]})).await;
    let terms = json!({"name": "ops", "prefix": "team/", "permissions": ["freeze"]});
    let team = server.key_with(terms).await;
    for target in [r#""id":"wide","prefix":"te""#, r#""key":"secret""#] {
        let body = format!(r#"{{{target},"reason":"r"}}"#);
        let reply = server.admin("POST", "/admin/freezes/acme", Some(&body));
        assert_eq!(reply.await.status, 200);
    }
    let proposed = server.fake.commands().len();
    for refused in [
        add(&server, &plain, json!({"key": "a"})).await,
        remove(&server, &plain, "wide").await,
        change(&server, &plain, "wide", json!({"expiresIn": 1})).await,
        list(&server, &blind, "").await,
        add(&server, &team, json!({"all": true})).await,
        add(&server, &team, json!({"prefix": "team"})).await,
        list(&server, &team, "key=secret").await,
        list(&server, &team, "prefix=s").await,
    ] {
        assert_eq!(refused.error(), (403, "forbidden"), "{refused:?}");
    }
    assert_eq!(server.fake.commands().len(), proposed);
    for refused in [
        remove(&server, &team, "wide").await,
        change(&server, &team, "wide", json!({"expiresIn": 1})).await,
    ] {
        assert_eq!(refused.error(), (403, "forbidden"), "{refused:?}");
    }
    assert_eq!(
        remove(&server, API_KEY, "wide").await.error(),
        (404, "freeze_not_found")
    );
    let added = add(&server, &team, json!({"prefix": "team/"})).await;
    assert_eq!(added.json()["owner"], "ops");
    for (bearer, expected) in [
        (team.as_str(), &["te*", "team/*"][..]),
        (plain.as_str(), &["te*", "team/*", "secret"]),
        (API_KEY, &[]),
    ] {
        let listed = list(&server, bearer, "").await.json();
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
    let path = format!("{path}/sale");
    let removed = server.admin("DELETE", &path, None).await;
    assert_eq!(removed.error(), (404, "freeze_not_found"));
}

#[tokio::test]
async fn an_operator_lists_the_freezes_of_all_tenants_in_pages() {
    let server = Server::start(Answer::Apply).await;
    let page = async |query: &str| {
        let path = format!("/admin/freezes{query}");
        let page = server.admin("GET", &path, None).await.json();
        let tenants = page["tenants"].as_array().unwrap().iter();
        let counts = tenants.map(|it| json!([it["identity"], targets(&it["freezes"]).len()]));
        json!([counts.collect::<Value>(), page["cursor"]])
    };
    assert_eq!(page("").await, json!([[], null]));
    for (tenant, count) in [("acme", 1_000), ("tests", 1)] {
        for number in 0..count {
            let name = number.to_string();
            server.fake.apply(Action::AddFreeze(AddFreeze {
                caller: None,
                key: FreezeKey {
                    tenant: TenantId::new(tenant).unwrap(),
                    id: FreezeId::new(&name).unwrap(),
                },
                target: FreezeTarget::Key(Key::new(&name).unwrap()),
                owner: None,
                reason: Reason::new("sale").unwrap(),
                duration_ms: 60_000,
                is_exclusive: false,
            }));
        }
    }
    assert_eq!(page("").await, json!([[["acme", 1_000]], "acme"]));
    assert_eq!(page("?cursor=acme").await, json!([[["tests", 1]], null]));
    assert_eq!(server.get("/admin/freezes").await.status, 401);
}
