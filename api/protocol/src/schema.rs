//! Field schemas that `ToSchema` cannot derive, or that several types share.

use serde_json::Value;
use utoipa::openapi::Ref;
use utoipa::openapi::schema::{KnownFormat, Object, SchemaFormat, SchemaType, Type};

fn object(kind: Type, about: &str) -> Object {
    let mut object = Object::with_type(kind);
    object.description = Some(about.to_owned());
    object
}

/// An integer from `min` to 2^53 - 1, the largest that JavaScript represents exactly.
fn integer(about: &str, min: u64) -> Object {
    let mut object = object(Type::Integer, about);
    object.format = Some(SchemaFormat::KnownFormat(KnownFormat::Int64));
    object.minimum = Some(min.into());
    object.maximum = Some(((1_u64 << 53) - 1).into());
    object
}

pub(crate) fn one_of(about: &str, names: &[&str]) -> Object {
    let mut object = object(Type::String, about);
    object.enum_values = Some(names.iter().map(|name| Value::from(*name)).collect());
    object
}

pub(crate) fn nullable(mut object: Object) -> Object {
    if let SchemaType::Type(kind) = object.schema_type {
        object.schema_type = SchemaType::Array(vec![kind, Type::Null]);
    }
    if let Some(values) = &mut object.enum_values {
        values.push(Value::Null);
    }
    object
}

pub(crate) fn always_true() -> Object {
    let mut object = object(Type::Boolean, "Always true.");
    object.enum_values = Some(vec![true.into()]);
    object
}

pub(crate) fn always_null() -> Object {
    object(Type::Null, "Always null.")
}

pub(crate) fn false_or_null() -> Object {
    let about = "Set only in responses to the matching lock operation: false, or null if the \
        outcome is unknown.";
    // Some generators skip every response that refers to an `enum` of booleans and null.
    nullable(object(Type::Boolean, about))
}

pub(crate) fn soft_fail() -> Object {
    let about = "If true, errors are returned with HTTP status 200 and an unchanged body. Does not \
        apply to malformed JSON, or to the statuses 401, 408, 413, 415, 421, 429 and 504.";
    nullable(object(Type::Boolean, about))
}

pub(crate) fn code() -> Ref {
    Ref::from_schema_name("ProblemCode")
}

pub(crate) fn fencing_token() -> Object {
    let about = "The grant's fencing token, higher than every earlier token in the cluster. Send \
        it with each write to the protected resource. The resource must reject tokens lower than \
        the highest it has seen.";
    integer(about, 1)
}

pub(crate) fn quota() -> Object {
    let about = "The licence's quota: acquire attempts per period. Null means unlimited.";
    nullable(integer(about, 0))
}

pub(crate) fn outcome() -> utoipa::openapi::Object {
    nullable(crate::JobOutcome::schema())
}
