//! `GET`, `POST` and `DELETE /api-key`.

use evermind_protocol::Code;
use utoipa::openapi::path::HttpMethod;

use super::operation::{Access, BODY, Endpoint, WRITE};

pub(super) fn endpoints() -> Vec<Endpoint> {
    const LICENCE: &[Code] = &[
        Code::LicenceUnknown,
        Code::LicenceInactive,
        Code::RateLimited,
        Code::NoLeader,
        Code::Stopping,
    ];
    let endpoint = |method, id, summary, about, body, success, more| Endpoint {
        path: "/api-key",
        method,
        id,
        tag: "keys",
        summary,
        about,
        access: Access::Nothing,
        parameters: vec![],
        body: Some(body),
        success,
        logged: true,
        failures: vec![LICENCE, BODY, WRITE, more],
    };
    vec![
        Endpoint {
            path: "/api-key",
            method: HttpMethod::Get,
            id: "listApiKeys",
            tag: "keys",
            summary: "Show a licence and its API keys",
            about: "Needs the licence key as the bearer. Without the texts of the keys.",
            access: Access::LicenceKey,
            parameters: vec![],
            body: None,
            success: (200, "The licence", Some("Licence")),
            logged: false,
            failures: vec![LICENCE, &[Code::Unauthorized]],
        },
        endpoint(
            HttpMethod::Post,
            "createApiKey",
            "Create an API key",
            "Needs the licence key in the body. The key can do less than the licence allows: see its other fields. Each request creates another key, and only its response shows that key.",
            "ApiKeyRequest",
            (200, "The new API key", Some("ApiKeyResponse")),
            &[Code::LimitReached, Code::Internal],
        ),
        endpoint(
            HttpMethod::Delete,
            "deleteApiKey",
            "Delete an API key",
            "A licence can delete only its own keys. Waiting requests of the key end. Its locks stay held until their \
            leases expire, and any other key of the identity can release them.",
            "DeleteApiKeyRequest",
            (204, "The API key is deleted", None),
            &[Code::ApiKeyNotFound],
        ),
    ]
}
