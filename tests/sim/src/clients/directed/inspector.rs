//! A client that reads histories, blockers and deadlocks at any node, with every kind of credential.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_checker::history::inspection::{Inspection, Route};
use serde_json::{Value, json};

use super::cycles::{self, KEYS, SCOPE};
use super::{BOOTSTRAPPED_MS, Caller, sleep_ms};
use crate::clients::exchange::{Exchange, get};
use crate::clients::{Clients, LICENSED_TENANT};
use crate::node::{ADMIN_TOKEN, API_KEY, TENANT};
use crate::rng::Rng;
use crate::trace;

/// The timeout of a request. It is short, so that one silent node does not stop all reads.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(700);

/// The most pages of one listing.
const PAGES_MAX: usize = 4;

/// Starts the clients of [`cycles`], and reads until the clients are told to finish.
///
/// # Panics
/// If a request is refused for a reason that neither a fault nor its API key explains.
pub async fn work(clients: Clients) {
    sleep_ms(BOOTSTRAPPED_MS).await;
    let Some((caller, scoped)) = enrol(&clients).await else {
        return;
    };
    let mut inspector = Inspector {
        clients: &clients,
        exchange: Exchange::new(&clients, 0),
        rng: clients.rng.named("inspector"),
        secrets: [caller.secret.clone(), scoped.secret],
        cluster_ms: 0,
    };
    let reading = async {
        while !clients.is_over() {
            inspector.inspect().await;
            sleep_ms(inspector.rng.between(1, 200)).await;
        }
    };
    tokio::join!(biased; cycles::work(caller), reading);
}

/// Issues an API key without a prefix, and one with a prefix. Retries during faults.
async fn enrol(clients: &Clients) -> Option<(Caller, Caller)> {
    while !clients.is_over() {
        if let Some((caller, licence_key)) = Caller::enrol(clients, cycles::TENANT).await {
            clients.has_cycles.store(true, Ordering::Relaxed);
            let request_body = json!({"licenceKey": licence_key, "prefix": SCOPE});
            if let Some(scoped) = caller.with_new_key(request_body).await {
                return Some((caller, scoped));
            }
        }
        sleep_ms(200).await;
    }
    None
}

struct Inspector<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    rng: Rng,
    /// The API keys of [`cycles`]: without a prefix, and with one.
    secrets: [String; 2],
    /// The cluster time in the last history, in ms.
    cluster_ms: u64,
}

impl Inspector<'_> {
    async fn inspect(&mut self) {
        let routes = [Route::History, Route::Blockers, Route::Deadlocks];
        let route = self.rng.pick(&routes);
        let (tenant, scope, secret) = self.credential(route);
        let mut inspection = Inspection {
            route,
            tenant: tenant.to_owned(),
            scope,
            from: self.clients.applied.load(Ordering::Relaxed),
            ..Inspection::default()
        };
        let first = self.path(&mut inspection, secret == ADMIN_TOKEN);
        let mut path = first.clone();
        while let Some(page) = self.read(&path, &secret, tenant).await {
            if inspection.pages.is_empty() {
                inspection.until = self.clients.applied.load(Ordering::Relaxed);
            }
            self.cluster_ms = page["clusterMs"].as_u64().unwrap_or(self.cluster_ms);
            let next = page["cursor"].as_str();
            let next = next.map(|cursor| format!("{first}&cursor={cursor}"));
            inspection.pages.push(page);
            match next.filter(|_| inspection.pages.len() < PAGES_MAX) {
                Some(next) => path = next,
                None => break,
            }
        }
        if !inspection.pages.is_empty() {
            (self.clients.recorder).with(|history| history.inspections.push(inspection));
        }
    }

    /// Returns a tenant, the prefix of the credential, and its secret.
    fn credential(&self, route: Route) -> (&'static str, String, String) {
        // The other tenants have more varied histories, and fewer deadlocks.
        let others = if route == Route::History { 500 } else { 200 };
        let (tenant, scope, secret) = if !self.rng.chance(others) {
            let (at, scope) = self.rng.pick(&[(0, ""), (1, SCOPE)]);
            (cycles::TENANT, scope.to_owned(), self.secrets[at].clone())
        } else if self.clients.issued.has_api_key() && self.rng.chance(400) {
            let key = self.clients.issued.api_key_of(true, self.clients.now());
            (LICENSED_TENANT, key.prefix, key.secret)
        } else {
            (TENANT, String::new(), API_KEY.to_owned())
        };
        if self.rng.chance(200) {
            return (tenant, String::new(), ADMIN_TOKEN.to_owned());
        }
        (tenant, scope, secret)
    }

    /// Chooses the parameters of an inspection, and returns its path.
    fn path(&self, inspection: &mut Inspection, is_operator: bool) -> String {
        let (rng, tenant) = (&self.rng, &inspection.tenant);
        let name = match inspection.route {
            Route::Deadlocks if is_operator => {
                return format!("/admin/deadlocks?identity={tenant}");
            }
            Route::Deadlocks => return "/v1/deadlocks".to_owned(),
            Route::Blockers => "blockers",
            Route::History => "history",
        };
        let mut path = if is_operator {
            format!("/admin/{name}/{tenant}?")
        } else {
            format!("/v1/{name}?")
        };
        inspection.is_exact = inspection.route == Route::Blockers || rng.chance(400);
        let (parameter, prefix) = if inspection.is_exact {
            ("key", rng.pick(&KEYS))
        } else {
            ("prefix", rng.pick(&["", "shared-", SCOPE, SCOPE]))
        };
        prefix.clone_into(&mut inspection.prefix);
        let _ = write!(path, "{parameter}={prefix}");
        if inspection.route == Route::History {
            let _ = write!(path, "&limit={}", rng.pick(&[2, 5, 10, 40]));
            if rng.chance(400) {
                inspection.since_ms = self.cluster_ms.saturating_sub(rng.between(0, 4_000));
                let _ = write!(path, "&since={}", inspection.since_ms);
            }
        }
        path
    }

    /// Sends a request to a random node. Returns the body of a success.
    async fn read(&mut self, path: &str, secret: &str, tenant: &str) -> Option<Value> {
        let node = self.clients.any_node(&self.rng);
        let answered = self
            .exchange
            .exchange(node, get(path, secret), REQUEST_TIMEOUT);
        let (parts, body) = answered.await.0.ok()?;
        let status = parts.status;
        trace!(
            self.clients.trace,
            "inspector of {tenant} at node {node}: {path} -> {status}"
        );
        // A tenant's API key may be revoked, and a scoped key may have asked for too much.
        let is_explained = matches!(status, 200 | 401 | 403 | 503);
        assert!(is_explained, "GET {path} returned {status} {body}");
        (status == 200).then_some(body)
    }
}
