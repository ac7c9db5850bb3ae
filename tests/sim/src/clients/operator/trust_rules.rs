//! The operator's trust rules, whose short tokens the tenants use in place of an API key's secret.

use std::time::Duration;

use evermind_checker::history::Moment;
use http::Method;
use serde_json::{Value, json};

use super::{ApiKey, Licence, Operator, text};
use crate::clients::tokens::Rule;

/// Clients share a token for this long, so that it is cached and their operations share batches.
const TOKEN_REUSE_S: u64 = 2;

/// Returns the second at which a token that is used at `now` ends: in 1 to 3 s, before many waits.
pub(super) fn token_end_s(now: Moment) -> u64 {
    (now.0 / 1_000_000_000 + 1).next_multiple_of(TOKEN_REUSE_S) + 1
}

impl Operator<'_> {
    /// Creates a rule with the fields of `terms`. Returns `None` if the request fails.
    pub(super) async fn make_rule(&mut self, licence: &Licence, terms: &Value) -> Option<ApiKey> {
        self.rules_made += 1;
        let rule = Rule::new(&licence.id, self.rules_made);
        self.send_rule(rule, terms.clone()).await
    }

    /// Sends an invalid token, and sometimes replaces the rule. Returns `true` if it tried to.
    pub(super) async fn use_rule(&mut self, licence: &Licence, key: &ApiKey, rule: &Rule) -> bool {
        self.intrude(rule).await;
        let replaced = match self.rng.between(0, 5) {
            0 => {
                let mut terms = key.terms.clone();
                terms["replaces"] = json!(key.id);
                self.send_rule(rule.rotated(), terms).await
            }
            1 => self.make_rule(licence, &json!({"replaces": key.id})).await,
            _ => return false,
        };
        self.publish(licence.clone(), replaced);
        true
    }

    async fn send_rule(&mut self, rule: Rule, terms: Value) -> Option<ApiKey> {
        let (path, body) = rule.request(terms.clone());
        let made = self.call(Method::POST, &path, Some(&body)).await;
        Some(ApiKey {
            id: text(made.as_ref(), "id")?,
            secret: String::new(),
            prefix: text(Some(&terms), "prefix").unwrap_or_default(),
            terms,
            rule: Some(rule),
        })
    }

    /// The checker reports any log entry for this lock, because no recorded client asks for it.
    async fn intrude(&mut self, rule: &Rule) {
        let tokens = rule.invalid_tokens(token_end_s(self.clients.now()));
        let tokens: Vec<_> = tokens.iter().collect();
        // The name is within the prefix of every API key.
        let body = json!({"key": "shared-1-never", "uuid": "intruder", "retryAttempts": 0});
        let request = (Method::POST, "/lock/acquire", Some(&body));
        let node = self.clients.any_node(&self.rng);
        let within = Duration::from_millis(500);
        let token = self.rng.pick(&tokens);
        self.exchange.call(node, request, token, within).await;
        // The server may close a connection whose request it has not read.
        self.exchange.hang_up();
    }
}
