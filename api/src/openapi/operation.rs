//! One method of one path, with its responses.

use std::collections::BTreeMap;

use evermind_protocol::Code;
use utoipa::openapi::header::{Header, HeaderBuilder};
use utoipa::openapi::path::{HttpMethod, Operation, OperationBuilder, Parameter};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{OneOfBuilder, Schema};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{ContentBuilder, Ref, RefOr, Required, Response, ResponseBuilder};

use super::parameters::{self, REQUEST_ID, count, text};

/// The credentials that a request needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Nothing,
    ApiKey,
    LicenceKey,
    AdminToken,
}

/// The schema of a file.
pub(super) const BINARY: &str = "File";
/// The schema of events that a client waited for. Without `wait` the response is a stream of `LockEvent`.
pub(super) const EVENTS: &str = "LockEvents";
/// The schema of a grant. Only its response can have advice.
pub(super) const GRANT: &str = "AcquireResponse";
/// The failures of every request with a body.
pub(super) const BODY: &[Code] = &[
    Code::InvalidRequest,
    Code::UnsupportedMediaType,
    Code::BodyTooLarge,
    Code::RequestTimeout,
];
/// The failures of every request with an API key.
pub(super) const KEY: &[Code] = &[
    Code::Unauthorized,
    Code::LicenceInactive,
    Code::Forbidden,
    Code::RateLimited,
    Code::LimitReached,
    Code::NoLeader,
    Code::Stopping,
];
/// The failures of every request with the admin token.
pub(super) const ADMIN: &[Code] = &[
    Code::NotFound,
    Code::Unauthorized,
    Code::RateLimited,
    Code::NoLeader,
    Code::Stopping,
];
/// The failures of every request that changes something.
pub(super) const WRITE: &[Code] = &[Code::OutcomeUnknown];

pub(super) struct Endpoint {
    pub(super) path: &'static str,
    pub(super) method: HttpMethod,
    pub(super) id: &'static str,
    pub(super) tag: &'static str,
    pub(super) summary: &'static str,
    pub(super) about: &'static str,
    pub(super) access: Access,
    pub(super) parameters: Vec<RefOr<Parameter>>,
    /// The schema of the body. Every body has `softFail`.
    pub(super) body: Option<&'static str>,
    /// The status, its meaning, and the schema of the body.
    pub(super) success: (u16, &'static str, Option<&'static str>),
    /// Whether a log entry decides the response.
    pub(super) logged: bool,
    pub(super) failures: Vec<&'static [Code]>,
}

impl Endpoint {
    pub(super) fn operation(self) -> Operation {
        let mut operation = OperationBuilder::new()
            .operation_id(Some(self.id))
            .tag(self.tag)
            .summary(Some(self.summary))
            .description(Some(self.about))
            .securities(Some(match self.access {
                Access::Nothing => vec![],
                Access::ApiKey => vec![SecurityRequirement::new("apiKey", [""; 0])],
                Access::LicenceKey => vec![SecurityRequirement::new("licenceKey", [""; 0])],
                Access::AdminToken => vec![SecurityRequirement::new("adminToken", [""; 0])],
            }));
        let request_id = parameters::header(REQUEST_ID);
        for parameter in self.parameters.iter().cloned().chain([request_id]) {
            operation = match parameter {
                RefOr::Ref(reference) => operation.parameter_ref(reference),
                RefOr::T(parameter) => operation.parameter(parameter),
            };
        }
        if let Some(body) = self.body {
            let content = ContentBuilder::new().schema(Some(named(body)));
            let body = RequestBodyBuilder::new()
                .required(Some(Required::True))
                .content("application/json", content.build());
            operation = operation.request_body(Some(body.build()));
        }
        for (status, response) in self.responses() {
            operation = operation.response(status.to_string(), response);
        }
        operation.build()
    }

