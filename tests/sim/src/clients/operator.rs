//! The operator: issues, updates and revokes a licence and its API key while clients use them.

mod interventions;
mod trust_rules;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use evermind_checker::history::{Moment, Record, Reply};
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::trust_rules::token_end_s;
use super::Clients;
use super::exchange::Exchange;
use super::tokens::Rule;
use super::workload::SHARED_KEYS;
use crate::node::{ADMIN_TOKEN, API_KEY, TENANT};
use crate::rng::Rng;
use crate::trace;

/// The tenant of all licences that the operator issues.
pub const LICENSED_TENANT: &str = "tenant";

/// A new cluster has its first API key by then.
const BOOTSTRAPPED: Duration = Duration::from_millis(1_500);

const FORGED: &str = "never-issued-by-this-operator";

/// The licence and the API key that are in use.
#[derive(Debug, Default)]
pub struct Issued(Mutex<Present>);

#[derive(Debug, Default)]
struct Present {
    licence: Option<Licence>,
    /// The newest API key, which may be deleted by now.
    api_key: Option<ApiKey>,
    /// True if most API keys get a trust rule in place of a secret.
    has_trust_rules: bool,
    reached: BTreeMap<String, u64>,
}

#[derive(Debug, Clone)]
struct Licence {
    id: String,
    secret: String,
    api_key: Option<ApiKey>,
}

#[derive(Debug, Clone)]
pub(super) struct ApiKey {
    pub(super) id: String,
    /// The secret, or a token of the rule.
    pub(super) secret: String,
    pub(super) prefix: String,
    /// The fields of the request that set the key's restrictions.
    terms: Value,
    pub(super) rule: Option<Rule>,
}

pub(super) fn tenant_id(tenant: bool) -> &'static str {
    if tenant { LICENSED_TENANT } else { TENANT }
}

impl Issued {
    fn now(&self) -> MutexGuard<'_, Present> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn has_api_key(&self) -> bool {
        self.now().api_key.is_some()
    }

    /// Makes the operator issue trust rules as well as secrets.
    pub fn enable_trust_rules(&self) {
        self.now().has_trust_rules = true;
    }

    /// The coverage counters of tokens.
    pub fn reached(&self) -> BTreeMap<String, u64> {
        self.now().reached.clone()
    }

    /// Counts the outcome of a request with a token.
    pub(super) fn count_token(&self, record: &Record) {
        let is_late = record.returned.0 / 1_000_000_000 >= token_end_s(record.invoked);
        let name = match record.reply {
            Reply::Granted { .. } if is_late => "token expired before its grant",
            Reply::Granted { .. } if record.details.is_batched => "token in a batch",
            Reply::Granted { .. } => "token grant",
            Reply::Refused {
                status: 401 | 503, ..
            } if record.log_index.is_some() => "token refused by a log entry",
            _ => return,
        };
        *self.now().reached.entry(name.to_owned()).or_default() += 1;
    }

    /// The configured API key, or the newest one of the tenants, which may be invalid by now.
    pub(super) fn api_key_of(&self, tenant: bool, now: Moment) -> ApiKey {
        if tenant {
            let newest = self.now().api_key.clone();
            let mut newest = newest.expect("tenants wait for their first API key");
            if let Some(rule) = &newest.rule {
                newest.secret = rule.token(token_end_s(now));
            }
            return newest;
        }
        ApiKey {
            id: "key_1".to_owned(),
            secret: API_KEY.to_owned(),
            prefix: String::new(),
            terms: Value::Null,
            rule: None,
        }
    }
}

pub(super) async fn work(clients: &Clients, number: u64, rng: Rng) {
    let mut operator = Operator::new(clients, number, rng);
    // The configured API key is the first one.
    sleep(BOOTSTRAPPED).await;
    while !clients.is_over() {
        operator.step().await;
        sleep(Duration::from_millis(operator.rng.between(200, 3_000))).await;
    }
}

pub(super) struct Operator<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    rng: Rng,
    /// The last fencing token that it has seen of each lock.
    seen: BTreeMap<String, u64>,
    rules_made: u64,
}

impl<'a> Operator<'a> {
    pub(super) fn new(clients: &'a Clients, number: u64, rng: Rng) -> Self {
        Self {
            clients,
            exchange: Exchange::new(clients, number),
            rng,
            seen: BTreeMap::new(),
            rules_made: 0,
        }
    }

