//! Attacks on headers and claims. Unless noted, the issuer has really signed these tokens.

use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::jwt::Key;
use crate::tokens::issuer::{DISCOVERY, Issuer, JWKS};
use crate::tokens::team::{LEEWAY_S, Team, now_s};

fn with_header(team: &Team<'_>, changes: &Value) -> String {
    team.key.sign_with(changes, &team.claims(&json!({})))
}

pub(super) fn s2_6_s3_7_other_encodings_than_utf_8(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let header = team.key.header().to_string();
    let claims = team.claims(&json!({ "sub": "repo:acme/é" })).to_string();
    team.accepts(&team.key.sign_bytes(&header, &claims));
    let encodings: [fn(&str) -> Vec<u8>; 4] = [
        |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        |text| (text.chars().flat_map(|c| u32::from(c).to_be_bytes())).collect(),
        |text| format!("\u{feff}{text}").into_bytes(),
    ];
    for encode in encodings {
        // With such a header, the text may not even look like a token.
        team.refuses(&team.key.sign_bytes(encode(&header), &claims), "");
        team.refuses(&team.key.sign_bytes(&header, encode(&claims)), "malformed");
    }
    let latin_1: Vec<u8> = claims.chars().map(|c| c.try_into().unwrap()).collect();
    team.refuses(&team.key.sign_bytes(&header, latin_1), "malformed");
}

