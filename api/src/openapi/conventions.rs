//! Adds the parts that all `OpenAPI` operations share: security, common errors and headers.
//!
//! A handler's `#[utoipa::path]` only declares what is specific to it. Its own failures are listed
//! in the extension `x-errors`, as variant names of [`Code`]. The path determines the credentials
//! and their failures, a request body adds its failures and `softFail`, and `OutcomeUnknown` marks
//! an operation that is decided by a log entry.

use std::collections::BTreeMap;

use evermind_protocol::Code;
use utoipa::IntoParams as _;
use utoipa::openapi::header::HeaderBuilder;
use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::schema::{Components, OneOfBuilder, Schema};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{Content, Ref, RefOr, Required, Response};

use crate::request::parameters::{Cluster, OwnTenant, RequestId, count, text};

const JSON: &str = "application/json";

const BODY_ERRORS: &str = "InvalidRequest UnsupportedMediaType BodyTooLarge RequestTimeout";
const API_KEY_ERRORS: &str =
    "Unauthorized LicenceInactive Forbidden RateLimited LimitReached NoLeader NoCluster Stopping";
const ADMIN_ERRORS: &str = "NotFound Unauthorized RateLimited NoLeader NoCluster Stopping";

/// Adds security, common errors and headers to an operation, and their definitions to `shared`.
pub(super) fn complete(path: &str, operation: &mut Operation, shared: &mut Components) {
    let (scheme, credential_errors) = match path.split('/').nth(1) {
        Some("admin") => {
            operation.tags = Some(vec!["admin".into()]);
            (Some("adminToken"), ADMIN_ERRORS)
        }
        Some("lock" | "v1") => (Some("apiKey"), API_KEY_ERRORS),
        _ => (None, ""),
    };
    let security = scheme.map(|scheme| SecurityRequirement::new(scheme, [""; 0]));
    (operation.security.get_or_insert_default()).extend(security);
    let has_tenant = scheme == Some("apiKey") || path == "/api-key";
    share_header_parameters(operation, has_tenant, shared);

    let own = operation.extensions.take();
    let own = own.as_ref().and_then(|own| own["x-errors"].as_str());
    let mut names = [own.unwrap_or_default(), credential_errors, "WrongCluster"].join(" ");
    if has_tenant {
        names += " WrongTenant";
    }
    let mut has_json = false;
    if let Some(RefOr::T(body)) = &mut operation.request_body {
        // The only other body is the optional backup of a bootstrap.
        has_json = body.content.contains_key(JSON);
        body.required = Some(if has_json {
            Required::True
        } else {
            Required::False
        });
        names = format!("{names} {BODY_ERRORS}");
    }
    let by_status = by_status(&names);
    let kind = Kind {
        // In a batch, `softFail` applies to one operation.
        has_soft_fail: has_json && path != "/v1/batch",
        is_logged: by_status.contains_key(&504),
    };
    let responses = &mut operation.responses.responses;
    for (status, success) in responses.iter_mut() {
        if let RefOr::T(success) = success {
            kind.complete_success(status, success);
        }
    }
    let mut add = |status: u16, name: String, response: Response| {
        let name = if kind.is_logged {
            name + "Logged"
        } else {
            name
        };
        responses.entry(status.to_string()).or_insert_with(|| {
            shared.responses.insert(name.clone(), response.into());
            Ref::from_response_name(name).into()
        });
    };
    if kind.has_soft_fail {
        let mut soft = kind.problem("A failure, if `softFail` is set", JSON);
        add_headers(&mut soft, &["Retry-After"]);
        add(200, "SoftFailure".into(), soft);
    }
    for (status, codes) in by_status {
        let names: Vec<_> = codes.iter().map(|code| format!("{code:?}")).collect();
        let is_soft = codes.iter().any(|code| kind.softens(*code));
        let name = names.join("Or") + if is_soft { "Soft" } else { "" };
        add(status, name, kind.failure(status, &codes));
    }
}

