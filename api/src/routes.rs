//! The routes. A handler turns one request into a response or a problem.

pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod console;
pub(crate) mod delivery;
pub(crate) mod events;
mod holder;
pub(crate) mod keys;
pub(crate) mod licences;
pub(crate) mod lock_admin;
pub(crate) mod locks;
pub(crate) mod members;
pub(crate) mod metrics;
pub(crate) mod pages;
pub(crate) mod read;
pub(crate) mod sessions;
pub(crate) mod statistics;
pub(crate) mod window;

use std::sync::Arc;

use axum::Router;
use axum::routing::{MethodRouter, delete, get, post, put};

use crate::backend::Backend;
use crate::request::state::AppState;

/// A router and its paths. Axum does not list the paths of a router.
pub(crate) struct Routes<S> {
    pub(crate) router: Router<S>,
    /// With parameters as in `/v1/locks/{key}`.
    pub(crate) paths: Vec<&'static str>,
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    fn at(mut self, path: &'static str, methods: MethodRouter<S>) -> Self {
        self.paths.push(path);
        self.router = self.router.route(path, methods);
        self
    }
}

pub(crate) fn routes<B: Backend>() -> Routes<Arc<AppState<B>>> {
    let none = Routes {
        router: Router::new(),
        paths: Vec::new(),
    };
    none.at("/lock/acquire", post(locks::acquire::<B>))
        .at("/lock/extend", post(locks::extend::<B>))
        .at("/lock/release", post(locks::release::<B>))
        .at("/v1/locks", get(read::locks::<B>))
        .at(
            "/v1/locks/{key}",
            get(read::lock::<B>)
                .patch(lock_admin::set_limit::<B>)
                .delete(lock_admin::release::<B>),
        )
        .at("/v1/locks/{key}/waiters", get(lock_admin::waiters::<B>))
        .at(
            "/v1/locks/{key}/waiters/{ticket}",
            delete(lock_admin::evict::<B>),
        )
        .at("/v1/sessions", post(sessions::open::<B>))
        .at("/v1/sessions/keepalive", post(sessions::keep_alive::<B>))
        .at("/v1/sessions/close", post(sessions::close::<B>))
        .at("/v1/sessions/{id}", delete(sessions::close_by_path::<B>))
        .at(
            "/v1/sessions/{id}/keepalive",
            post(sessions::keep_alive_by_path::<B>),
        )
        .at("/v1/events", get(events::watch::<B>))
        .at("/v1/cluster", get(read::cluster::<B>))
        .at("/v1/optimize", get(statistics::optimize::<B>))
        .at("/v1/stats/keys", get(statistics::keys::<B>))
        .at("/v1/stats/arrivals", get(statistics::arrivals::<B>))
        .at(
            "/api-key",
            get(keys::list::<B>)
                .post(keys::create::<B>)
                .delete(keys::delete::<B>),
        )
        .at(
            "/admin/licences",
            get(licences::list::<B>).post(licences::create::<B>),
        )
        .at(
            "/admin/licences/{id}",
            get(licences::show::<B>)
                .patch(licences::update::<B>)
                .delete(licences::revoke::<B>),
        )
        .at(
            "/admin/licences/{id}/keys/{key}",
            delete(licences::delete_key::<B>),
        )
        .at("/admin/licences/{id}/usage", get(licences::usage::<B>))
        .at("/admin/locks/{identity}", get(lock_admin::locks::<B>))
        .at(
            "/admin/locks/{identity}/{key}",
            get(lock_admin::lock::<B>)
                .patch(lock_admin::set_limit::<B>)
                .delete(lock_admin::release::<B>),
        )
        .at(
            "/admin/locks/{identity}/{key}/waiters",
            get(lock_admin::waiters::<B>),
        )
        .at(
            "/admin/locks/{identity}/{key}/waiters/{ticket}",
            delete(lock_admin::evict::<B>),
        )
        .at("/admin/events", get(events::watch_all::<B>))
        .at("/admin/audit", get(audit::list::<B>))
        .at("/admin/backup", get(backup::download::<B>))
        .at("/admin/cluster", get(members::show::<B>))
        .at("/admin/cluster/tokens", post(members::token::<B>))
        .at("/admin/cluster/members/{id}", put(members::change::<B>))
        .at("/admin/cluster/leader", post(members::lead::<B>))
        .at("/admin/cluster/level", post(members::raise_level::<B>))
        .at("/metrics", get(metrics::show::<B>))
        .at("/livez", get(read::livez))
        .at("/readyz", get(read::readyz::<B>))
        .at("/openapi.json", get(pages::document))
        .at("/console", get(pages::redirect))
        .at("/console/", get(pages::page))
        .at(
            "/console/session",
            get(console::show::<B>)
                .post(console::log_in::<B>)
                .delete(console::log_out::<B>),
        )
        .at("/console/{file}", get(pages::file))
        .at("/docs", get(pages::redirect))
        .at("/docs/", get(pages::page))
        .at("/docs/{file}", get(pages::file))
}
