//! A token acts as the API key of its rule, and only an operator decides which.

use serde_json::{Value, json};

use super::issuer::Issuer;
use super::team::{SUBJECT, Team, assert_problem, try_lock};
use super::{cases, changes, expiry, run_cases};
use crate::harness::cluster::NODES;
use crate::harness::http::Request;
use crate::harness::redis::Reply;
use crate::harness::{TestCluster, until};

#[test]
fn a_token_acts_as_the_api_key_of_its_rule() {
    let cases = cases![
        the_licence_and_the_terms_apply,
        a_new_rule_works_on_every_node_immediately,
        rules_overlap_only_if_they_treat_tokens_alike,
        a_token_that_matches_different_rules_is_refused,
        only_an_operator_creates_a_rule,
        an_invalid_rule_is_refused,
        an_issuer_and_audience_belong_to_one_licence,
        the_subject_is_the_default_owner_and_is_audited,
        a_token_has_up_to_16_kib_and_opens_no_console,
        expiry::streams_and_connections_end_with_their_token,
        expiry::a_wait_and_a_lock_outlive_their_token,
        expiry::clients_outlive_one_of_two_alike_rules,
        expiry::deleting_a_rule_equals_deleting_a_key,
        changes::new_signing_keys_keep_the_api_key,
        changes::waiters_return_to_their_positions,
        changes::streams_and_connections_follow_their_token,
        changes::streams_and_connections_end_with_their_signing_key,
    ];
    run_cases(&TestCluster::start_with_redis(&[]), cases);
}

fn the_licence_and_the_terms_apply(cluster: &TestCluster) {
    let mut team = Team::new(cluster, Issuer::start());
    team.licence = cluster.licence("small", &json!({ "identity": "small", "limit": 2 }));
    let id = team.trust(&json!({}), &json!({ "prefix": "ci/" }));
    let read_only = json!({ "permissions": ["read"] });
    team.trust(&json!({ "subject": "auditor" }), &read_only);
    let client = cluster.client_with(2, &team.token());
    let reader = cluster.client_with(3, &team.token_with(&json!({ "sub": "auditor" })));
    let fencing_token = client.take("ci/a", "u", 600_000).token();

    assert_eq!(reader.get("/v1/locks?key=ci/a").text("apiKey"), id);
    assert_eq!(cluster.client(1).get("/v1/locks?key=ci/a").status, 404);
    assert_problem(&try_lock(&client), 403, "forbidden", "prefix");
    assert_problem(&try_lock(&reader), 403, "forbidden", "acquire");
    let force = format!("/v1/locks?key=ci/a&fencingToken={fencing_token}");
    let forced = client.send(&Request::new("DELETE", force).bearer(&client.api_key));
    assert_problem(&forced, 403, "forbidden", "force");

    assert_eq!(cluster.used(1, &team.licence), 1);
    let acquire = json!({ "op": "acquire", "body": { "key": "ci/b" } });
    let batch = client.post("/v1/batch", &json!([acquire]));
    assert_eq!(batch.json()[0]["status"], 200, "{batch}");
    assert_eq!(cluster.used(1, &team.licence), 2);
    assert_eq!(client.acquire(&json!({ "key": "ci/c" })).status, 402);

    let path = format!("/admin/licences/{}", team.licence.id);
    assert_eq!(cluster.admin(1, "DELETE", &path, &Value::Null).status, 204);
    let revoked = client.acquire(&json!({ "key": "ci/c" }));
    assert_problem(&revoked, 403, "licence_inactive", "");
}

fn a_new_rule_works_on_every_node_immediately(cluster: &TestCluster) {
    for node in NODES {
        let team = Team::new(cluster, Issuer::start());
        let token = team.token();
        team.refuses(&token, "`iss`");
        let rule = team.rule(&json!({}), &json!({}));
        let created = cluster.admin(node, "POST", &team.rules_path(), &rule);
        assert_eq!(created.status, 201, "{created}");
        team.accepts(&token);
    }
}