/// Adds the headers that every request may have, and moves all header parameters to the shared
/// components.
fn share_header_parameters(operation: &mut Operation, has_tenant: bool, shared: &mut Components) {
    let parameters = operation.parameters.get_or_insert_default();
    parameters.extend(RequestId::into_params(|| None).into_iter().map(RefOr::T));
    parameters.extend(Cluster::into_params(|| None).into_iter().map(RefOr::T));
    if has_tenant {
        parameters.extend(OwnTenant::into_params(|| None).into_iter().map(RefOr::T));
    }
    for parameter in parameters {
        if let RefOr::T(header) = parameter
            && header.parameter_in == ParameterIn::Header
        {
            let name = component_name(&header.name);
            let reference = RefOr::Ref(Ref::new(format!("#/components/parameters/{name}")));
            (shared.parameters).insert(name, std::mem::replace(parameter, reference));
        }
    }
}

/// Groups error codes by their HTTP status, without duplicates.
fn by_status(names: &str) -> BTreeMap<u16, Vec<Code>> {
    let mut unknown: Vec<_> = names.split_whitespace().collect();
    let mut by_status = BTreeMap::<_, Vec<_>>::new();
    for code in Code::ALL {
        let name = format!("{code:?}");
        if unknown.contains(&name.as_str()) {
            unknown.retain(|other| *other != name);
            let status = code.row().status;
            by_status.entry(status).or_default().push(*code);
        }
    }
    assert!(unknown.is_empty(), "unknown error codes: {unknown:?}");
    by_status
}

/// The properties of an operation that affect all of its responses.
#[derive(Clone, Copy)]
struct Kind {
    has_soft_fail: bool,
    is_logged: bool,
}

impl Kind {
    fn softens(self, code: Code) -> bool {
        self.has_soft_fail && code.row().is_soft
    }

    fn add_common_headers(self, response: &mut Response) {
        add_headers(
            response,
            &[
                "X-Request-Id",
                "Evermind-Cluster",
                "Evermind-Ancestors",
                "Evermind-Region",
                "Evermind-Prefer",
            ],
        );
        if self.is_logged {
            add_headers(response, &["Evermind-Log-Index"]);
        }
    }

    fn complete_success(self, status: &str, response: &mut Response) {
        self.add_common_headers(response);
        let Some(RefOr::T(json)) = response.content.shift_remove(JSON) else {
            return;
        };
        let mut schema = json.schema.expect("every JSON response has a schema");
        let name = match &schema {
            RefOr::Ref(reference) => reference.ref_location.rsplit('/').next(),
            RefOr::T(_) => None,
        };
        let mut media_type = JSON;
        match name {
            Some("File") => media_type = "application/octet-stream",
            Some("AcquireResponse") => add_headers(response, &["Evermind-Advice"]),
            // Without `wait`, the response is a stream of single events.
            Some("LockEvents") => {
                for stream in ["application/x-ndjson", "text/event-stream"] {
                    add_content(response, stream, Ref::from_schema_name("LockEvent").into());
                }
            }
            _ => {}
        }
        let is_acceptance =
            status == "202" && matches!(name, Some("ReleaseResponse" | "BatchResponse"));
        if is_acceptance {
            response
                .headers
                .retain(|name, _| name != "Evermind-Log-Index");
            add_headers(response, &["Preference-Applied", "Evermind-Accepted-At"]);
        }
        if self.has_soft_fail && status == "200" {
            response.description += "; or a failure, if `softFail` is set";
            add_headers(response, &["Retry-After"]);
        }
        if self.has_soft_fail && (status == "200" || is_acceptance) {
            let problem = Ref::from_schema_name("Problem");
            schema = Schema::from(OneOfBuilder::new().item(schema).item(problem)).into();
        }
        add_content(response, media_type, schema);
    }

    fn problem(self, about: &str, media_type: &str) -> Response {
        let mut response = Response::new(about);
        self.add_common_headers(&mut response);
        add_content(
            &mut response,
            media_type,
            Ref::from_schema_name("Problem").into(),
        );
        response
    }

