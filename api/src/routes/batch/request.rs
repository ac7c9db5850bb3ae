//! Splits the body of a batch into its operations, without copying them.

use std::fmt;

use evermind_protocol::{BATCH_OPERATIONS_MAX, BatchOp, BatchOperation, Text};
use serde::Deserializer as _;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::contract::decode::{self, Source};
use crate::contract::idempotency::RetryHeaders;
use crate::contract::problem::Problem;

/// An operation whose body is not parsed yet. The body is `None` if it is missing or null.
pub(super) type Operation<'a> = BatchOperation<Option<&'a RawValue>, Text<'a>>;

pub(super) fn retry_headers<'a>(operation: &'a Operation<'_>) -> RetryHeaders<'a> {
    RetryHeaders {
        key: operation.idempotency_key.as_deref(),
        client: operation.client.as_deref(),
        operation: operation.operation.as_deref(),
    }
}

/// An element of a batch: its type if that is valid, and the operation or its error.
pub(super) type Element<'a> = (Option<BatchOp>, Result<Operation<'a>, Problem>);

/// Splits a batch. Fails unless it is a JSON array of 1 to [`BATCH_OPERATIONS_MAX`] values.
pub(super) fn split(body: &[u8]) -> Result<Vec<Element<'_>>, Problem> {
    let text = std::str::from_utf8(body)
        .map_err(|error| Problem::invalid(format!("the body is not UTF-8: {error}")))?;
    let mut reader = serde_json::Deserializer::from_str(text);
    let elements = reader.deserialize_seq(Elements);
    let elements = elements.and_then(|elements| reader.end().map(|()| elements));
    elements.map_err(|error| {
        let rule =
            format!("the body must be one JSON array of 1 to {BATCH_OPERATIONS_MAX} operations");
        // For a value of another type, the error quotes the whole value, which may be a secret.
        Problem::invalid(if error.is_data() {
            rule
        } else {
            format!("{rule}: {error}")
        })
    })
}

struct Elements;

impl<'de> Visitor<'de> for Elements {
    type Value = Vec<Element<'de>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut elements = Vec::new();
        while let Some(raw) = array.next_element::<&RawValue>()? {
            if elements.len() == BATCH_OPERATIONS_MAX {
                return Err(A::Error::custom("too many operations"));
            }
            elements.push(element(raw));
        }
        if elements.is_empty() {
            return Err(A::Error::custom("no operation"));
        }
        Ok(elements)
    }
}

fn element(raw: &RawValue) -> Element<'_> {
    let bytes = raw.get().as_bytes();
    if let Some(operation) = decode::fast::<Operation<'_>>(bytes) {
        return (Some(operation.op), Ok(operation));
    }
    match op(bytes) {
        Ok(op) => (Some(op), decode::object(bytes, Source::Body)),
        Err(problem) => (None, Err(problem)),
    }
}

/// Returns the type of an invalid operation, which selects its rate limit and the form of its error.
fn op(element: &[u8]) -> Result<BatchOp, Problem> {
    let sent = decode::entries(element, Some("op"), Source::Body);
    let sent = sent.map_err(|_| Problem::invalid("an operation must be a JSON object"))?;
    sent.last()
        .filter(|(_, value)| value.starts_with('"'))
        .and_then(|(_, value)| serde_json::from_str(value).ok())
        .ok_or_else(|| Problem::invalid("op must be acquire, extend, release or keepAlive"))
}
