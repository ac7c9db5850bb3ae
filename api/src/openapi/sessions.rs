//! Sessions.

use evermind_protocol::Code;
use utoipa::openapi::path::HttpMethod;

use super::operation::{Access, BODY, Endpoint, KEY, WRITE};
use super::parameters::{CLIENT, IDEMPOTENCY_KEY, OPERATION, header, path, text};

const STATE: &[Code] = &[Code::SessionNotFound, Code::ClusterConflict, Code::NotReady];

pub(super) fn endpoints() -> Vec<Endpoint> {
    let endpoint = |path, method, id, summary, about| Endpoint {
        path,
        method,
        id,
        tag: "sessions",
        summary,
        about,
        access: Access::ApiKey,
        parameters: Vec::new(),
        body: None,
        success: (200, "The session is open", Some("SessionResponse")),
        logged: true,
        failures: vec![KEY, WRITE, STATE],
    };
    let id = || vec![path("id", text("The id of the session."))];
    vec![
        Endpoint {
            body: Some("SessionRequest"),
            failures: vec![KEY, WRITE, BODY, STATE, &[Code::IdempotencyMismatch]],
            parameters: [IDEMPOTENCY_KEY, CLIENT, OPERATION].map(header).into(),
            ..endpoint(
                "/v1/sessions",
                HttpMethod::Post,
                "openSession",
                "Open a session",
                "Locks that are acquired with a `session` have no lease of their own: they last as long as the session, \
                 which one request keeps alive. Charges nothing.",
            )
        },
        Endpoint {
            body: Some("SessionIdRequest"),
            failures: vec![KEY, WRITE, BODY, STATE],
            ..endpoint(
                "/v1/sessions/keepalive",
                HttpMethod::Post,
                "keepSession",
                "Keep a session alive",
                "The session lasts for its `ttl` from now on. Send this every third of that time.",
            )
        },
        Endpoint {
            body: Some("SessionIdRequest"),
            failures: vec![KEY, WRITE, BODY, STATE],
            success: (204, "The session is closed", None),
            ..endpoint(
                "/v1/sessions/close",
                HttpMethod::Post,
                "closeSession",
                "Close a session",
                "From this response on, all its locks are free for everybody who asks. Its waiting acquires get 404 \
                 `session_not_found`.",
            )
        },
        Endpoint {
            parameters: id(),
            ..endpoint(
                "/v1/sessions/{id}/keepalive",
                HttpMethod::Post,
                "keepSessionByPath",
                "Keep a session alive (discouraged)",
                "Use `POST /v1/sessions/keepalive` instead: the id is a secret, and proxies log paths.",
            )
        },
        Endpoint {
            parameters: id(),
            success: (204, "The session is closed", None),
            ..endpoint(
                "/v1/sessions/{id}",
                HttpMethod::Delete,
                "closeSessionByPath",
                "Close a session (discouraged)",
                "Use `POST /v1/sessions/close` instead: the id is a secret, and proxies log paths.",
            )
        },
    ]
}