    async fn step(&mut self) {
        for _ in 0..self.rng.between(0, 3) {
            let key = format!("shared-{}", self.rng.between(1, SHARED_KEYS));
            self.intervene(self.rng.chance(500), &key).await;
        }
        let issued = self.clients.issued.now().licence.clone();
        let Some(licence) = issued else {
            self.issue().await;
            return;
        };
        let Some(api_key) = licence.api_key.clone() else {
            self.make_key(licence).await;
            return;
        };
        if let Some(rule) = &api_key.rule
            && self.use_rule(&licence, &api_key, rule).await
        {
            return;
        }
        match self.rng.between(0, 7) {
            0..=1 if api_key.rule.is_none() => {
                let body = json!({"licenceKey": licence.secret, "apiKey": api_key.secret});
                self.call(Method::DELETE, "/api-key", Some(&body)).await;
                if self.rng.chance(300) {
                    // Deleting it again succeeds.
                    self.call(Method::DELETE, "/api-key", Some(&body)).await;
                }
                // The waits under the deleted key end before there is another one.
                self.make_key(licence).await;
            }
            0..=2 => {
                let path = format!("/admin/licences/{}/keys/{}", licence.id, api_key.id);
                self.call(Method::DELETE, &path, None).await;
                self.make_key(licence).await;
            }
            3 => {
                let path = format!("/admin/licences/{}", licence.id);
                self.call(Method::DELETE, &path, None).await;
                sleep(Duration::from_millis(self.rng.between(0, 1_500))).await;
                self.issue().await;
            }
            4 => self.misuse(&licence).await,
            5 => self.update(&licence).await,
            _ => {}
        }
    }

    async fn update(&mut self, licence: &Licence) {
        let update = if self.rng.chance(500) {
            json!({"expires": null})
        } else {
            json!({"limit": self.rng.between(20, 500)})
        };
        let path = format!("/admin/licences/{}", licence.id);
        self.call(Method::PATCH, &path, Some(&update)).await;
    }

    /// Names licences and API keys that do not exist.
    async fn misuse(&mut self, licence: &Licence) {
        let forged_licence = json!({"licenceKey": FORGED});
        self.call(Method::POST, "/api-key", Some(&forged_licence))
            .await;
        let forged_key = json!({"licenceKey": licence.secret, "apiKey": FORGED});
        self.call(Method::DELETE, "/api-key", Some(&forged_key))
            .await;
        self.call(Method::DELETE, "/admin/licences/lic_999", None)
            .await;
    }

    async fn issue(&mut self) {
        let mut request_body = json!({"name": "simulated", "identity": LICENSED_TENANT});
        match self.rng.between(0, 3) {
            0 => request_body["limit"] = json!(self.rng.between(20, 120)),
            1 => request_body["expires"] = json!(self.date_in(2, 12)),
            2 => {
                request_body["limit"] = json!(self.rng.between(100, 500));
                request_body["period"] = json!("month");
            }
            _ => {}
        }
        let made = self
            .call(Method::POST, "/admin/licences", Some(&request_body))
            .await;
        if let (Some(id), Some(secret)) =
            (text(made.as_ref(), "id"), text(made.as_ref(), "licenceKey"))
        {
            let licence = Licence {
                id,
                secret,
                api_key: None,
            };
            self.make_key(licence).await;
        }
    }

    /// A date in this many seconds.
    fn date_in(&self, least_s: u64, most_s: u64) -> String {
        let s = self.clients.now().0 / 1_000_000_000 + self.rng.between(least_s, most_s);
        crate::clock::date(s)
    }

    async fn make_key(&mut self, licence: Licence) {
        let is_issued = self.rng.chance(250);
        let terms = match self.rng.between(0, 5) {
            0 => json!({"prefix": "shared-1"}),
            1 => json!({"permissions": ["read"]}),
            2 => json!({"expires": self.date_in(1, 8)}),
            3 => json!({"permissions": ["acquire", "read", "long_lease", "freeze"]}),
            _ => json!({}),
        };
        let has_trust_rules = self.clients.issued.now().has_trust_rules;
        if has_trust_rules
            && self.rng.chance(800)
            && let Some(api_key) = self.make_rule(&licence, &terms).await
        {
            self.publish(licence, Some(api_key));
            return;
        }
        let mut body = terms.clone();
        let path = if is_issued {
            format!("/admin/licences/{}/keys", licence.id)
        } else {
            body["licenceKey"] = json!(licence.secret);
            "/api-key".to_owned()
        };
        let made = self.call(Method::POST, &path, Some(&body)).await;
        let made = text(made.as_ref(), "id").zip(text(made.as_ref(), "apiKey"));
        let api_key = made.map(|(id, secret)| ApiKey {
            id,
            secret,
            prefix: text(Some(&terms), "prefix").unwrap_or_default(),
            terms,
            rule: None,
        });
        self.publish(licence, api_key);
    }

    /// Hands a new API key to the tenants.
    fn publish(&self, mut licence: Licence, api_key: Option<ApiKey>) {
        licence.api_key = api_key;
        let mut issued = self.clients.issued.now();
        if let Some(api_key) = &licence.api_key {
            issued.api_key = Some(api_key.clone());
        }
        // If the reply was lost, the operator gives up the licence with the unknown key.
        issued.licence = licence.api_key.is_some().then_some(licence);
    }

    async fn call(&mut self, method: Method, path: &str, body: Option<&Value>) -> Option<Value> {
        let node = self.clients.any_node(&self.rng);
        let request = (method.clone(), path, body);
        let answered = self
            .exchange
            .call(node, request, ADMIN_TOKEN, Duration::from_secs(6));
        let (status, body) = answered.await?;
        trace!(
            self.clients.trace,
            "operator at node {node}: {method} {path} -> {status}"
        );
        (status < 300).then_some(body)
    }
}

fn text(body: Option<&Value>, field: &str) -> Option<String> {
    Some(body?[field].as_str()?.to_owned())
}
