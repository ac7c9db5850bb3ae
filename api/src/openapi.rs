//! Generates the `OpenAPI` 3.1 document. Only compiled for tests.
//!
//! Each handler describes its operation with `#[utoipa::path]`, and [`conventions`] adds the parts
//! that operations share. The server serves the checked-in `api/openapi.json`. A test compares that
//! file with the generated document, so that every change to the contract shows in a diff.

mod conventions;
mod schemas;
mod tests;

use utoipa::IntoParams as _;
use utoipa::openapi::path::{HttpMethod, Operation, Paths};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::tag::TagBuilder;
use utoipa::openapi::{Components, InfoBuilder, LicenseBuilder, OpenApi, RefOr};

use crate::request::parameters::Tenant;
use crate::routes::operations;

const ABOUT: &str = "A distributed lock server with leases, queues and fencing tokens. Every node \
    of the cluster accepts every request. Durations are in milliseconds. Integers must be written \
    as digits only: `1.0` is rejected.\n\n\
    Requests are validated strictly. An unknown or duplicate field, a wrong type, or a value out \
    of range returns 400 `invalid_request`, with a message that names the field. A body is at most \
    64 KiB of JSON. Errors are `application/problem+json` with a machine-readable `code`. If the \
    request has `softFail: true`, most errors are returned as HTTP 200 with the same body. Fields \
    may be added to responses, but are never removed.\n\n\
    In addition to the responses listed here, any request can return 400 (no `Host` header), 404, \
    405, 431, or 503 `not_ready` (too many connections).";

#[rustfmt::skip]
const TAGS: [(&str, &str); 7] = [
    ("locks", "Acquire, extend and release locks."),
    ("sessions", "Open, keep alive, list and close sessions, which keep their locks alive."),
    ("reads", "Read the state of locks and of the cluster."),
    ("lock-admin", "Lock administration: waiters, freezes, forced releases and limits."),
    ("keys", "Create and delete the API keys of a licence, using its licence key."),
    ("admin", "Manage licences and the cluster. Disabled on nodes without an admin token."),
    ("health", "Health checks for process managers."),
];

const SECURITY_SCHEMES: [(&str, &str); 3] = [
    ("apiKey", "An API key (`evk_…`)."),
    ("licenceKey", "A licence key (`evl_…`)."),
    ("adminToken", "A token from `--admin-token-file`."),
];

fn document() -> OpenApi {
    let mut document = operations();
    let licence = LicenseBuilder::new()
        .name("Apache-2.0 OR MIT")
        .identifier(Some("Apache-2.0 OR MIT"));
    document.info = InfoBuilder::new()
        .title("Evermind")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(ABOUT))
        .license(Some(licence.build()))
        .build();
    let tag = |(name, about)| TagBuilder::new().name(name).description(Some(about));
    document.tags = Some(TAGS.map(|entry| tag(entry).build()).into());

    let mut shared = Components::new();
    shared.schemas.extend(schemas::schemas());
    for (name, about) in SECURITY_SCHEMES {
        let scheme = HttpBuilder::new().scheme(HttpAuthScheme::Bearer);
        let scheme = SecurityScheme::Http(scheme.description(Some(about)).build());
        shared.add_security_scheme(name, scheme);
    }
    conventions::add_response_headers(&mut shared);

    let mut paths = Paths::new();
    for (path, item) in document.paths.paths {
        for (method, operation) in [
            (HttpMethod::Get, item.get),
            (HttpMethod::Put, item.put),
            (HttpMethod::Post, item.post),
            (HttpMethod::Delete, item.delete),
            (HttpMethod::Patch, item.patch),
        ] {
            let Some(operation) = operation else { continue };
            for (path, mut operation) in forms(&path, operation) {
                conventions::complete(&path, &mut operation, &mut shared);
                paths.add_path_operation(path, vec![method.clone()], operation);
            }
        }
    }
    document.paths = paths;
    document.components = Some(shared);
    document
}

/// Returns the operations of a handler, with their paths. A handler with the tag `lock-admin`
/// serves API keys under `/v1`, and operators under `/admin`.
fn forms(path: &str, operation: Operation) -> Vec<(String, Operation)> {
    if operation.tags.as_deref().unwrap_or_default() != ["lock-admin"] {
        return vec![(path.to_owned(), operation)];
    }
    let twin = for_operator(path, operation.clone());
    vec![(path.to_owned(), operation), twin]
}

/// Converts an operation under `/v1` to its form under `/admin`.
fn for_operator(path: &str, mut operation: Operation) -> (String, Operation) {
    operation
        .operation_id
        .get_or_insert_default()
        .push_str("AsOperator");
    let tenant = Tenant::into_params(|| None).remove(0);
    operation
        .parameters
        .get_or_insert_default()
        .insert(0, RefOr::T(tenant));
    let path = path.replace("/v1/locks", "/admin/locks/{identity}");
    let path = path.replace("/v1/waiters", "/admin/waiters/{identity}");
    let path = path.replace("/v1/freezes", "/admin/freezes/{identity}");
    (path, operation)
}
