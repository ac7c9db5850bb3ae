//! Attacks on algorithms, keys and signatures.

use aws_lc_rs::hmac;
use data_encoding::{BASE64, HEXLOWER};
use serde_json::{Value, json};

use crate::harness::TestCluster;
use crate::harness::jwt::{Key, base64, encode, with};
use crate::tokens::issuer::Issuer;
use crate::tokens::team::{Team, assert_problem};

/// Creates a team whose issuer publishes `keys` in addition to its own.
fn publishing<'a>(cluster: &'a TestCluster, keys: &[Value]) -> Team<'a> {
    let team = Team::new(cluster, Issuer::start());
    team.issuer.publish(&[keys, &[team.key.jwk()]].concat());
    team.trust(&json!({}), &json!({}));
    // An unusable key must not spoil the set.
    team.accepts(&team.token());
    team
}

fn hs256(team: &Team<'_>, key_id: &str, secret: &[u8]) -> String {
    let header = json!({ "alg": "HS256", "kid": key_id }).to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let claims = team.claims(&json!({})).to_string();
    encode(header, claims, |text| {
        hmac::sign(&key, text).as_ref().into()
    })
}

fn with_signature(token: &str, signature: &[u8]) -> String {
    format!(
        "{}.{}",
        token.rsplit_once('.').unwrap().0,
        base64(signature)
    )
}

pub(super) fn s2_1_s3_2_alg_none(cluster: &TestCluster) {
    let team = publishing(cluster, &[]);
    for alg in ["none", "None", "NONE", "nOnE", ""] {
        let signed = (team.key).sign_with(&json!({ "alg": alg }), &team.claims(&json!({})));
        team.refuses(&signed, "`alg`");
        team.refuses(&with_signature(&signed, b""), "`alg`");
    }
}

pub(super) fn s2_1_s3_1_the_public_key_as_an_hmac_secret(cluster: &TestCluster) {
    let rsa = Key::new("rsa", "RS256");
    // Without `alg` in the key, only the token names an algorithm.
    let jwk = with(rsa.jwk(), &json!({ "alg": null }));
    let team = publishing(cluster, std::slice::from_ref(&jwk));
    team.accepts(&rsa.sign(&team.claims(&json!({}))));
    let pem = format!(
        "-----BEGIN RSA PUBLIC KEY-----\n{}\n-----END RSA PUBLIC KEY-----\n",
        BASE64.encode(rsa.public())
    );
    let text = jwk.to_string();
    for secret in [rsa.public(), pem.as_bytes(), text.as_bytes(), b""] {
        team.refuses(&hs256(&team, "rsa", secret), "`alg`");
    }
    team.refuses(&hs256(&team, "k1", team.key.public()), "`alg`");
}

pub(super) fn s2_1_s3_3_a_changed_token(cluster: &TestCluster) {
    let team = publishing(cluster, &[]);
    let token = team.token();
    // The node may now have the token in a cache.
    team.accepts(&token);
    let other = (team.key).sign_with(&json!({ "typ": "at+jwt" }), &team.claims(&json!({})));
    team.accepts(&other);
    for at in 0..3 {
        let mut parts: Vec<_> = token.split('.').collect();
        parts[at] = other.split('.').nth(at).unwrap();
        team.refuses(&parts.join("."), "signature");
    }
    team.refuses(&with_signature(&token, b""), "signature");
    team.refuses(&token[..token.len() - 2], "signature");
    let forger = Key::new("k1", "ES256");
    team.refuses(&forger.sign(&team.claims(&json!({}))), "signature");
}

pub(super) fn s2_2_s3_5_a_symmetric_key(cluster: &TestCluster) {
    for secret in [&b"secret"[..], &[7; 64]] {
        let jwk = json!({ "kty": "oct", "kid": "shared", "alg": "HS256", "k": base64(secret) });
        let team = Team::new(cluster, Issuer::start());
        team.issuer.publish(std::slice::from_ref(&jwk));
        let created = team.try_trust(&json!({}), &json!({}));
        assert!(created.text("warning").contains("symmetric"), "{created}");
        team.refuses(&hs256(&team, "shared", secret), "`alg`");
        let inline = json!({ "jwks": json!({ "keys": [jwk] }).to_string() });
        let created = team.try_trust(&inline, &json!({}));
        assert_problem(&created, 400, "invalid_request", "symmetric");
    }
}

