//! The routes. A handler turns one request into a response or a problem.

pub(crate) mod admit;
pub(crate) mod audit;
pub(crate) mod batch;
pub(crate) mod bypass;
pub(crate) mod cluster;
pub(crate) mod console;
pub(crate) mod delivery;
pub(crate) mod events;
pub(crate) mod fallback;
pub(crate) mod freezes;
pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod licences;
pub(crate) mod lock_admin;
pub(crate) mod locks;
mod long_locks;
pub(crate) mod metrics;
pub(crate) mod pages;
pub(crate) mod read;
pub(crate) mod session_admin;
pub(crate) mod sessions;
pub(crate) mod trust_rules;
pub(crate) mod warnings;

use std::sync::Arc;

use axum::Router;
use axum::routing::{MethodRouter, get, post};

use self::audit::listing as audit_log;
use self::cluster::{backup, bootstrap, names};
use self::read::{deadlocks, statistics};
use crate::backend::Backend;
use crate::request::state::AppState;

/// An axum router, plus the list of its paths, which axum does not expose.
pub(crate) struct Routes<S> {
    pub(crate) router: Router<S>,
    /// Path templates, such as `/v1/locks/{key}`.
    pub(crate) paths: Vec<&'static str>,
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    fn at(mut self, path: &'static str, methods: MethodRouter<S>) -> Self {
        self.paths.push(path);
        self.router = self.router.route(path, methods);
        self
    }
}

/// Declares the documented routes once, and generates both their router entries and their part of
/// the `OpenAPI` document.
macro_rules! documented_routes {
    ($($path:literal => $($method:ident($module:ident::$handler:ident)),+;)*) => {
        fn documented<B: Backend>() -> Routes<Arc<AppState<B>>> {
            let none = Routes { router: Router::new(), paths: Vec::new() };
            none$(.at($path, MethodRouter::new()$(.$method($module::$handler::<B>))+))*
        }

        /// Collects the `#[utoipa::path]` attributes of the handlers.
        #[cfg(test)]
        pub(crate) fn operations() -> utoipa::openapi::OpenApi {
            use utoipa::OpenApi;
            #[derive(OpenApi)]
            #[openapi(paths(read::livez))]
            struct Livez;
            // One type per route, because a handler may serve two routes.
            Livez::openapi()$(.merge_from({
                #[derive(OpenApi)]
                #[openapi(paths($($module::$handler),+))]
                struct Route;
                Route::openapi()
            }))*
        }
    };
}

documented_routes! {
    "/lock/acquire" => post(locks::acquire);
    "/lock/extend" => post(locks::extend);
    "/lock/release" => post(locks::release);
    "/v1/batch" => post(batch::decide);
    "/v1/locks" => get(read::locks), patch(lock_admin::set_limit), delete(lock_admin::release);
    "/v1/locks/{key}" => get(read::lock);
    "/v1/freezes" => get(freezes::list), post(freezes::add);
    "/v1/freezes/{id}" => patch(freezes::change), delete(freezes::remove);
    "/v1/waiters" => get(lock_admin::waiters);
    "/v1/waiters/{ticket}" => delete(lock_admin::evict);
    "/v1/waiters/{ticket}/admit" => post(admit::waiter);
    "/v1/blockers" => get(deadlocks::blockers);
    "/v1/deadlocks" => get(deadlocks::list);
    "/v1/warnings" => get(warnings::own);
    "/v1/sessions" => get(session_admin::list), post(sessions::open);
    "/v1/sessions/keepalive" => post(sessions::keep_alive);
    "/v1/sessions/close" => post(sessions::close);
    "/v1/sessions/{name}" => delete(session_admin::close_own);
    "/v1/events" => get(events::watch);
    "/v1/history" => get(history::own);
    "/v1/cluster" => get(read::cluster);
    "/v1/optimize" => get(statistics::optimize);
    "/v1/stats/keys" => get(statistics::keys);
    "/v1/stats/arrivals" => get(statistics::arrivals);
    "/api-key" => get(keys::list), post(keys::create), delete(keys::delete);
    "/admin/keys/find" => post(keys::find);
    "/admin/licences" => get(licences::list), post(licences::create);
    "/admin/licences/{id}" =>
        get(licences::show), patch(licences::update), delete(licences::revoke);
    "/admin/licences/{id}/keys" => post(keys::issue);
    "/admin/licences/{id}/keys/{key}" => delete(licences::delete_key);
    "/admin/licences/{id}/trust-rules" => post(trust_rules::create);
    "/admin/licences/{id}/usage" => get(licences::usage);
    "/admin/locks/{identity}" =>
        get(lock_admin::locks), patch(lock_admin::set_limit), delete(lock_admin::release);
    "/admin/freezes" => get(freezes::list_all);
    "/admin/freezes/{identity}" => get(freezes::list), post(freezes::add);
    "/admin/freezes/{identity}/{id}" => patch(freezes::change), delete(freezes::remove);
    "/admin/waiters/{identity}" => get(lock_admin::waiters);
    "/admin/waiters/{identity}/{ticket}" => delete(lock_admin::evict);
    "/admin/waiters/{identity}/{ticket}/admit" => post(admit::waiter);
    "/admin/blockers/{identity}" => get(deadlocks::blockers_of_any);
    "/admin/deadlocks" => get(deadlocks::list_all);
    "/admin/warnings" => get(warnings::all);
    "/admin/sessions" => get(session_admin::list_all);
    "/admin/sessions/{identity}/{name}" => delete(session_admin::close);
    "/admin/events" => get(events::watch_all);
    "/admin/history/{identity}" => get(history::any);
    "/admin/stats/{identity}" => get(statistics::keys_of_any);
    "/admin/optimize/{identity}" => get(statistics::optimize_any);
    "/admin/audit" => get(audit_log::list);
    "/admin/backup" => get(backup::download);
    "/admin/cluster" => get(cluster::show);
    "/admin/cluster/bootstrap" => post(bootstrap::create);
    "/admin/cluster/first-key" => post(bootstrap::first_key);
    "/admin/cluster/names/{name}" => put(names::change_name);
    "/admin/cluster/members/{id}" => put(cluster::change);
    "/admin/cluster/leader" => post(cluster::lead);
    "/admin/cluster/hold-off" => delete(backup::end_hold_off);
    "/admin/cluster/version" => post(cluster::raise_cluster_version);
    "/readyz" => get(read::readyz);
}

pub(crate) fn routes<B: Backend>() -> Routes<Arc<AppState<B>>> {
    documented::<B>()
        .at("/metrics", get(metrics::show::<B>))
        .at("/livez", get(read::livez))
        .at("/openapi.json", get(pages::document))
        .at("/", get(pages::root))
        .at("/console", get(pages::redirect))
        .at("/console/", get(pages::page))
        .at(
            "/console/session",
            get(console::show::<B>)
                .post(console::log_in::<B>)
                .delete(console::log_out::<B>),
        )
        .at("/console/ticket", post(console::ticket::<B>))
        .at("/console/{*file}", get(pages::file))
        .at("/docs", get(pages::redirect))
        .at("/docs/", get(pages::page))
        .at("/docs/{file}", get(pages::file))
}
