//! Parameters of paths, queries and headers.

use evermind_lock::limits::{IDENTITY_BYTES_MAX, KEY_BYTES_MAX, REASON_BYTES_MAX};
use serde_json::Value;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{KnownFormat, Object, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr, Required};

use crate::contract::query::{PAGE_DEFAULT, PAGE_MAX};
use crate::limits::REQUEST_ID_BYTES_MAX;

pub(super) const IDEMPOTENCY_KEY: &str = "IdempotencyKey";
pub(super) const CLIENT: &str = "Client";
pub(super) const OPERATION: &str = "Operation";
pub(super) const REQUEST_ID: &str = "RequestId";
/// Two numbers and 16 ranges of up to 16 digits each, and both words.
const OPERATION_BYTES_MAX: usize = 588;
const PRINTABLE: &str = r"^[^\u0000-\u001f\u007f-\u009f]+$";

pub(super) fn text(about: &str) -> Object {
    let mut object = Object::with_type(Type::String);
    object.description = Some(about.to_owned());
    object
}

/// A whole number from 0.
pub(super) fn count(about: &str) -> Object {
    let mut object = Object::with_type(Type::Integer);
    object.description = Some(about.to_owned());
    object.format = Some(SchemaFormat::KnownFormat(KnownFormat::Int64));
    object.minimum = Some(0_u64.into());
    object
}

/// A text of 1 to `max` characters that match `pattern`.
fn name(about: &str, max: usize, pattern: &str) -> Object {
    let mut object = text(about);
    object.min_length = Some(1);
    object.max_length = Some(max);
    object.pattern = Some(pattern.to_owned());
    object
}

fn parameter(
    name: &str,
    place: ParameterIn,
    required: Required,
    mut schema: Object,
) -> RefOr<Parameter> {
    let about = schema.description.take();
    let parameter = ParameterBuilder::new()
        .name(name)
        .parameter_in(place)
        .required(required)
        .description(about)
        .schema(Some(schema));
    RefOr::T(parameter.build())
}

/// A reference to one of [`headers`].
pub(super) fn header(name: &str) -> RefOr<Parameter> {
    RefOr::Ref(Ref::new(format!("#/components/parameters/{name}")))
}

pub(super) fn query(name: &str, schema: Object) -> RefOr<Parameter> {
    parameter(name, ParameterIn::Query, Required::False, schema)
}

pub(super) fn required_query(name: &str, schema: Object) -> RefOr<Parameter> {
    parameter(name, ParameterIn::Query, Required::True, schema)
}

pub(super) fn path(name: &str, schema: Object) -> RefOr<Parameter> {
    parameter(name, ParameterIn::Path, Required::True, schema)
}

/// The name of a lock.
pub(super) fn key() -> Object {
    name(
        "The name of the lock: 1 to 512 bytes of UTF-8 without control characters.",
        KEY_BYTES_MAX,
        PRINTABLE,
    )
}

pub(super) fn identity(about: &str) -> RefOr<Parameter> {
    let schema = name(about, IDENTITY_BYTES_MAX, "^[A-Za-z0-9_-]+$");
    path("identity", schema)
}

pub(super) fn reason(about: &str) -> RefOr<Parameter> {
    query("reason", name(about, REASON_BYTES_MAX, PRINTABLE))
}

pub(super) fn cursor() -> RefOr<Parameter> {
    let mut schema = text("The `cursor` of the previous page.");
    schema.min_length = Some(1);
    query("cursor", schema)
}

pub(super) fn limit() -> RefOr<Parameter> {
    let mut schema = count("The largest number of entries to return.");
    schema.minimum = Some(1_u64.into());
    schema.maximum = Some((PAGE_MAX as u64).into());
    schema.default = Some(PAGE_DEFAULT.into());
    query("limit", schema)
}

pub(super) fn consistency() -> RefOr<Parameter> {
    let mut schema = text(
        "`linearizable`: sees everything that was answered before. `stale`: the state of this node, which may lag.",
    );
    schema.enum_values = Some(["linearizable", "stale"].map(Value::from).into());
    schema.default = Some("linearizable".into());
    query("consistency", schema)
}

/// The headers of requests, under the names by which endpoints refer to them.
pub(super) fn headers() -> Vec<(&'static str, RefOr<Parameter>)> {
    const VISIBLE: &str = "^[!-~]+$";
    let max = REQUEST_ID_BYTES_MAX;
    let once = "Makes the operation take effect only once. A request that is repeated within 60 s of the outcome changes \
        nothing, and reports the current state. The key is scoped to the identity and the path; the same key with \
        another body is 422 `idempotency_mismatch`. 1 to 128 visible ASCII characters.";
    let client = "128 random bits that a client draws, as 32 hexadecimal digits. With `Evermind-Operation`, it takes the \
        place of `Idempotency-Key`, and costs the cluster less. See docs/clients.md.";
    let operation = "The number of the operation, and what the client has settled: \
        `SEQUENCE/MARK[;FIRST-LAST,…][;open][;close]`.";
    let id = "Returned in the response and written to the server's log. 1 to 128 visible ASCII characters; any other \
        value is replaced.";
    let headers = [
        (IDEMPOTENCY_KEY, "Idempotency-Key", once, max, VISIBLE),
        (CLIENT, "Evermind-Client", client, 32, "^[0-9A-Fa-f]{32}$"),
        (
            OPERATION,
            "Evermind-Operation",
            operation,
            OPERATION_BYTES_MAX,
            VISIBLE,
        ),
    ];
    // Any value is accepted, so the schema has no constraints.
    let request_id = parameter(
        "X-Request-Id",
        ParameterIn::Header,
        Required::False,
        text(id),
    );
    headers
        .into_iter()
        .map(|(key, header, about, max, pattern)| {
            let schema = name(about, max, pattern);
            (
                key,
                parameter(header, ParameterIn::Header, Required::False, schema),
            )
        })
        .chain([(REQUEST_ID, request_id)])
        .collect()
}