    fn responses(&self) -> BTreeMap<u16, Response> {
        let (status, about, schema) = self.success;
        let mut by_status: BTreeMap<u16, Vec<Code>> = BTreeMap::new();
        for code in self.failures.iter().copied().flatten().copied() {
            let codes = by_status.entry(code.row().status).or_default();
            if !codes.contains(&code) {
                codes.push(code);
            }
        }
        let mut responses: BTreeMap<u16, Response> = by_status
            .into_iter()
            .map(|(status, codes)| (status, self.failure(&codes)))
            .collect();
        let softens = self.body.is_some();
        let mut yes = self.plain(about);
        let mut schema = schema.map(named);
        if softens && status == 200 {
            let soft = "; with `softFail` also a failure";
            yes = self
                .plain(&format!("{about}{soft}"))
                .header_ref("Retry-After", header("RetryAfter"));
            let either = OneOfBuilder::new()
                .item(schema.expect("what answers 200 has a body"))
                .item(named("Problem"));
            schema = Some(Schema::from(either).into());
        } else if softens {
            let soft = self
                .plain("With `softFail`: a failure")
                .header_ref("Retry-After", header("RetryAfter"));
            responses.insert(200, json(soft, "application/json", named("Problem")));
        }
        if self.success.2 == Some(GRANT) {
            yes = yes.header_ref("Evermind-Advice", header("Advice"));
        }
        let yes = match schema {
            Some(schema) if self.success.2 == Some(BINARY) => {
                json(yes, "application/octet-stream", schema)
            }
            Some(schema) => {
                for media in ["application/x-ndjson", "text/event-stream"] {
                    if self.success.2 == Some(EVENTS) {
                        let event = ContentBuilder::new().schema(Some(named("LockEvent")));
                        yes = yes.content(media, event.build());
                    }
                }
                json(yes, "application/json", schema)
            }
            None => yes.build(),
        };
        responses.insert(status, yes);
        responses
    }

    /// A response with the headers that all responses of this endpoint can have.
    fn plain(&self, about: &str) -> ResponseBuilder {
        let response = ResponseBuilder::new()
            .description(about)
            .header_ref("X-Request-Id", header("RequestId"))
            .header_ref("Evermind-Region", header("Region"));
        if self.logged {
            return response.header_ref("Evermind-Log-Index", header("LogIndex"));
        }
        response
    }

    fn failure(&self, codes: &[Code]) -> Response {
        let codes_text = codes.iter().map(|code| {
            let row = code.row();
            let soft = if row.is_soft && self.body.is_some() {
                " (200 with `softFail`)"
            } else {
                ""
            };
            format!("`{}`: {}{soft}", row.code, row.title)
        });
        let mut response = self.plain(&codes_text.collect::<Vec<_>>().join("; "));
        if matches!(codes[0].row().status, 402 | 423 | 429 | 503) {
            response = response.header_ref("Retry-After", header("RetryAfter"));
        }
        if codes.contains(&Code::RateLimited) {
            response = response
                .header_ref("RateLimit", header("RateLimit"))
                .header_ref("RateLimit-Policy", header("RateLimitPolicy"));
        }
        if codes[0].row().status == 401 {
            response = response.header_ref("WWW-Authenticate", header("WwwAuthenticate"));
        }
        json(response, "application/problem+json", named("Problem"))
    }
}

fn named(schema: &str) -> RefOr<Schema> {
    Ref::from_schema_name(schema).into()
}

fn json(response: ResponseBuilder, media: &str, schema: impl Into<RefOr<Schema>>) -> Response {
    let content = ContentBuilder::new().schema(Some(schema));
    response.content(media, content.build()).build()
}

fn header(name: &str) -> Ref {
    Ref::new(format!("#/components/headers/{name}"))
}

/// The headers of responses, under the names by which endpoints refer to them.
pub(super) fn headers() -> Vec<(&'static str, Header)> {
    let schemas = vec![
        (
            "RequestId",
            text(
                "The request's `X-Request-Id`, or the trace id in its `traceparent`, or a generated one.",
            ),
        ),
        (
            "LogIndex",
            count("The index of the log entry that decided this response; absent if none did."),
        ),
        (
            "Region",
            text("The region of the node that answered; absent if it has no label."),
        ),
        (
            "Advice",
            text(
                "A lease in ms that suits the recent use of this lock better, as in `lease=4200`; absent if it differs little \
                from that of the requests, if fewer than 200 acquires are known, and from nodes without `--advise`.",
            ),
        ),
        (
            "RetryAfter",
            count("The number of seconds after which to retry."),
        ),
        (
            "RateLimit",
            text(
                "The state of the exceeded limit, as in `\"licence\";r=0;t=1`: 0 requests remain, and more are allowed in 1 \
                second (draft-ietf-httpapi-ratelimit-headers-10). Only with `rate_limited`.",
            ),
        ),
        (
            "RateLimitPolicy",
            text(
                "The exceeded limit, as in `\"licence\";q=100;w=1`: 100 requests in 1 second. Only with `rate_limited`.",
            ),
        ),
        ("WwwAuthenticate", text("Always `Bearer`.")),
    ];
    schemas
        .into_iter()
        .map(|(name, mut schema)| {
            let about = schema.description.take();
            let header = HeaderBuilder::new().schema(Some(schema)).description(about);
            (name, header.build())
        })
        .collect()
}