fn rules_overlap_only_if_they_treat_tokens_alike(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let exact = json!({ "subject": SUBJECT });
    let wide = team.trust(&json!({}), &json!({}));
    let narrow = team.trust(&exact, &json!({}));
    let tightened = team.try_trust(&exact, &json!({ "prefix": "p/", "replaces": narrow }));
    assert_problem(&tightened, 409, "cluster_conflict", &wide);
    let client = cluster.client_with(1, &team.token());
    client.take("a", "u", 600_000);
    assert_eq!(client.get("/v1/locks/a").text("apiKey"), wide);
    team.delete(&wide);
    client.take("b", "u", 600_000);
    assert_eq!(client.get("/v1/locks/b").text("apiKey"), narrow);
}

fn a_token_that_matches_different_rules_is_refused(cluster: &TestCluster) {
    let mut team = Team::new(cluster, Issuer::start());
    let tenant = json!({ "identity": "ambiguous" });
    team.licence = cluster.licence("first", &tenant);
    let group = |name: &str| json!({ "claims": { "groups": name } });
    let id = team.trust(&group("a"), &json!({}));
    team.trust(&group("alike"), &json!({}));
    let refuses = |team: &Team<'_>, claims: Value, other: &str| {
        let token = team.token_with(&claims);
        await_refusal(team, &token);
        team.refuses(&token, &format!("{id} and {other}"));
    };
    let mut inline = group("d");
    inline["jwks"] = json!({ "keys": [team.key.jwk()] }).to_string().into();
    for (rule, terms) in [
        (group("b"), json!({ "prefix": "p/" })),
        (group("c"), json!({ "permissions": ["read"] })),
        (inline, json!({})),
    ] {
        let claims = json!({ "groups": ["a", rule["claims"]["groups"]] });
        refuses(&team, claims, &team.trust(&rule, &terms));
    }
    team.accepts(&team.token_with(&json!({ "groups": ["a", "alike"] })));

    for (name, tenant) in [("same-tenant", tenant), ("other-tenant", json!({}))] {
        team.licence = cluster.licence(name, &tenant);
        let other = team.trust(&json!({ "audience": name }), &json!({}));
        let claims = json!({ "groups": "a", "aud": ["evermind", name] });
        refuses(&team, claims, &other);
    }
}

/// A follower accepts a token by its old rules until it has applied the new rule.
fn await_refusal(team: &Team<'_>, token: &str) {
    for node in NODES {
        let client = team.cluster.client_with(node, token);
        until("the node has the second rule", super::SOON, || {
            (try_lock(&client).status == 401).then_some(())
        });
    }
}

fn only_an_operator_creates_a_rule(cluster: &TestCluster) {
    let (team, trap) = (Team::new(cluster, Issuer::start()), Issuer::start());
    let all = json!({ "permissions": ["acquire", "read", "force", "long_lease", "freeze"] });
    team.trust(&json!({}), &all);
    let rule = team.rule(&json!({ "issuer": trap.url }), &json!({}));
    let api_key = cluster.make_key(1, &team.licence);
    for secret in [&api_key, &team.licence.key, &team.token()] {
        let answer = (cluster.client_with(1, secret)).post(&team.rules_path(), &rule);
        assert_eq!(answer.status, 401, "{answer}");
    }
    // A tenant creates its own API keys here.
    let body = json!({ "licenceKey": team.licence.key, "trustRule": rule["trustRule"] });
    cluster.client(1).send(&Request::json("/api-key", &body));
    team.refuses(&team.token_with(&json!({ "iss": trap.url })), "`iss`");
    assert_eq!(trap.connections(), 0);
}

fn an_invalid_rule_is_refused(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    for (changes, text) in [
        (json!({ "audience": null }), "audience is required"),
        (json!({ "subject": "repo:acme*" }), "subject"),
        (json!({ "claim": {} }), "may have the fields"),
        (json!({ "claims": "ref" }), "claims must be an object"),
        (json!({ "claims": { "ref": 1 } }), "ref must be a string"),
    ] {
        let answer = team.try_trust(&changes, &json!({}));
        assert_problem(&answer, 400, "invalid_request", text);
    }
    let rule = team.rule(
        &json!({ "claims": { "ref": "a", "twin": "b" } }),
        &json!({}),
    );
    let request = Request::post(team.rules_path(), rule.to_string().replace("twin", "ref"));
    let request = request.with("Content-Type", "application/json");
    let answer = cluster
        .client(1)
        .send(&request.bearer(&cluster.admin_token));
    assert_problem(&answer, 400, "invalid_request", "duplicate field ref");
}