    fn failure(self, status: u16, codes: &[Code]) -> Response {
        let describe = |code: &Code| {
            let soft = if self.softens(*code) {
                " (200 with `softFail`)"
            } else {
                ""
            };
            format!("`{}`: {}{soft}", code.row().code, code.row().title)
        };
        let about = codes.iter().map(describe).collect::<Vec<_>>().join("; ");
        let mut response = self.problem(&about, "application/problem+json");
        match status {
            401 => add_headers(&mut response, &["WWW-Authenticate"]),
            402 | 423 | 429 | 503 => add_headers(&mut response, &["Retry-After"]),
            _ => {}
        }
        if codes.contains(&Code::RateLimited) {
            add_headers(&mut response, &["RateLimit", "RateLimit-Policy"]);
        }
        response
    }
}

fn add_content(response: &mut Response, media_type: &str, schema: RefOr<Schema>) {
    let content = RefOr::T(Content::new(Some(schema)));
    response.content.insert(media_type.into(), content);
}

fn add_headers(response: &mut Response, names: &[&str]) {
    for name in names {
        let reference = Ref::new(format!("#/components/headers/{}", component_name(name)));
        response
            .headers
            .insert((*name).into(), RefOr::Ref(reference));
    }
}

/// Returns the name of a header in `components`, for example `LogIndex` for `Evermind-Log-Index`.
fn component_name(header: &str) -> String {
    let name = header
        .trim_start_matches("X-")
        .trim_start_matches("Evermind-");
    name.replace("WWW", "Www").replace('-', "")
}

pub(super) fn add_response_headers(shared: &mut Components) {
    #[rustfmt::skip]
    let headers = [
        ("X-Request-Id", text(
            "The request's `X-Request-Id`, else the trace id in its `traceparent`, else a generated id.")),
        ("Evermind-Log-Index", count(
            "The index of the Raft log entry that decided the request. Absent if no entry did.")),
        ("Evermind-Cluster", text(
            "`ID/FIRST`: the id of the cluster, and the fencing token with which it began, or 0 if \
            that is not recorded. Absent if the node has no cluster yet.")),
        ("Evermind-Ancestors", text(
            "The ids of up to 16 clusters that this cluster has succeeded, separated by commas. A \
            client moves to another cluster only if its own is listed. Absent if there are none.")),
        ("Evermind-Region", text("The region label of the responding node, if it has one.")),
        ("Evermind-Prefer", text(
            "`this-node` if the node is the leader and has capacity for more clients. A request to \
            it saves one network round trip.")),
        ("Evermind-Accepted-At", text(
            "`INDEX/MS`: the last applied log entry, and the cluster time, at which the leader \
            checked the first release of the request. For diagnosis.")),
        ("Preference-Applied", text("Always `respond-async`.")),
        ("Evermind-Advice", text(
            "A recommended lease in ms, based on the recent use of this lock, for example \
            `lease=4200`. Only sent by nodes that run with `--advise`, once the lock has enough samples, \
            and if it differs significantly from the requested lease.")),
        ("Retry-After", count("The number of seconds to wait before retrying.")),
        ("RateLimit", text(
            "The state of the exceeded rate limit (draft-ietf-httpapi-ratelimit-headers-10). \
            `\"licence\";r=0;t=1` means that 0 requests remain, and that more are allowed in 1 s. \
            Only sent with `rate_limited`.")),
        ("RateLimit-Policy", text(
            "The exceeded rate limit. `\"licence\";q=100;w=1` means 100 requests per 1 s. Only sent \
            with `rate_limited`.")),
        ("WWW-Authenticate", text("Always `Bearer`.")),
    ];
    for (name, schema) in headers {
        let mut schema = schema.build();
        let header = HeaderBuilder::new().description(schema.description.take());
        let header = RefOr::T(header.schema(Some(schema)).build());
        shared.headers.insert(component_name(name), header);
    }
}