/// RFC 7519, section 4: a parser must refuse a duplicate, or use the last value.
pub(super) fn s2_6_duplicate_members(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let (header, claims) = (team.key.header(), team.claims(&json!({})));
    let append =
        |object: &Value, member: &str| object.to_string().replace('}', &format!(",{member}}}"));
    let sign = |member| (team.key).sign_bytes(header.to_string(), append(&claims, member));
    team.accepts(&sign(r#""other":1"#));
    for member in [
        r#""sub":"repo:evil/app""#,
        r#""s\u0075b":"repo:evil/app""#,
        r#""aud":"other""#,
        r#""iss":"https://evil.example""#,
        r#""exp":1"#,
    ] {
        team.refuses(&sign(member), "");
    }
    let none = append(&header, r#""alg":"none""#);
    team.refuses(&team.key.sign_bytes(none, claims.to_string()), "");
}

pub(super) fn s2_7_s3_9_another_audience(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    team.accepts(&team.token_with(&json!({ "aud": ["vault", "evermind"] })));
    let audiences = json!([
        "vault", "Evermind", "evermind2", "vault evermind", "", "*", ["vault"], [], [["evermind"]],
        { "evermind": true }, true, null
    ]);
    for audience in audiences.as_array().unwrap() {
        team.refuses(&team.token_with(&json!({ "aud": audience })), "`aud`");
    }
}

pub(super) fn s2_7_s3_8_the_key_of_another_trusted_issuer(cluster: &TestCluster) {
    let (victim, attacker) = (Team::trusted(cluster), Team::trusted(cluster));
    victim.accepts(&victim.token());
    attacker.accepts(&attacker.token());
    // Both keys have the same id.
    let as_victim = json!({ "iss": victim.issuer.url });
    victim.refuses(&attacker.token_with(&as_victim), "signature");
    let url = &victim.issuer.url;
    let issuers = json!([format!("{url}/"), url.to_uppercase(), [url], "", null]);
    for issuer in issuers.as_array().unwrap() {
        victim.refuses(&victim.token_with(&json!({ "iss": issuer })), "`iss`");
    }

    // The attacker's rule names the victim's issuer, but has the attacker's key.
    let jwks = json!({ "keys": [attacker.key.jwk()] }).to_string();
    let rule = json!({ "issuer": url, "audience": "attacker", "jwks": jwks });
    attacker.trust(&rule, &json!({ "prefix": "attacker/" }));
    victim.refuses(&attacker.token_with(&as_victim), "signature");
    let both = json!({ "iss": url, "aud": ["evermind", "attacker"] });
    let answer =
        (cluster.client_with(1, &attacker.token_with(&both))).acquire(&json!({ "key": "k" }));
    assert!(matches!(answer.status, 401 | 403), "{answer}");
}

pub(super) fn s3_8_another_subject(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    team.accepts(&team.token_with(&json!({ "sub": "repo:acme/x" })));
    let subjects = json!([
        "repo:acme-evil/app",
        "repo:evil/repo:acme/app",
        "repo:ACME/app",
        "repo:acme/",
        "\nrepo:acme/app",
        "",
        ["repo:acme/app"],
        7,
        null
    ]);
    for subject in subjects.as_array().unwrap() {
        team.refuses(&team.token_with(&json!({ "sub": subject })), "`sub`");
    }
}

pub(super) fn s2_8_s3_11_another_type(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    for typ in [json!(null), json!("JWT"), json!("at+jwt"), json!("JOSE")] {
        team.accepts(&with_header(&team, &json!({ "typ": typ })));
    }
    for typ in ["secevent+jwt", "logout+jwt", "dpop+jwt", "JWT2", ""] {
        team.refuses(&with_header(&team, &json!({ "typ": typ })), "`typ`");
    }
}

/// A rule's claims separate the kinds of tokens of an issuer that gives them all one type.
pub(super) fn s2_8_s3_12_another_kind_of_token(cluster: &TestCluster) {
    let team = Team::new(cluster, Issuer::start());
    let claims = json!({ "token_use": "access", "/job/protected": "true" });
    team.trust(&json!({ "claims": claims }), &json!({}));
    let token = |kind: Value, job| team.token_with(&json!({ "token_use": kind, "job": job }));
    let protected = json!({ "protected": true });
    team.accepts(&token(json!("access"), &protected));
    team.refuses(&token(json!("id"), &protected), "token_use");
    team.refuses(&token(json!(null), &protected), "token_use");
    let unprotected = json!({ "protected": false });
    team.refuses(&token(json!("access"), &unprotected), "/job/protected");
}

pub(super) fn s2_9_s3_10_injection_through_kid(cluster: &TestCluster) {
    let (team, trap) = (Team::trusted(cluster), Issuer::start());
    team.accepts(&team.token());
    let cases = [
        "../../../../dev/null",
        "k1' OR '1'='1",
        "k1\0",
        "k1\r\nX-Injected: 1",
        "*",
        &trap.url,
        &"k".repeat(8_000),
    ];
    // Each may wait for a fetch of the keys.
    std::thread::scope(|scope| {
        for id in cases {
            let token = with_header(&team, &json!({ "kid": id }));
            let team = &team;
            scope.spawn(move || team.refuses(&token, "`kid`"));
        }
    });
    let paths = team.issuer.paths();
    let is_usual = |path: &String| path == DISCOVERY || path == JWKS;
    assert!(paths.iter().all(is_usual), "{paths:?}");
    assert_eq!(trap.connections(), 0);
}

pub(super) fn s2_9_s3_10_keys_and_urls_in_the_token(cluster: &TestCluster) {
    let (team, trap) = (Team::trusted(cluster), Issuer::start());
    let forger = Key::new("forged", "ES256");
    trap.publish(&[forger.jwk()]);
    let url = json!(format!("{}{JWKS}", trap.url));
    for (name, value) in [("jku", &url), ("x5u", &url), ("jwk", &forger.jwk())] {
        for key in [&forger, &team.key] {
            let token = key.sign_with(&json!({ name: value }), &team.claims(&json!({})));
            team.refuses(&token, name);
        }
    }
    let unknown_issuer = team.claims(&json!({ "iss": trap.url }));
    team.refuses(&forger.sign(&unknown_issuer), "`iss`");
    // This token waits for a fetch, so a fetch from the trap would have begun by now.
    team.refuses(&forger.sign(&team.claims(&json!({}))), "`kid`");
    assert_eq!(trap.connections(), 0);
}

/// RFC 7515, section 4.1.11.
pub(super) fn s3_3_critical_extensions(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    team.accepts(&with_header(&team, &json!({ "extension": [1] })));
    for header in [
        json!({ "crit": ["extension"], "extension": "1" }),
        json!({ "crit": ["b64"], "b64": false }),
        json!({ "crit": [] }),
    ] {
        team.refuses(&with_header(&team, &header), "`crit`");
    }
}

pub(super) fn s3_12_the_period_of_validity(cluster: &TestCluster) {
    let team = Team::trusted(cluster);
    let token = |name: &str, value: &Value| team.token_with(&json!({ name: value }));
    team.accepts(&token("exp", &json!(now_s() - LEEWAY_S / 2)));
    team.accepts(&token("nbf", &json!(now_s() + LEEWAY_S - 2)));
    // RFC 7519, section 2, allows fractions.
    let fraction = format!("{}.5", now_s() + 600);
    team.accepts(&token("exp", &fraction.parse().unwrap()));
    let expiries = json!([
        now_s() - LEEWAY_S - 2,
        0,
        -1,
        null,
        fraction,
        [now_s()],
        true
    ]);
    for expiry in expiries.as_array().unwrap() {
        team.refuses(&token("exp", expiry), "`exp`");
    }
    let starts = json!([now_s() + LEEWAY_S * 2, u64::MAX, 1e300, fraction]);
    for start in starts.as_array().unwrap() {
        team.refuses(&token("nbf", start), "`nbf`");
    }
    // An expiry that overflows a clock must not stop the node.
    for expiry in [json!(u64::MAX), json!(i64::MAX), json!(1e300)] {
        let answer = cluster
            .client_with(1, &token("exp", &expiry))
            .get("/v1/events?wait=1");
        assert!(matches!(answer.status, 200 | 401), "{answer}");
    }
}
