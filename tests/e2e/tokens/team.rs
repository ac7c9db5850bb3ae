//! A licence with its own issuer.

use std::time::{SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use serde_json::{Value, json};
use uuid::Uuid;

use super::issuer::Issuer;
use crate::harness::TestCluster;
use crate::harness::client::Client;
use crate::harness::http::Answer;
use crate::harness::jwt::{Key, with};
use crate::harness::licence::Licence;

pub(super) const SUBJECT: &str = "repo:acme/app:ref:refs/heads/main";
/// A node accepts a token for this long after `exp` and before `nbf`.
pub(super) const LEEWAY_S: u64 = 60;

/// The claims and signatures of the tokens that [`try_lock`] has sent. No log may have them.
pub(super) static SECRETS: Mutex<Vec<String>> = Mutex::new(Vec::new());

pub(super) fn now_s() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap().as_secs()
}

/// Acquires a new lock, and checks that the response repeats no part of the token.
#[track_caller]
pub(super) fn try_lock(client: &Client) -> Answer {
    let answer = client.acquire(&json!({ "key": Uuid::now_v7().to_string(), "lease": 5_000 }));
    // A short part could occur by chance.
    for part in client.api_key.split('.').filter(|part| part.len() > 20) {
        assert!(!answer.to_string().contains(part), "{answer}");
        SECRETS.lock().push(part.to_owned());
    }
    answer
}

/// Asserts the status and the code of an error, and that its detail contains `text`.
#[track_caller]
pub(super) fn assert_problem(answer: &Answer, status: u16, code: &str, text: &str) {
    assert_eq!((answer.status, &*answer.code()), (status, code), "{answer}");
    let detail = answer.text("detail");
    assert!(detail.contains(text), "expected {text:?} in {detail:?}");
}

pub(super) struct Team<'a> {
    pub(super) cluster: &'a TestCluster,
    pub(super) licence: Licence,
    pub(super) issuer: Issuer,
    /// The only key that the issuer publishes at first.
    pub(super) key: Key,
}

impl<'a> Team<'a> {
    /// Creates a team whose rule admits [`Self::token`].
    pub(super) fn trusted(cluster: &'a TestCluster) -> Self {
        let team = Self::new(cluster, Issuer::start());
        team.trust(&json!({}), &json!({}));
        team
    }

    /// Creates a team without a rule.
    pub(super) fn new(cluster: &'a TestCluster, issuer: Issuer) -> Self {
        let key = Key::new("k1", "ES256");
        issuer.publish(&[key.jwk()]);
        let tenant = json!({ "identity": Uuid::now_v7().to_string() });
        Self {
            cluster,
            licence: cluster.licence("team", &tenant),
            issuer,
            key,
        }
    }

    pub(super) fn rules_path(&self) -> String {
        format!("/admin/licences/{}/trust-rules", self.licence.id)
    }

    /// The request for the usual rule with `changes`, and with the `terms` of its API key.
    pub(super) fn rule(&self, changes: &Value, terms: &Value) -> Value {
        let rule =
            json!({ "issuer": self.issuer.url, "audience": "evermind", "subject": "repo:acme/*" });
        with(json!({ "trustRule": with(rule, changes) }), terms)
    }

    pub(super) fn try_trust(&self, changes: &Value, terms: &Value) -> Answer {
        let body = self.rule(changes, terms);
        self.cluster.admin(1, "POST", &self.rules_path(), &body)
    }

    /// Creates a rule, and returns the id of its API key.
    #[track_caller]
    pub(super) fn trust(&self, changes: &Value, terms: &Value) -> String {
        let answer = self.try_trust(changes, terms);
        assert_eq!(answer.status, 201, "{answer}");
        assert_eq!(answer.json()["warning"], Value::Null);
        answer.text("id")
    }

    #[track_caller]
    pub(super) fn delete(&self, id: &str) {
        let path = format!("/admin/licences/{}/keys/{id}", self.licence.id);
        let answer = self.cluster.admin(1, "DELETE", &path, &Value::Null);
        assert_eq!(answer.status, 204, "{answer}");
    }

    /// Valid claims with `changes`. They differ each time, so that no node has them in a cache.
    pub(super) fn claims(&self, changes: &Value) -> Value {
        let claims = json!({
            "iss": self.issuer.url, "aud": "evermind", "sub": SUBJECT, "exp": now_s() + 600,
            "jti": Uuid::now_v7().to_string(),
        });
        with(claims, changes)
    }

    pub(super) fn token(&self) -> String {
        self.token_with(&json!({}))
    }

    pub(super) fn token_with(&self, changes: &Value) -> String {
        self.key.sign(&self.claims(changes))
    }

    /// Asserts that every running node grants a lock to `token`.
    #[track_caller]
    pub(super) fn accepts(&self, token: &str) {
        for node in self.cluster.running() {
            let answer = try_lock(&self.cluster.client_with(node, token));
            assert_eq!(answer.status, 200, "node {node}, {token}: {answer}");
        }
    }

    /// Asserts that every running node refuses `token`, with a detail that contains `check`.
    #[track_caller]
    pub(super) fn refuses(&self, token: &str, check: &str) {
        for node in self.cluster.running() {
            let answer = try_lock(&self.cluster.client_with(node, token));
            assert_eq!(answer.status, 401, "node {node}, {token}: {answer}");
            assert_problem(&answer, 401, "unauthorized", check);
        }
    }
}