fn an_issuer_and_audience_belong_to_one_licence(cluster: &TestCluster) {
    let [first, second] = [(); 2].map(|()| Team::new(cluster, Issuer::start()));
    let id = first.trust(&json!({}), &json!({}));
    let rival = json!({ "issuer": first.issuer.url, "subject": "repo:rival/*" });
    for (team, rule) in [(&first, &json!({})), (&second, &rival)] {
        let answer = team.try_trust(rule, &json!({}));
        assert_problem(&answer, 409, "cluster_conflict", &id);
    }
    first.delete(&id);
    second.trust(&rival, &json!({}));
}

fn the_subject_is_the_default_owner_and_is_audited(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let all = json!({ "permissions": ["acquire", "read", "force", "long_lease", "freeze"] });
    team.trust(&json!({}), &all);
    let subject = "repo:acme/audited";
    let client = cluster.client_with(2, &team.token_with(&json!({ "sub": subject })));
    let owner = |key: &str| client.get(&format!("/v1/locks/{key}")).text("owner");

    let fencing_token = client.take("lock", "u", 600_000).token();
    let session = client.post("/v1/sessions", &json!({ "ttl": 600_000 }));
    let sessions = client.get("/v1/sessions");
    assert_eq!(
        sessions.json()["sessions"][0]["owner"],
        subject,
        "{sessions}"
    );
    client.acquire(&json!({ "key": "in-session", "session": session.text("id") }));
    let freeze = client.post("/v1/freezes", &json!({ "key": "frozen", "reason": "sale" }));
    assert_eq!(freeze.text("owner"), subject);
    let acquire = json!({ "op": "acquire", "body": { "key": "batch", "lease": 600_000 } });
    client.post("/v1/batch", &json!([acquire]));
    let mut redis = cluster.redis_with(3, &client.api_key);
    assert_eq!(redis.call("SET redis v NX PX 600000"), Reply::ok());
    for key in ["lock", "in-session", "batch", "redis"] {
        assert_eq!(owner(key), subject, "{key}");
    }

    client.acquire(&json!({ "key": "named", "owner": "ann", "lease": 600_000 }));
    assert_eq!(owner("named"), "ann");
    let session = client.post("/v1/sessions", &json!({ "ttl": 600_000, "owner": "bob" }));
    client.acquire(&json!({ "key": "inherited", "session": session.text("id") }));
    assert_eq!(owner("inherited"), "bob");
    // The limit of 128 bytes falls inside a character.
    let long = format!("repo:acme/{}", "é".repeat(100));
    let token = team.token_with(&json!({ "sub": long }));
    cluster.client_with(1, &token).take("long", "u", 600_000);
    assert_eq!(owner("long"), format!("{}…", &long[..124]));

    let force = format!("/v1/locks?key=lock&fencingToken={fencing_token}");
    let forced = client.send(&Request::new("DELETE", force).bearer(&client.api_key));
    assert_eq!(forced.status, 200, "{forced}");
    let audit = cluster.admin(1, "GET", "/admin/audit?limit=1000", &Value::Null);
    let events = audit.json()["events"].as_array().unwrap().clone();
    let text = format!("subject=\"{subject}\"");
    let has_subject = |event: &&Value| event["details"].as_str().unwrap().contains(&text);
    assert_eq!(events.iter().filter(has_subject).count(), 2, "{audit}");
}

fn a_token_has_up_to_16_kib_and_opens_no_console(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let padded = |bytes: usize| team.token_with(&json!({ "groups": "g".repeat(bytes) }));
    let large = padded(11_950);
    assert!((16_000..=16_384).contains(&large.len()), "{}", large.len());
    team.accepts(&large);
    assert_eq!(cluster.redis_with(2, &large).call("GET k"), Reply::Null);
    let answer = try_lock(&cluster.client_with(1, &padded(12_300)));
    assert!(matches!(answer.status, 401 | 431), "{answer}");

    // A login would outlive the token.
    let api_key = cluster.make_key(1, &team.licence);
    for (secret, is_accepted) in [(api_key, true), (team.token(), false)] {
        let login = Request::json("/console/session", &json!({ "secret": secret }));
        for request in [login, Request::post("/console/ticket", "").bearer(&secret)] {
            let answer = (cluster.client(1)).send(&request.with("x-evermind-console", "1"));
            assert_eq!(answer.status == 200, is_accepted, "{answer}");
        }
    }
}
