//! The API as an `OpenAPI` 3.1 document.
//!
//! Schemas are derived from the types in `contract`; the operations are described here. The server serves
//! `api/openapi.json`, which a test here compares with this, so that a change of the contract shows in a diff. The tests
//! over HTTP compare it with what the server does.

mod events;
mod keys;
mod licences;
mod locks;
mod members;
mod operation;
mod oversee;
mod parameters;
mod read;
mod schemas;
mod sessions;
mod tests;

use utoipa::openapi::path::{PathItem, Paths, PathsBuilder};
use utoipa::openapi::schema::{Components, ComponentsBuilder};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::tag::{Tag, TagBuilder};
use utoipa::openapi::{InfoBuilder, LicenseBuilder, OpenApi, OpenApiBuilder};

const ABOUT: &str = "A distributed lock server with leases, queues and fencing tokens. Any node of the cluster accepts \
    any request. Times are whole milliseconds. Whole numbers are written in digits only: `1.0` is refused.\n\nRequests are read strictly: an unknown or duplicate field, a wrong \
    type, or a value out of range is 400 `invalid_request`, and the message names it. A body is at most 64 KiB of JSON. \
    Failures are `application/problem+json` with a `code` for programs; with `softFail: true` in the request most are \
    HTTP 200 with the same body. Responses may get new fields, and never lose one.\n\nIn addition to the responses listed \
    here, any request can get 400 (no `Host`), 404, 405, 431, or 503 `not_ready` (too many connections).";

fn document() -> OpenApi {
    let licence = LicenseBuilder::new()
        .name("Apache-2.0 OR MIT")
        .identifier(Some("Apache-2.0 OR MIT"));
    let info = InfoBuilder::new()
        .title("Evermind")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(ABOUT))
        .license(Some(licence.build()));
    OpenApiBuilder::new()
        .info(info)
        .tags(Some(tags()))
        .paths(paths())
        .components(Some(components()))
        .build()
}

fn tags() -> Vec<Tag> {
    let tag = |name: &str, about| {
        TagBuilder::new()
            .name(name)
            .description(Some(about))
            .build()
    };
    vec![
        tag("locks", "Acquire, extend and release locks."),
        tag("reads", "Read the state of locks and of the cluster."),
        tag(
            "oversight",
            "See who waits for a lock, and end the locks and waits of others.",
        ),
        tag(
            "keys",
            "Create and delete the API keys of a team, with its licence key.",
        ),
        tag(
            "admin",
            "Manage licences and the cluster. Off on nodes without an admin token.",
        ),
        tag("health", "Health checks for process managers."),
    ]
}

fn paths() -> Paths {
    let mut paths = PathsBuilder::new();
    let all = [
        locks::endpoints(),
        read::endpoints(),
        keys::endpoints(),
        licences::endpoints(),
        members::endpoints(),
        oversee::endpoints(),
        sessions::endpoints(),
        events::endpoints(),
    ];
    for endpoint in all.into_iter().flatten() {
        let (path, method) = (endpoint.path, endpoint.method.clone());
        paths = paths.path(path, PathItem::new(method, endpoint.operation()));
    }
    paths.build()
}

fn components() -> Components {
    let bearer = |about: &str| {
        let scheme = HttpBuilder::new().scheme(HttpAuthScheme::Bearer);
        SecurityScheme::Http(scheme.description(Some(about)).build())
    };
    let mut components = ComponentsBuilder::new()
        .security_scheme("apiKey", bearer("An API key, as in `evk_…`."))
        .security_scheme("licenceKey", bearer("A licence key, as in `evl_…`."))
        .security_scheme("adminToken", bearer("The token of `--admin-token-file`."));
    for (name, schema) in schemas::schemas() {
        components = components.schema(name, schema);
    }
    for (name, parameter) in parameters::headers() {
        components = components.parameter(name, parameter);
    }
    for (name, header) in operation::headers() {
        components = components.header(name, header);
    }
    components.build()
}
