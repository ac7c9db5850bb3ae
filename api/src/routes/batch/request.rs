//! Splits the body of a batch into its operations, without copying them.

use std::borrow::Cow;
use std::fmt;

use evermind_protocol::{BATCH_OPERATIONS_MAX, BatchOp};
use serde::Deserializer as _;
use serde::de::{Error as _, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::contract::fields::Fields;
use crate::contract::idempotency::RetryHeaders;
use crate::contract::problem::Problem;

const OP: &str = "op";
const BODY: &str = "body";
const CLIENT: &str = "client";
const OPERATION: &str = "operation";
const IDEMPOTENCY_KEY: &str = "idempotencyKey";
const FIELDS: [&str; 5] = [OP, BODY, CLIENT, OPERATION, IDEMPOTENCY_KEY];

const OPS: &str = "acquire, extend, release or keepAlive";

/// A [`BatchOperation`](evermind_protocol::BatchOperation) whose body is not parsed yet.
pub(super) struct Operation<'a> {
    pub(super) op: BatchOp,
    pub(super) body: &'a str,
    client: Option<Cow<'a, str>>,
    number: Option<Cow<'a, str>>,
    idempotency_key: Option<Cow<'a, str>>,
}

impl Operation<'_> {
    pub(super) fn retry_headers(&self) -> RetryHeaders<'_> {
        RetryHeaders {
            key: self.idempotency_key.as_deref(),
            client: self.client.as_deref(),
            operation: self.number.as_deref(),
        }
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
    let Ok(fields) = Fields::parse(raw.get().as_bytes(), &FIELDS) else {
        return (
            None,
            Err(Problem::invalid("an operation must be a JSON object")),
        );
    };
    let op = match fields.required_text(OP, &OPS).as_deref() {
        Ok("acquire") => BatchOp::Acquire,
        Ok("extend") => BatchOp::Extend,
        Ok("release") => BatchOp::Release,
        Ok("keepAlive") => BatchOp::KeepAlive,
        _ => return (None, Err(Problem::invalid(format!("{OP} must be {OPS}")))),
    };
    (Some(op), operation(op, &fields))
}

fn operation<'a>(op: BatchOp, fields: &Fields<'a, 5>) -> Result<Operation<'a>, Problem> {
    fields.only_known_once()?;
    let header = |name| fields.optional_text(name, &"the value of its header");
    Ok(Operation {
        op,
        body: fields.optional_json(BODY).unwrap_or_default(),
        client: header(CLIENT)?,
        number: header(OPERATION)?,
        idempotency_key: header(IDEMPOTENCY_KEY)?,
    })
}
