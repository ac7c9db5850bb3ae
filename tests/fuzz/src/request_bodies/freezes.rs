//! Sends the body or the query of another route to `/v1/freezes`, so that one corpus serves both.

use std::collections::BTreeMap;

use evermind_api::App;
use evermind_lock::command::{Action, AddFreeze};
use evermind_lock::limits::NO_EXPIRY;
use http::StatusCode;

use super::contract::{self, Expected, Value};
use super::fake::{Answer, Fake};
use super::{Auth, ContentType, Input, Json, Property, Route, ask, check_form, request, shown};
use crate::runtime;

/// Returns the status and the body of the response, and the actions that reached the node.
fn send(
    app: &App,
    backend: &Fake,
    route: Route<'_>,
    body: &[u8],
) -> Option<(StatusCode, Vec<u8>, Vec<Action>)> {
    let input = Input {
        route,
        auth: Auth::Right,
        content_type: ContentType::Json,
        idempotency: None,
        body: Json::Raw(body),
    };
    backend.state.send_modify(|state| {
        state.answer = Answer::Apply;
        state.proposed.clear();
    });
    let (status, headers, answer) = runtime::block_on(ask(app, request(&input, body)?));
    check_form(status, &headers, &answer);
    let proposed = backend.state.borrow().proposed.clone();
    Some((status, answer, proposed))
}

/// Lists the freezes that a query names, and removes the freeze that has the query as its id.
pub(super) fn check_query(app: &App, backend: &Fake, query: &[u8]) {
    send(app, backend, Route::Freezes(query), &[]);
    let Some((_, _, proposed)) = send(app, backend, Route::RemoveFreeze(query), &[]) else {
        return;
    };
    for action in proposed {
        if let Action::RemoveFreeze(remove) = action {
            let id = remove.key.id.as_str();
            assert!(
                id.len() <= 64 && id.is_ascii() && !id.contains('/'),
                "{id:?}"
            );
        }
    }
}

/// Adds a freeze with the values of a lock request, and compares the result with the contract.
pub(super) fn check_body(app: &App, backend: &Fake, body: &Json<'_>) {
    let body = match body {
        Json::Object(fields) => Json::Object(
            fields
                .iter()
                .map(|(name, is)| (renamed(*name), *is))
                .collect(),
        ),
        other => other.clone(),
    };
    let body = body.bytes();
    let (status, answer, proposed) =
        send(app, backend, Route::AddFreeze, &body).expect("a valid request");
    let added = proposed.iter().find_map(|action| match action {
        Action::AddFreeze(add) => Some(add),
        _ => None,
    });
    let shown = shown(&body, &answer);
    match contract::expected(contract::FREEZE, &body, None) {
        Expected::TooLarge => assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE),
        Expected::Valid(values) if target(&values).is_some() => {
            assert_eq!(status, StatusCode::OK, "{shown}");
            check_against(added.expect("a freeze"), &values);
        }
        Expected::Unknown if added.is_some_and(|add| !add.key.id.as_str().starts_with("frz_")) => {}
        // Of the fields that the contract leaves out, a freeze has only `id`.
        Expected::Valid(_) | Expected::Invalid { .. } | Expected::Unknown => {
            let problem: serde_json::Value = serde_json::from_slice(&answer).expect("JSON");
            assert!(problem["status"] == 400 && added.is_none(), "{shown}");
        }
    }
}

fn renamed(name: Property<'_>) -> Property<'_> {
    match name {
        Property::Uuid => Property::Other("reason"),
        Property::Lease | Property::ExtendBy => Property::Other("expiresIn"),
        Property::Fifo => Property::Other("exclusive"),
        Property::RetryAttempts => Property::Other("prefix"),
        Property::RetryDelay => Property::Other("all"),
        other => other,
    }
}

fn is_allowed(text: &str, is_prefix: bool) -> bool {
    !text.contains('*') && (is_prefix || !text.ends_with('/'))
}

/// The text of the only target, and `true` if it is a prefix; `None` if the target is invalid.
fn target<'a>(values: &'a BTreeMap<&'static str, Value>) -> Option<(&'a str, bool)> {
    let is_all = values.get("all") == Some(&Value::Flag(true));
    let (text, is_prefix) = match (values.get("key"), values.get("prefix"), is_all) {
        (Some(Value::Text(key)), None, false) => (key.as_str(), false),
        (None, Some(Value::Text(prefix)), false) => (prefix.as_str(), true),
        (None, None, true) => ("", true),
        _ => return None,
    };
    is_allowed(text, is_prefix).then_some((text, is_prefix))
}

fn check_against(add: &AddFreeze, values: &BTreeMap<&'static str, Value>) {
    let sent = &add.target;
    assert_eq!(Some((sent.text(), sent.is_prefix())), target(values));
    assert_eq!(
        values["reason"],
        Value::Text(add.reason.as_str().to_owned())
    );
    let duration = values.get("expiresIn").cloned();
    let duration = duration.unwrap_or(Value::Number(NO_EXPIRY));
    assert_eq!(Value::Number(add.duration_ms), duration);
    assert_eq!(
        add.is_exclusive,
        values.get("exclusive") == Some(&Value::Flag(true))
    );
}
