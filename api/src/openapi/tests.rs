//! Compares the document with the golden file and with the functions that read requests.

use std::collections::BTreeSet;
use std::path::Path;

use evermind_lock::limits::{
    ALLOWANCE_MAX, FENCING_TOKEN_MAX, LEASE_MS_MAX, LOCK_DELAY_MS_MAX, PERMITS_MAX,
    RETRY_ATTEMPTS_MAX, RETRY_STEP_MS_MAX, SESSION_MS_MIN, WINDOW_MS_MAX,
};
use evermind_protocol::Code;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::document;
use crate::contract::decode;
use crate::contract::lock_statistics::{ArrivalsQuery, OptimizeQuery, StatisticsQuery};
use crate::contract::query::{
    AllFreezesQuery, AuditQuery, BlockersQuery, ConsistencyQuery, DeadlocksQuery, FreezesQuery,
    LicencesQuery, LocksQuery, SessionsQuery, WaitersQuery,
};
use crate::routes::history::contract::HistoryQuery;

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
fn every_request_rejects_unknown_fields() {
    let document = value();
    let paths = document["paths"].as_object().unwrap().values();
    let operations = paths.flat_map(|item| item.as_object().unwrap().values());
    let body = "/requestBody/content/application~1json/schema/$ref";
    for name in operations.filter_map(|operation| operation.pointer(body)?.as_str()) {
        let mut schema = document.pointer(&name[1..]).unwrap();
        if let Some(element) = schema["items"]["$ref"].as_str() {
            schema = document.pointer(&element[1..]).unwrap();
        }
        assert_eq!(schema["additionalProperties"], false, "{name}");
    }
}

/// A generated client sends every `default`, and the server rejects a field beside its alternative,
/// such as `retryAttempts` beside `wait`. So the description of a field states its default.
#[test]
fn no_field_has_a_default_or_an_enum_with_false() {
    let document = value();
    for (name, schema) in document["components"]["schemas"].as_object().unwrap() {
        for (field, written) in schema["properties"].as_object().into_iter().flatten() {
            assert!(written.get("default").is_none(), "{name} {field}");
            assert_ne!(written["enum"][0], false, "{name} {field}");
        }
    }
}

#[test]
fn shared_schemas_have_the_limits_of_the_model() {
    let schemas = &value()["components"]["schemas"];
    let max = |schema: &str, field: &str| &schemas[schema]["properties"][field]["maximum"];
    assert_eq!(max("LockView", "fencingToken"), FENCING_TOKEN_MAX);
    assert_eq!(max("Licence", "limit"), ALLOWANCE_MAX);
    assert_eq!(max("AcquireRequest", "retryAttempts"), RETRY_ATTEMPTS_MAX);
    assert_eq!(max("AcquireRequest", "retryDelay"), RETRY_STEP_MS_MAX);
    assert_eq!(max("AcquireRequest", "retryJitter"), RETRY_STEP_MS_MAX);
    assert_eq!(max("AcquireRequest", "wait"), WINDOW_MS_MAX);
    assert_eq!(max("AcquireRequest", "limit"), PERMITS_MAX);
    assert_eq!(max("AcquireRequest", "permits"), PERMITS_MAX);
    assert_eq!(max("AcquireRequest", "lockDelay"), LOCK_DELAY_MS_MAX);
    let ttl = &schemas["SessionRequest"]["properties"]["ttl"];
    assert_eq!(ttl["minimum"], SESSION_MS_MIN);
    assert_eq!(ttl["maximum"], LEASE_MS_MAX);
}

/// Returns the parameters of a query, which the error for an unknown parameter lists.
fn parameters<T: DeserializeOwned>() -> String {
    let problem = decode::query::<T>(Some("unknown")).err().unwrap();
    problem.detail().rsplit("are ").next().unwrap().to_owned()
}

#[test]
fn queries_have_the_parameters_that_are_read() {
    let document = value();
    for (path, read) in [
        ("/v1/locks", parameters::<LocksQuery>()),
        ("/v1/locks/{key}", parameters::<ConsistencyQuery>()),
        ("/v1/waiters", parameters::<WaitersQuery>()),
        ("/admin/locks/{identity}", parameters::<LocksQuery>()),
        ("/v1/freezes", parameters::<FreezesQuery>()),
        ("/admin/freezes", parameters::<AllFreezesQuery>()),
        ("/v1/blockers", parameters::<BlockersQuery>()),
        ("/admin/deadlocks", parameters::<DeadlocksQuery>()),
        ("/admin/licences", parameters::<LicencesQuery>()),
        ("/admin/sessions", parameters::<SessionsQuery>()),
        ("/admin/audit", parameters::<AuditQuery>()),
        ("/v1/history", parameters::<HistoryQuery>()),
        ("/v1/optimize", parameters::<OptimizeQuery>()),
        ("/v1/stats/keys", parameters::<StatisticsQuery>()),
        ("/v1/stats/arrivals", parameters::<ArrivalsQuery>()),
    ] {
        let parameters = document["paths"][path]["get"]["parameters"]
            .as_array()
            .unwrap();
        let documented: BTreeSet<&str> = parameters
            .iter()
            .filter(|parameter| parameter["in"] == "query")
            .map(|parameter| parameter["name"].as_str().unwrap())
            .collect();
        assert_eq!(documented, read.split(", ").collect(), "{path}");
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
        let row = format!("| `{}` | {} |", code.code, code.status);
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

#[test]
fn every_tag_is_described() {
    let document = value();
    let name = |tag: &Value| tag["name"].to_string();
    let described: BTreeSet<_> = document["tags"]
        .as_array()
        .unwrap()
        .iter()
        .map(name)
        .collect();
    let paths = document["paths"].as_object().unwrap().values();
    let operations = paths.flat_map(|item| item.as_object().unwrap().values());
    let used = operations.map(|operation| operation["tags"][0].to_string());
    assert_eq!(described, used.collect());
}
