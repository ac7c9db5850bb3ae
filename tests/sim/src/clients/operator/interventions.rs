//! The operator's changes to locks that are in use.

use evermind_checker::history::Forced;
use http::Method;
use serde_json::json;

use super::{LICENSED_TENANT, Operator, tenant_id};

/// The path and query of a lock, and its name in the history.
fn lock(tenant: bool, key: &str) -> (String, String) {
    let path = format!("/admin/locks/{}?key={key}", tenant_id(tenant));
    if tenant {
        (path, format!("{LICENSED_TENANT}:{key}"))
    } else {
        (path, key.to_owned())
    }
}

impl Operator<'_> {
    /// Force-releases a grant or evicts a waiter, as an operator does when a client hangs.
    pub(in crate::clients) async fn intervene(&mut self, tenant: bool, key: &str) {
        if self.rng.chance(300) {
            let queue = format!("/admin/waiters/{}", tenant_id(tenant));
            let waiters = self
                .call(Method::GET, &format!("{queue}?key={key}"), None)
                .await;
            let ticket = waiters.and_then(|page| page["waiters"][0]["ticket"].as_u64());
            if let Some(ticket) = ticket {
                let path = format!("{queue}/{ticket}?key={key}");
                self.call(Method::DELETE, &path, None).await;
            }
        } else {
            self.break_lock(tenant, key).await;
        }
    }

    /// Reads a lock, and force-releases its grant.
    pub(in crate::clients) async fn break_lock(&mut self, tenant: bool, key: &str) {
        let (lock, name) = lock(tenant, key);
        let view = self.call(Method::GET, &lock, None).await;
        let token = view.and_then(|view| view["fencingToken"].as_u64());
        // Use a stale token: the lock may now belong to another client, which must keep it.
        let old = token.and_then(|token| self.seen.insert(name, token));
        if let Some(token) = old.filter(|_| self.rng.chance(400)).or(token) {
            self.force_release(tenant, key, token).await;
        }
    }

    /// Force-releases a grant. Sometimes a second request repeats it, possibly with `immediate`.
    pub(in crate::clients) async fn force_release(&mut self, tenant: bool, key: &str, token: u64) {
        let is_immediate = self.rng.chance(300);
        let is_done = self.force_once(tenant, key, token, is_immediate).await;
        // A long lock is refused unless the release is immediate.
        if !is_done || self.rng.chance(300) {
            let is_immediate = !is_done || self.rng.chance(400);
            self.force_once(tenant, key, token, is_immediate).await;
        }
    }

    /// Returns `true` if the forced release was confirmed.
    async fn force_once(
        &mut self,
        tenant: bool,
        key: &str,
        token: u64,
        is_immediate: bool,
    ) -> bool {
        let ((lock, key), clients) = (lock(tenant, key), self.clients);
        let forced = Forced {
            key,
            token,
            is_immediate,
            at: clients.now(),
            confirmed: None,
        };
        let slot = clients.recorder.with(|history| {
            history.forced.push(forced);
            history.forced.len() - 1
        });
        let path = format!("{lock}&fencingToken={token}&reason=it+hangs&immediate={is_immediate}");
        let confirmed = self.call(Method::DELETE, &path, None).await;
        let confirmed = confirmed.map(|_| clients.now());
        clients
            .recorder
            .with(|history| history.forced[slot].confirmed = confirmed);
        confirmed.is_some()
    }

    pub(in crate::clients) async fn set_limit(&mut self, tenant: bool, key: &str, limit: u32) {
        let (lock, name) = lock(tenant, key);
        self.clients.recorder.with(|history| {
            let highest = history.highest_limits.entry(name).or_default();
            *highest = limit.max(*highest);
        });
        let body = json!({ "limit": limit });
        self.call(Method::PATCH, &lock, Some(&body)).await;
    }
}
