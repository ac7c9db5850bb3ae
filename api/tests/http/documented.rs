//! Compares every response in these tests with `api/openapi.json`.

use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::support::server::Reply;

pub(crate) const DOCUMENT: &str = include_str!("../../openapi.json");

pub(crate) static VALUE: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(DOCUMENT).unwrap());

/// Returns the documented operation for a request.
fn operation(method: &str, path: &str) -> Option<&'static Value> {
    let path = path.split('?').next().unwrap();
    let fits = |template: &str| {
        let (mut parts, mut own) = (template.split('/'), path.split('/'));
        loop {
            match (parts.next(), own.next()) {
                (None, None) => return true,
                (Some(part), Some(own)) if part == own => {}
                (Some(part), Some(own)) if part.starts_with('{') && !own.is_empty() => {}
                _ => return false,
            }
        }
    };
    let paths = VALUE["paths"].as_object().unwrap();
    let (_, item) = paths.iter().find(|(template, _)| fits(template))?;
    item.get(method.to_lowercase())
}

/// Follows a `$ref`, if `value` is one.
fn resolved(value: &'static Value) -> &'static Value {
    value["$ref"].as_str().map_or(value, |reference| {
        VALUE.pointer(reference.trim_start_matches('#')).unwrap()
    })
}

/// Panics if a response is not as documented.
pub(crate) fn check(method: &str, path: &str, reply: &Reply) {
    let Some(operation) = operation(method, path) else {
        return;
    };
    let shown = format!("{method} {path}: {reply:?}");
    let media = reply.header("content-type");
    let written = match &operation["responses"][reply.status.to_string()] {
        // The fake node can return refusals that a real node never would. They must still be valid
        // problem responses.
        Value::Null if reply.status >= 400 => {
            assert_eq!(media, Some("application/problem+json"), "{shown}");
            return fits("Problem", &reply.json(), &shown);
        }
        Value::Null => panic!("an undocumented status: {shown}"),
        written => resolved(written),
    };
    for (name, _) in &reply.headers {
        let common = [
            "allow",
            "cache-control",
            "connection",
            "content-length",
            "content-type",
            "date",
            "server",
            "transfer-encoding",
            "vary",
        ];
        let is_cors = name.starts_with("access-control-");
        let mut headers = written["headers"].as_object().unwrap().keys();
        let is_written = headers.any(|written| written.eq_ignore_ascii_case(name));
        assert!(
            common.contains(&name.as_str()) || is_cors || is_written,
            "{name}: {shown}"
        );
    }
    match written["content"].as_object() {
        None => assert_eq!(reply.body, "", "{shown}"),
        Some(content) => {
            let (written, schema) = content.iter().next().unwrap();
            assert_eq!(media, Some(written.as_str()), "{shown}");
            if written == "application/octet-stream" {
                return;
            }
            is(&schema["schema"], &reply.json(), &shown);
        }
    }
}

pub(crate) fn fits(name: &str, value: &Value, shown: &str) {
    is(
        &json!({ "$ref": format!("#/components/schemas/{name}") }),
        value,
        shown,
    );
}

fn is(schema: &Value, value: &Value, shown: &str) {
    if let Err(why) = valid(schema, value) {
        panic!("{why}: {shown}");
    }
}

/// Validates with the part of JSON Schema that the document uses. Undocumented properties are
/// invalid.
fn valid(schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(reference) = schema["$ref"].as_str() {
        let target = VALUE.pointer(reference.trim_start_matches('#'));
        return valid(target.unwrap(), value).map_err(|why| format!("{reference}: {why}"));
    }
    if let Some(either) = schema["oneOf"].as_array() {
        let whys: Vec<_> = either
            .iter()
            .filter_map(|one| valid(one, value).err())
            .collect();
        return match either.len() - whys.len() {
            1 => Ok(()),
            fitting => Err(format!("{fitting} of the schemas fit: {whys:?}")),
        };
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let allowed = &schema["type"];
    let one_of = |kinds: &Vec<Value>| kinds.iter().any(|known| known == kind);
    if allowed != kind && !allowed.as_array().is_some_and(one_of) {
        return Err(format!("{value} is no {allowed}"));
    }
    if schema["enum"]
        .as_array()
        .is_some_and(|values| !values.contains(value))
    {
        return Err(format!("{value} is not in {}", schema["enum"]));
    }
    let above = |bound: &str, of: u64| schema[bound].as_u64().is_some_and(|bound| of > bound);
    let below = |bound: &str, of: u64| schema[bound].as_u64().is_some_and(|bound| of < bound);
    if let Some(number) = value.as_u64()
        && (above("maximum", number) || below("minimum", number))
    {
        return Err(format!("{number} is out of bounds"));
    }
    if let Some(length) = value.as_str().map(|text| text.chars().count() as u64)
        && (above("maxLength", length) || below("minLength", length))
    {
        return Err(format!("{value} is too long or too short"));
    }
    for item in value.as_array().into_iter().flatten() {
        valid(&schema["items"], item)?;
    }
    let Some(object) = value.as_object() else {
        return Ok(());
    };
    for name in schema["required"].as_array().into_iter().flatten() {
        if !object.contains_key(name.as_str().unwrap()) {
            return Err(format!("{name} is missing"));
        }
    }
    for (name, value) in object {
        if schema.get("additionalProperties").is_some() {
            continue;
        }
        let schema = schema["properties"].get(name);
        let schema = schema.ok_or_else(|| format!("{name} is not documented"))?;
        valid(schema, value).map_err(|why| format!("{name}: {why}"))?;
    }
    Ok(())
}

#[test]
fn undocumented_responses_are_found() {
    let grant = json!({"released": true, "message": null});
    let either = json!({"oneOf": [
        {"$ref": "#/components/schemas/ReleaseResponse"},
        {"$ref": "#/components/schemas/Problem"},
    ]});
    assert_eq!(valid(&either, &grant), Ok(()));
    for (field, wrong) in [
        ("released", json!(false)),
        ("released", json!("true")),
        ("message", json!("so")),
        ("more", json!(1)),
    ] {
        let mut answer = grant.clone();
        answer[field] = wrong;
        assert!(valid(&either, &answer).is_err(), "{answer}");
    }
    assert!(valid(&either, &json!({"released": true})).is_err());
}
