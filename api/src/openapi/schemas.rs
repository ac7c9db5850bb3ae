//! The bodies of requests and responses.

use serde_json::Value;
use utoipa::openapi::schema::{KnownFormat, Object, OneOfBuilder, Schema, SchemaFormat, Type};
use utoipa::openapi::{Ref, RefOr};
use utoipa::{PartialSchema, ToSchema};

use super::operation::BINARY;
use super::parameters::text;
use crate::contract::account_replies::{
    ApiKeyReply, KeyReply, LicenceReply, LicencesReply, NewLicenceReply, PreviousReply, UsageReply,
};
use crate::contract::account_requests::{
    ApiKeyBody, CreateLicenceBody, DeleteApiKeyBody, UpdateLicenceBody,
};
use crate::contract::audit_replies::{AuditEventReply, AuditReply};
use crate::contract::cluster_requests::{JoinTokenBody, JoinTokenReply, LeaderBody, MemberBody};
use crate::contract::code::{Code, Soft};
use crate::contract::description::{ForceReleasedReply, WaiterReply, WaitersReply};
use crate::contract::events::{EventReply, EventsReply};
use crate::contract::lock_replies::{
    AcquiredReply, ClusterReply, Config, ExtendedReply, HolderReply, Liveness, LockReply,
    LocksReply, MemberReply, Readiness, ReleasedReply,
};
use crate::contract::lock_requests::{AcquireBody, ExtendBody, ReleaseBody};
use crate::contract::lock_statistics::{
    AdviceReply, ArrivalReply, ArrivalsReply, KeyReply as KeyStatisticsReply, StatisticsReply,
    TimesReply,
};
use crate::contract::problem::{Holder, ProblemBody};
use crate::contract::retry_advice::{AdvisedReply, RetryCostsReply, SettingsReply};
use crate::contract::semaphore::{LimitBody, LimitReply};
use crate::contract::session::{SessionBody, SessionIdBody, SessionReply};
use crate::contract::share::ShareReply;

fn of<T: ToSchema>() -> (String, RefOr<Schema>) {
    (T::name().into_owned(), flat(T::schema()))
}

/// One object instead of a combination with the fields of a share, which several bodies have among their own.
fn flat(schema: RefOr<Schema>) -> RefOr<Schema> {
    let RefOr::T(Schema::AllOf(parts)) = schema else {
        return schema;
    };
    let mut whole = Object::with_type(Type::Object);
    whole.description = parts.description;
    for part in parts.items {
        let part = match part {
            RefOr::Ref(_) => ShareReply::schema(),
            part @ RefOr::T(_) => part,
        };
        if let RefOr::T(Schema::Object(part)) = part {
            whole.properties.extend(part.properties);
            whole.required.extend(part.required);
            whole.description = whole.description.or(part.description);
        }
    }
    whole.into()
}

pub(super) fn schemas() -> Vec<(String, RefOr<Schema>)> {
    vec![
        of::<AcquireBody>(),
        of::<Config>(),
        of::<AcquiredReply>(),
        of::<ExtendBody>(),
        of::<ExtendedReply>(),
        of::<ReleaseBody>(),
        of::<ReleasedReply>(),
        of::<LockReply>(),
        of::<HolderReply>(),
        of::<SessionBody>(),
        of::<SessionIdBody>(),
        of::<SessionReply>(),
        of::<LocksReply>(),
        of::<WaiterReply>(),
        of::<WaitersReply>(),
        of::<ForceReleasedReply>(),
        of::<LimitBody>(),
        of::<LimitReply>(),
        of::<EventReply>(),
        of::<EventsReply>(),
        ("LocksPageOrLock".to_owned(), locks_page_or_lock()),
        of::<ClusterReply>(),
        of::<MemberReply>(),
        of::<RetryCostsReply<'static>>(),
        of::<SettingsReply<'static>>(),
        of::<AdvisedReply>(),
        of::<StatisticsReply<'static>>(),
        of::<KeyStatisticsReply<'static>>(),
        of::<TimesReply>(),
        of::<AdviceReply>(),
        of::<ArrivalsReply>(),
        of::<ArrivalReply>(),
        of::<Liveness>(),
        of::<Readiness>(),
        of::<ApiKeyBody>(),
        of::<ApiKeyReply>(),
        of::<DeleteApiKeyBody>(),
        of::<CreateLicenceBody>(),
        of::<UpdateLicenceBody>(),
        of::<NewLicenceReply>(),
        of::<LicenceReply>(),
        of::<KeyReply>(),
        of::<LicencesReply>(),
        of::<UsageReply>(),
        of::<PreviousReply>(),
        of::<AuditReply>(),
        of::<AuditEventReply>(),
        of::<JoinTokenBody>(),
        of::<JoinTokenReply>(),
        of::<MemberBody>(),
        of::<LeaderBody>(),
        of::<ProblemBody>(),
        ("ProblemCode".to_owned(), codes()),
        (BINARY.to_owned(), file()),
        of::<Holder>(),
    ]
}

fn locks_page_or_lock() -> RefOr<Schema> {
    let either = OneOfBuilder::new()
        .item(Ref::from_schema_name("LocksPage"))
        .item(Ref::from_schema_name("LockView"))
        .description(Some("A page of locks, or one lock if the query has `key`."));
    either.into()
}

fn file() -> RefOr<Schema> {
    let mut file = text("The bytes of a file.");
    file.format = Some(SchemaFormat::KnownFormat(KnownFormat::Binary));
    file.into()
}

/// The codes, as a list for programs and as a table for people.
fn codes() -> RefOr<Schema> {
    let mut codes: Vec<Value> = Vec::new();
    let mut about =
        "The kind of failure, for programs. With `softFail: true` those marked soft are HTTP 200.\n\n\
        | code | status | | |\n| --- | --- | --- | --- |"
            .to_owned();
    for row in Code::ALL.iter().map(|code| code.row()) {
        let code = Value::from(row.code);
        if !codes.contains(&code) {
            codes.push(code);
        }
        let soft = if row.soft == Soft::Yes { "soft" } else { "" };
        let status = row.status.as_u16().to_string();
        about.extend([
            "\n| `", row.code, "` | ", &status, " | ", soft, " | ", row.title, " |",
        ]);
    }
    let mut schema = Object::with_type(Type::String);
    schema.description = Some(about);
    schema.enum_values = Some(codes);
    schema.into()
}
