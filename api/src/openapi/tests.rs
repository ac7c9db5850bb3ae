//! Compares the document with the golden file and with the functions that read requests.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::document;
use crate::contract::account_requests::{
    ApiKeyBody, CreateLicenceBody, DeleteApiKeyBody, UpdateLicenceBody,
};
use crate::contract::cluster_requests::{JoinTokenBody, LeaderBody, MemberBody};
use crate::contract::code::Code;
use crate::contract::lock_requests::{AcquireBody, ExtendBody, ReleaseBody};
use crate::contract::lock_statistics::{ArrivalsQuery, StatisticsQuery};
use crate::contract::query::{AuditQuery, LicencesQuery, LockQuery, LocksQuery};
use crate::contract::retry_advice::OptimizeQuery;
use crate::contract::semaphore::LimitBody;
use crate::contract::session::{SessionBody, SessionIdBody};

fn text() -> String {
    let mut text = document().to_pretty_json().unwrap();
    text.push('\n');
    text
}

fn value() -> Value {
    serde_json::from_str(&text()).unwrap()
}

#[test]
fn golden() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("openapi.json");
    let now = text();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, now).unwrap();
        return;
    }
    let before = std::fs::read_to_string(&path).unwrap_or_default();
    let pairs = before.lines().zip(now.lines()).enumerate();
    let differs = pairs.into_iter().find(|(_, (was, is))| was != is);
    let shown = differs.map_or_else(
        || "one is longer than the other".to_owned(),
        |(number, (was, is))| format!("line {}\n  - {was}\n  + {is}", number + 1),
    );
    assert!(
        now == before,
        "api/openapi.json is not up to date: {shown}\n\
         to update it: UPDATE_GOLDEN=1 cargo test -p evermind-api --lib openapi"
    );
}

#[test]
fn requests_have_the_fields_that_are_read() {
    let document = value();
    let read: [(&str, &[&str]); 13] = [
        ("AcquireRequest", &AcquireBody::FIELDS),
        ("ExtendRequest", &ExtendBody::FIELDS),
        ("ReleaseRequest", &ReleaseBody::FIELDS),
        ("SessionRequest", &SessionBody::FIELDS),
        ("SessionIdRequest", &SessionIdBody::FIELDS),
        ("ApiKeyRequest", &ApiKeyBody::FIELDS),
        ("DeleteApiKeyRequest", &DeleteApiKeyBody::FIELDS),
        ("CreateLicenceRequest", &CreateLicenceBody::FIELDS),
        ("JoinTokenRequest", &JoinTokenBody::FIELDS),
        ("MemberRequest", &MemberBody::FIELDS),
        ("LeaderRequest", &LeaderBody::FIELDS),
        ("UpdateLicenceRequest", &UpdateLicenceBody::FIELDS),
        ("LimitRequest", &LimitBody::FIELDS),
    ];
    let mut bodies = BTreeSet::new();
    for item in document["paths"].as_object().unwrap().values() {
        for operation in item.as_object().unwrap().values() {
            let schema = operation.pointer("/requestBody/content/application~1json/schema/$ref");
            bodies.extend(schema.map(|name| name.as_str().unwrap().to_owned()));
        }
    }
    for (name, fields) in read {
        let schema = &document["components"]["schemas"][name];
        let properties = schema["properties"].as_object().unwrap();
        let documented: BTreeSet<&str> = properties.keys().map(String::as_str).collect();
        assert_eq!(documented, fields.iter().copied().collect(), "{name}");
        assert_eq!(schema["additionalProperties"], false, "{name}");
        assert!(
            bodies.remove(&format!("#/components/schemas/{name}")),
            "{name}"
        );
    }
    assert!(bodies.is_empty(), "not compared: {bodies:?}");
}

#[test]
fn queries_have_the_parameters_that_are_read() {
    let document = value();
    for (path, read) in [
        ("/v1/locks", &LocksQuery::PARAMETERS[..]),
        ("/v1/locks/{key}", &LockQuery::PARAMETERS),
        ("/admin/licences", &LicencesQuery::PARAMETERS),
        ("/admin/audit", &AuditQuery::PARAMETERS),
        ("/v1/optimize", &OptimizeQuery::PARAMETERS),
        ("/v1/stats/keys", &StatisticsQuery::PARAMETERS),
        ("/v1/stats/arrivals", &ArrivalsQuery::PARAMETERS),
    ] {
        let parameters = document["paths"][path]["get"]["parameters"]
            .as_array()
            .unwrap();
        let documented: BTreeSet<&str> = parameters
            .iter()
            .filter(|parameter| parameter["in"] == "query")
            .map(|parameter| parameter["name"].as_str().unwrap())
            .collect();
        assert_eq!(documented, read.iter().copied().collect(), "{path}");
    }
}

#[test]
fn every_code_is_listed_with_its_status() {
    let schema = &value()["components"]["schemas"]["ProblemCode"];
    let words: BTreeSet<&str> = schema["enum"]
        .as_array()
        .unwrap()
        .iter()
        .map(|word| word.as_str().unwrap())
        .collect();
    let codes: BTreeSet<&str> = Code::ALL.iter().map(|code| code.row().code).collect();
    assert_eq!(words, codes);
    let about = schema["description"].as_str().unwrap();
    for code in Code::ALL.iter().map(|code| code.row()) {
        let row = format!("| `{}` | {} |", code.code, code.status.as_u16());
        assert!(about.contains(&row), "{row}");
    }
}

#[test]
fn every_reference_resolves_and_every_component_is_used() {
    let text = text();
    let document = value();
    let components = document["components"].as_object().unwrap();
    for (kind, named) in components {
        if kind == "securitySchemes" {
            continue;
        }
        for name in named.as_object().unwrap().keys() {
            assert!(
                text.contains(&format!("\"#/components/{kind}/{name}\"")),
                "{kind} {name}"
            );
        }
    }
    for (at, _) in text.match_indices("\"$ref\": \"#") {
        let pointer: String = text[at + "\"$ref\": \"#".len()..]
            .chars()
            .take_while(|c| *c != '"')
            .collect();
        assert!(document.pointer(&pointer).is_some(), "{pointer}");
    }
}
