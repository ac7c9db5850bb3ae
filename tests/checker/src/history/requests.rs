//! The JSON form of an operation, as a single request and in a batch.

use evermind_lock::command::{StageRequest, StageStep};
use serde_json::{Value, json};

use crate::history::numbering::{Numbering, numbered};
use crate::history::options::Options;
use crate::history::reply_format::Sent;
use crate::history::sessions::SessionOp;
use crate::history::{NO_EXPIRY, Op};

/// The operations that a batch can hold: the value of `op`, and the path of the single request.
pub const BATCHED: [(&str, &str); 4] = [
    ("acquire", "/lock/acquire"),
    ("extend", "/lock/extend"),
    ("release", "/lock/release"),
    ("keepAlive", "/v1/sessions/keepalive"),
];

/// Returns the path and the body of a request; `None` if it is not a `POST`. A multi-key request
/// names all its keys if its `key` is the first of them, and otherwise only that one.
pub fn post(sent: &Sent<'_>) -> Option<(&'static str, Value)> {
    let Sent {
        key, uuid, options, ..
    } = *sent;
    let (path, mut body) = match sent.op {
        Op::Acquire {
            lease_ms,
            retry_attempts,
            retry_delay_ms,
            retry_jitter_ms,
            fifo,
        } => {
            let mut body = json!({
                "lease": lease_ms, "fifo": fifo, "retryAttempts": retry_attempts,
                "retryDelay": retry_delay_ms, "retryJitter": retry_jitter_ms,
            });
            options.add_to(&mut body);
            if let Some(session) = &options.session {
                body["session"] = json!(session);
            }
            if options.adopts {
                body["adopt"] = json!(true);
            }
            if let Some(token) = options.adopted_token {
                body["fencingToken"] = json!(token);
            }
            if let Some(owner) = sent.owner {
                (body["owner"], body["metadata"]) = (json!(owner), json!({ "key": key }));
            }
            ("/lock/acquire", body)
        }
        Op::Extend { extend_by_ms } => ("/lock/extend", json!({"extendBy": extend_by_ms})),
        Op::SetLease {
            lease_ms: NO_EXPIRY,
        } => ("/lock/extend", json!({"noExpiry": true})),
        Op::SetLease { lease_ms } => ("/lock/extend", json!({"lease": lease_ms})),
        Op::Renew { at_least_ms, token } => (
            "/lock/extend",
            json!({"atLeast": at_least_ms, "fencingToken": token}),
        ),
        Op::Release => ("/lock/release", release_fields(options)),
        Op::Session(SessionOp::Open { ttl_ms }) => {
            ("/v1/sessions", json!({"ttl": ttl_ms, "owner": "simulated"}))
        }
        Op::Session(SessionOp::KeepAlive) => ("/v1/sessions/keepalive", json!({"session": uuid})),
        Op::Session(SessionOp::Close) => ("/v1/sessions/close", json!({"session": uuid})),
        Op::Session(SessionOp::ForceClose { .. } | SessionOp::List) | Op::Read | Op::List => {
            return None;
        }
    };
    if !matches!(sent.op, Op::Session(_)) {
        if options.keys.first().is_some_and(|first| first == key) {
            body["keys"] = json!(options.keys);
        } else if body["anyOf"].is_null() {
            body["key"] = json!(key);
        }
        if let Some(uuid) = uuid {
            body["uuid"] = json!(uuid);
        }
    }
    if let Some(stage) = &options.stage {
        body["stage"] = stage_fields(stage, sent.op);
    }
    if options.is_supervised {
        body["supervised"] = json!(true);
        add_outcome(&mut body, options.is_success);
    }
    if sent.soft_fail {
        body["softFail"] = json!(true);
    }
    Some((path, body))
}

fn stage_fields(StageRequest { name, step }: &StageRequest, op: &Op) -> Value {
    let mut fields = json!({"number": name.number, "id": *name.id.text()});
    match step {
        StageStep::Start {
            ignores_freezes, ..
        } => (fields["step"], fields["ignoreFreezes"]) = (json!("start"), json!(ignores_freezes)),
        StageStep::Renew(_) => fields["step"] = json!("renew"),
        StageStep::End(_) if *op == Op::Release => {}
        StageStep::End(outcome) => {
            fields["step"] = json!("end");
            add_outcome(
                &mut fields,
                outcome.as_ref().map(|outcome| outcome.is_success),
            );
        }
    }
    if let Some(terms) = step.terms() {
        fields["lease"] = json!(terms.lease_ms);
        if let Some(owner) = &terms.owner {
            fields["owner"] = json!(owner.as_str());
        }
    }
    fields
}

fn add_outcome(fields: &mut Value, is_success: Option<bool>) {
    match is_success {
        None => {}
        Some(true) => fields["outcome"] = json!("success"),
        Some(false) => {
            (fields["outcome"], fields["outcomeMessage"]) =
                (json!("failure"), json!("exit code 1"));
        }
    }
}

fn release_fields(options: &Options) -> Value {
    let mut fields = json!({});
    add_outcome(&mut fields, options.is_success);
    if options.after_ms > 0 {
        fields["after"] = json!(options.after_ms);
    }
    if let Some(token) = options.adopted_token {
        fields["fencingToken"] = json!(token);
    }
    fields
}

/// Returns a request as an element of a batch; `None` if a batch cannot hold it.
pub fn in_batch(
    sent: &Sent<'_>,
    idempotency: Option<&str>,
    numbering: &Numbering,
) -> Option<Value> {
    let (path, body) = post(sent)?;
    let (op, _) = BATCHED.iter().find(|(_, single)| *single == path)?;
    let mut operation = json!({"op": op, "body": body});
    if let Some(name) = idempotency {
        match numbered(name) {
            Some((client, sequence)) => {
                operation["client"] = json!(client);
                operation["operation"] = json!(numbering.header(client, sequence));
            }
            None => operation["idempotencyKey"] = json!(name),
        }
    }
    Some(operation)
}
