//! The requests for freezes and admissions. Each goes to a random node, and is recorded.

use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_checker::history::freezes::{FreezeCall, FreezeOp};
use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::Key;
use http::Method;
use serde_json::Value;

use super::exchange::Exchange;
use super::{Clients, LICENSED_TENANT};
use crate::node::{ADMIN_TOKEN, TENANT};
use crate::rng::Rng;
use crate::trace;

/// The timeout of a request. It is short, so that one silent node does not stop all changes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A tenant, and one of its targets. A final `*` marks a prefix.
pub(super) type Place<'a> = (&'static str, &'a str);

pub(super) fn target(text: &str) -> FreezeTarget {
    let key = |text| Key::new(text).expect("a valid key");
    match text.strip_suffix('*') {
        Some("") => FreezeTarget::All,
        Some(prefix) => FreezeTarget::Prefix(key(prefix)),
        None => FreezeTarget::Key(key(text)),
    }
}

pub(super) fn addition(id: &str, duration_ms: u64, is_exclusive: bool) -> FreezeOp {
    FreezeOp::Add {
        id: id.to_owned(),
        reason: format!("the reason for {id}"),
        duration_ms,
        is_exclusive,
    }
}

/// A client of the routes for freezes and waiters.
pub(super) struct Freezes<'a> {
    clients: &'a Clients,
    rng: Rng,
}

impl<'a> Freezes<'a> {
    pub(super) fn new(clients: &'a Clients, rng: &Rng) -> Self {
        let rng = rng.named("requests for freezes");
        Self { clients, rng }
    }

    /// Returns the tickets in the queue of a key; none if the request fails.
    pub(super) async fn tickets(&self, (tenant, key): Place<'_>) -> Vec<u64> {
        let path = format!("/admin/waiters/{tenant}?key={key}");
        let response = self.send((Method::GET, &path, None), ADMIN_TOKEN).await;
        let (_, page) = response.unwrap_or_default();
        let waiters = page["waiters"].as_array().into_iter().flatten();
        waiters
            .filter_map(|waiter| waiter["ticket"].as_u64())
            .collect()
    }

    pub(super) async fn admit(&self, place: Place<'_>, ticket: u64, ids: &[String]) -> FreezeCall {
        let mut freezes = ids.to_vec();
        freezes.sort_unstable();
        self.call(place, FreezeOp::Admit { ticket, freezes }).await
    }

    pub(super) async fn call(&self, (tenant, text): Place<'_>, op: FreezeOp) -> FreezeCall {
        let clients = self.clients;
        let may_use_key = match op {
            // No API key has both `freeze` and `force`.
            FreezeOp::Admit { .. } => false,
            // The prefix of an issued API key would filter the list.
            FreezeOp::List => tenant == TENANT,
            _ => tenant == TENANT || tenant == LICENSED_TENANT,
        };
        // An issued API key may be revoked, or lack the permission.
        let is_admin = !may_use_key || clients.is_over() || self.rng.chance(500);
        let secret = if is_admin {
            ADMIN_TOKEN.to_owned()
        } else {
            let is_issued = tenant == LICENSED_TENANT;
            clients.issued.api_key_of(is_issued, clients.now()).secret
        };
        let applied = || clients.applied.load(Ordering::Relaxed);
        let mut call = FreezeCall {
            tenant: tenant.to_owned(),
            is_first_tenant: tenant == TENANT,
            target: target(text),
            op,
            invoked: clients.now(),
            returned: clients.now(),
            applied: (applied(), 0),
            status: None,
            body: Value::Null,
        };
        let (method, path, body) = call.request(is_admin);
        let method = method.parse().expect("a valid method");
        if let Some((status, body)) = self.send((method, &path, body.as_ref()), &secret).await {
            call.status = Some(status);
            call.body = body;
        }
        call.returned = clients.now();
        call.applied.1 = applied();
        trace!(clients.trace, "freezer: {call:?}");
        let recorder = &clients.recorder;
        recorder.with(|history| history.freezes.push(call.clone()));
        call
    }

    async fn send(
        &self,
        request: (Method, &str, Option<&Value>),
        secret: &str,
    ) -> Option<(u16, Value)> {
        let node = self.clients.any_node(&self.rng);
        trace!(
            self.clients.trace,
            "freezer at node {node}: {} {}", request.0, request.1
        );
        let mut exchange = Exchange::new(self.clients, 0);
        exchange.call(node, request, secret, REQUEST_TIMEOUT).await
    }
}
