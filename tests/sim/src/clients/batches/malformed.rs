//! Malformed operations. In a batch each must fail alone, with the error of its single request.

use std::time::Duration;

use evermind_checker::history::requests::BATCHED;
use http::{HeaderValue, Method};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::Batches;
use crate::clients::Clients;
use crate::clients::exchange::{Exchange, json_request};
use crate::node::API_KEY;

/// The fields of an operation that stand for a header of the single request.
const HEADERS: [(&str, &str); 3] = [
    ("client", "evermind-client"),
    ("operation", "evermind-operation"),
    ("idempotencyKey", "idempotency-key"),
];

/// A malformed operation, and the response to its single request.
#[derive(Clone)]
pub(super) struct Malformed {
    pub(super) operation: Value,
    /// The response, as an element of a batch's response.
    expected: Value,
}

fn operations() -> [Value; 8] {
    let (lock, client) = (json!({"key": "malformed", "uuid": "u"}), "0".repeat(32));
    [
        json!({"op": "acquire", "body": {"key": ""}}),
        json!({"op": "acquire", "body": {"key": "malformed", "lease": "long"}}),
        json!({"op": "acquire", "body": {"key": "malformed", "lease": -1, "softFail": true}}),
        json!({"op": "extend", "body": {"key": "malformed", "extendBy": 1}}),
        json!({"op": "release", "body": [1]}),
        json!({"op": "keepAlive", "body": {"session": 7}}),
        json!({"op": "release", "body": lock, "client": client, "operation": "first"}),
        json!({"op": "acquire", "body": lock, "idempotencyKey": "k".repeat(300)}),
    ]
}

fn without_request_id(mut element: Value) -> Value {
    if let Some(id) = element.pointer_mut("/body/requestId") {
        *id = Value::Null;
    }
    element
}

/// Sends each malformed operation as a single request, until a node has refused it as invalid.
/// From then on batches include them.
pub(in crate::clients) async fn learn_responses(clients: &Clients) {
    let mut exchange = Exchange::new(clients, 0);
    let rng = clients.rng.named("malformed");
    let mut all = Vec::new();
    for operation in operations() {
        let path = BATCHED.iter().find(|(op, _)| operation["op"] == *op);
        let (_, path) = path.expect("a valid `op`");
        let expected = loop {
            sleep(Duration::from_millis(100)).await;
            let mut request = json_request(Method::POST, path, Some(&operation["body"]), API_KEY);
            for (field, header) in HEADERS {
                if let Some(value) = operation[field].as_str() {
                    let value = HeaderValue::from_str(value).expect("a valid header");
                    request.headers_mut().insert(header, value);
                }
            }
            let (node, within) = (clients.any_node(&rng), Duration::from_secs(1));
            if let (Ok((parts, body)), _) = exchange.exchange(node, request, within).await
                && body["status"] == 400
            {
                break without_request_id(json!({"status": parts.status, "body": body}));
            }
        };
        all.push(Malformed {
            operation,
            expected,
        });
    }
    clients.batches.state().malformed = all;
}

impl Batches {
    /// Sometimes returns a malformed operation, and its position among `count` other operations.
    pub(super) fn draw_malformed(&self, count: usize) -> Option<(usize, Malformed)> {
        let up_to = |last: usize| usize::try_from(self.rng.between(0, last as u64)).expect("small");
        let known = &self.state().malformed;
        let last = known
            .len()
            .checked_sub(1)
            .filter(|_| self.rng.chance(250))?;
        Some((up_to(count), known[up_to(last)].clone()))
    }
}

impl Malformed {
    /// Describes how the operation's element of a response differs from its single response, if it
    /// does.
    pub(super) fn check(&self, element: Value) -> Option<String> {
        let Self {
            operation,
            expected,
        } = self;
        let element = without_request_id(element);
        (element != *expected)
            .then(|| format!("{operation} gets {element} in this batch, and {expected} alone"))
    }
}