pub(super) fn s2_3_s3_3_an_encrypted_or_nested_token(cluster: &TestCluster) {
    let team = publishing(cluster, &[]);
    let claims = team.claims(&json!({}));
    let header = json!({ "alg": "RSA-OAEP", "enc": "A256GCM", "kid": "k1" }).to_string();
    let parts = [header.as_bytes(), &[1; 256], &[2; 12], &[3; 99], &[4; 16]];
    team.refuses(&parts.map(base64).join("."), "malformed");
    let encrypted = json!({ "enc": "A256GCM" });
    team.refuses(&team.key.sign_with(&encrypted, &claims), "`enc`");
    let outer = with(team.key.header(), &json!({ "cty": "JWT" })).to_string();
    let inner = encode(r#"{"alg":"none"}"#, claims.to_string(), |_| Vec::new());
    team.refuses(&team.key.sign_bytes(outer, inner), "malformed");
}

pub(super) fn s2_4_s3_6_compression(cluster: &TestCluster) {
    let team = publishing(cluster, &[]);
    let token = (team.key).sign_with(&json!({ "zip": "DEF" }), &team.claims(&json!({})));
    team.refuses(&token, "`zip`");
}

pub(super) fn s2_5_s3_4_invalid_curve_points_and_signatures(cluster: &TestCluster) {
    const P256_ORDER: &[u8] = b"ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551";
    let key = Key::new("point", "ES256");
    let zero = base64([0; 32]);
    for point in [
        json!({ "y": base64([1; 32]) }),
        json!({ "x": zero, "y": zero }),
        json!({ "x": "" }),
        with(Key::new("point", "ES384").jwk(), &json!({ "alg": "ES256" })),
    ] {
        let team = publishing(cluster, &[with(key.jwk(), &point)]);
        team.refuses(&key.sign(&team.claims(&json!({}))), "signature");
    }
    let team = publishing(cluster, &[]);
    // CVE-2022-21449: with r = s = 0 modulo the order, a careless verifier accepts any message.
    for half in [vec![0; 32], HEXLOWER.decode(P256_ORDER).unwrap()] {
        team.refuses(&with_signature(&team.token(), &half.repeat(2)), "signature");
    }
}

pub(super) fn s3_1_a_key_has_one_algorithm_and_use(cluster: &TestCluster) {
    let keys = [
        Key::new("rsa", "RS256").jwk(),
        with(Key::new("enc", "RS256").jwk(), &json!({ "use": "enc" })),
    ];
    let team = publishing(cluster, &keys);
    let claims = team.claims(&json!({}));
    team.accepts(&Key::new("rsa", "RS256").sign(&claims));
    // The first three signatures are valid for the published modulus.
    for (id, algorithm) in [
        ("rsa", "PS256"),
        ("rsa", "RS512"),
        ("enc", "RS256"),
        ("rsa", "ES256"),
        ("k1", "RS256"),
        ("k1", "EdDSA"),
    ] {
        team.refuses(&Key::new(id, algorithm).sign(&claims), "signature");
    }
    let mislabelled = team.key.sign_with(&json!({ "alg": "ES384" }), &claims);
    team.refuses(&mislabelled, "signature");
}

pub(super) fn s3_2_every_accepted_algorithm(cluster: &TestCluster) {
    let names = [
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA",
    ];
    let keys = names.map(|name| Key::new(name, name));
    let team = publishing(cluster, &keys.each_ref().map(Key::jwk));
    for key in keys {
        let token = key.sign(&team.claims(&json!({})));
        team.accepts(&token);
        let other = key.sign(&team.claims(&json!({})));
        let (message, signature) = (token.rsplit_once('.'), other.rsplit_once('.'));
        let forged = format!("{}.{}", message.unwrap().0, signature.unwrap().1);
        team.refuses(&forged, "signature");
    }
}

/// The signature is valid. It comes from `openssl`, because AWS-LC does not sign with 1,024 bits.
pub(super) fn s3_5_a_short_rsa_key(cluster: &TestCluster) {
    const HEADER: &str = r#"{"alg":"RS256","kid":"weak"}"#;
    const CLAIMS: &str =
        r#"{"iss":"weak","aud":"evermind","sub":"repo:acme/app","exp":4102444800}"#;
    const MODULUS: &str = "mV3VVQICD9BSo20qMG_CsJaiHEWbXsso_aLab73m_QrLXBmqyrcUWrxxrV-TV5fPbwFCGFFZ7GbhMKVcRCjJ0nt8h3kE9mQNAYj20c5t0M1qFPJttDwy9ej8Xj-sbsj2qsSmSdv6zIxll3U8RC3v72S7nmXzndS3WVHviVjpY5k";
    const SIGNATURE: &str = "ktk_tvzDMf7zJLUDYusMQAXQ11o1780BuR3gjoJ4Pmdaztj7I21-KLM5dFpquYWyanc5fYa43W8wnDnHqVgViwcS6hZOA3e6Ce94VuIjeoNndL0pLfrGVnVK9KM6nUmEa17OboQMUinvmS29PRujLWiXpznAfCLTG8gdazH4c9g";
    let team = Team::new(cluster, Issuer::start());
    let weak = json!({ "kty": "RSA", "kid": "weak", "n": MODULUS, "e": "AQAB" });
    let jwks = json!({ "keys": [weak, team.key.jwk()] }).to_string();
    team.trust(&json!({ "issuer": "weak", "jwks": jwks }), &json!({}));
    team.accepts(&team.key.sign(&CLAIMS.parse().unwrap()));
    let token = format!("{}.{}.{SIGNATURE}", base64(HEADER), base64(CLAIMS));
    team.refuses(&token, "signature");
}
