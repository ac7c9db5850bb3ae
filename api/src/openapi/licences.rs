//! `/admin/licences`.

use evermind_protocol::Code;
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{HttpMethod, Parameter};

use super::operation::{ADMIN, Access, BODY, Endpoint, WRITE};
use super::parameters::{cursor, limit, path, text};

fn id() -> RefOr<Parameter> {
    path("id", text("The id of the licence, as in `lic_7`."))
}

fn update() -> Endpoint {
    Endpoint {
        path: "/admin/licences/{id}",
        method: HttpMethod::Patch,
        id: "updateLicence",
        tag: "admin",
        summary: "Update a licence",
        about: "Changes the fields that the body has, and no others: the keys, the identity and the usage stay. A new \
            limit applies to the present period. A later expiry renews an expired licence; its requests that waited \
            have ended. A revoked licence cannot be updated.",
        access: Access::AdminToken,
        parameters: vec![id()],
        body: Some("UpdateLicenceRequest"),
        success: (204, "The licence is updated", None),
        logged: true,
        failures: vec![
            ADMIN,
            BODY,
            WRITE,
            &[Code::LicenceNotFound, Code::LicenceInactive],
        ],
    }
}

pub(super) fn endpoints() -> Vec<Endpoint> {
    let read = |path, id, summary, about, parameters, success, failures| Endpoint {
        path,
        method: HttpMethod::Get,
        id,
        tag: "admin",
        summary,
        about,
        access: Access::AdminToken,
        parameters,
        body: None,
        success,
        logged: false,
        failures: vec![ADMIN, failures],
    };
    let delete = |path, id, summary, about, parameters, meaning, failures| Endpoint {
        method: HttpMethod::Delete,
        logged: true,
        failures: vec![ADMIN, WRITE, failures],
        ..read(
            path,
            id,
            summary,
            about,
            parameters,
            (204, meaning, None),
            &[],
        )
    };
    vec![
        read(
            "/admin/licences",
            "listLicences",
            "List the licences",
            "In the order in which they were created, with the revoked ones.",
            vec![cursor(), limit()],
            (200, "A page of licences", Some("LicencesPage")),
            &[Code::InvalidRequest],
        ),
        Endpoint {
            method: HttpMethod::Post,
            body: Some("CreateLicenceRequest"),
            logged: true,
            failures: vec![ADMIN, BODY, WRITE, &[Code::LimitReached, Code::Internal]],
            ..read(
                "/admin/licences",
                "createLicence",
                "Create a licence",
                "Each request creates another licence, and only its response shows the licence key.",
                vec![],
                (201, "The new licence", Some("CreateLicenceResponse")),
                &[],
            )
        },
        read(
            "/admin/licences/{id}",
            "getLicence",
            "Read a licence and its API keys",
            "Shows the ids of the keys, never the keys.",
            vec![id()],
            (200, "The licence", Some("Licence")),
            &[Code::LicenceNotFound],
        ),
        update(),
        delete(
            "/admin/licences/{id}",
            "revokeLicence",
            "Revoke a licence",
            "Permanent. Every node rejects its keys at once, and their waiting requests end. Its usage stays.",
            vec![id()],
            "The licence is revoked",
            &[Code::LicenceNotFound],
        ),
        delete(
            "/admin/licences/{id}/keys/{key}",
            "deleteLicenceApiKey",
            "Delete an API key of a licence",
            "By its id, because the operator does not have the key. Also deletes a key of the built-in licence, which \
            configuration does not restore. Every node rejects the key at once, and its waiting requests end.",
            vec![
                id(),
                path("key", text("The id of the API key, as in `key_12`.")),
            ],
            "The API key is deleted",
            &[Code::LicenceNotFound, Code::ApiKeyNotFound],
        ),
        read(
            "/admin/licences/{id}/usage",
            "getLicenceUsage",
            "Read the usage of a licence",
            "Exact: no attempt is lost or counted twice.",
            vec![id()],
            (200, "The usage", Some("Usage")),
            &[Code::LicenceNotFound],
        ),
    ]
}
