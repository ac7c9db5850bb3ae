//! `GET /v1/events`, `/admin/events`.

use evermind_protocol::{Code, EventType};
use serde_json::Value;
use utoipa::openapi::path::HttpMethod;
use utoipa::openapi::schema::{Object, Type};

use super::operation::{ADMIN, Access, EVENTS, Endpoint, KEY};
use super::parameters::{count, key, query, text};
use crate::contract::events::WAIT_MAX;

pub(super) fn endpoints() -> Vec<Endpoint> {
    let types = format!(
        "Only these, separated by commas: {}. By default all but extended and session_ended.",
        EventType::NAMES.join(", ")
    );
    let mut snapshot = Object::with_type(Type::Boolean);
    snapshot.description = Some(
        "Begin with the locks that are held now, as `held`. No change is missed in between, and none is sent twice."
            .to_owned(),
    );
    snapshot.default = Some(Value::Bool(false));
    let mut wait = count(
        "Respond with the next events, or after this time in ms, instead of a stream: for clients and proxies that cannot \
         read a response before its end.",
    );
    wait.maximum = u64::try_from(WAIT_MAX.as_millis()).ok().map(Into::into);
    let parameters = vec![
        query("key", key()),
        query("prefix", text("Return only keys that start with this.")),
        query("types", text(&types)),
        query(
            "after",
            text(
                "The `cursor` of the last event that the client has, from any node. By default: from now on.",
            ),
        ),
        query("snapshot", snapshot),
        query("wait", wait),
    ];
    let own = Endpoint {
        path: "/v1/events",
        method: HttpMethod::Get,
        id: "watchLocks",
        tag: "reads",
        summary: "Watch locks",
        about: "Sends what happens to the locks of this identity, in the order in which it happened: one JSON object on \
                each line, or server-sent events with `Accept: text/event-stream`. A quiet stream sends `progress` every \
                15 s. After a disconnect the client goes on behind its last `cursor`, at any node; `Last-Event-ID` works \
                too. A node keeps the newest 65,536 events, at most 32 MiB, and serves 1,024 subscribers.",
        access: Access::ApiKey,
        parameters,
        body: None,
        success: (
            200,
            "Events, without an end unless `wait` is given",
            Some(EVENTS),
        ),
        logged: false,
        failures: vec![
            KEY,
            &[Code::InvalidRequest, Code::CursorGone, Code::NotReady],
        ],
    };
    let all = Endpoint {
        path: "/admin/events",
        id: "watchLocksAsOperator",
        tag: "admin",
        summary: "Watch the locks of every identity",
        about: "The same as `/v1/events`, with the admin token. Each event names the identity. `snapshot` is not allowed.",
        access: Access::AdminToken,
        parameters: own.parameters.clone(),
        success: own.success,
        failures: vec![
            ADMIN,
            &[
                Code::InvalidRequest,
                Code::CursorGone,
                Code::LimitReached,
                Code::NotReady,
            ],
        ],
        method: HttpMethod::Get,
        body: None,
        logged: false,
    };
    vec![own, all]
}
