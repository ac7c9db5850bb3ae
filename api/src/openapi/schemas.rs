//! The schemas of request and response bodies.

use evermind_protocol as protocol;
use evermind_protocol::Code;
use serde_json::Value;
use utoipa::openapi::schema::{
    ArrayBuilder, KnownFormat, Object, OneOfBuilder, Schema, SchemaFormat, Type,
};
use utoipa::openapi::{Ref, RefOr};
use utoipa::{PartialSchema, ToSchema};

use crate::request::parameters::text;

fn of<T: ToSchema>() -> (String, RefOr<Schema>) {
    (T::name().into_owned(), flat(T::schema()))
}

/// Merges an `allOf` schema into one object. utoipa generates `allOf` for `#[serde(flatten)]`.
fn flat(schema: RefOr<Schema>) -> RefOr<Schema> {
    let RefOr::T(Schema::AllOf(parts)) = schema else {
        return schema;
    };
    let mut whole = Object::with_type(Type::Object);
    whole.description = parts.description;
    for part in parts.items {
        let part = match part {
            RefOr::Ref(_) => protocol::LockMode::schema(),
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

#[allow(clippy::too_many_lines, reason = "one line for each type")]
pub(super) fn schemas() -> Vec<(String, RefOr<Schema>)> {
    vec![
        of::<protocol::AcquireRequest>(),
        of::<protocol::GrantConfig>(),
        of::<protocol::Grant>(),
        of::<protocol::ExtendRequest>(),
        of::<protocol::Extended>(),
        of::<protocol::ReleaseRequest>(),
        of::<protocol::Released>(),
        of::<protocol::StageRequest>(),
        of::<protocol::StageName>(),
        of::<protocol::StageInfo>(),
        (
            "BatchRequest".to_owned(),
            batch("BatchOperation", "The operations of a batch."),
        ),
        of::<protocol::BatchOperation>(),
        of::<protocol::BatchOp>(),
        (
            "BatchResponse".to_owned(),
            batch(
                "BatchResult",
                "The results of a batch, in the order of its operations.",
            ),
        ),
        of::<protocol::BatchResult>(),
        of::<protocol::LockInfo>(),
        of::<protocol::SharedHolder>(),
        of::<protocol::SessionRequest>(),
        of::<protocol::SessionIdRequest>(),
        of::<protocol::SessionNotClosed>(),
        of::<protocol::Session>(),
        of::<protocol::ForceReleasedLock>(),
        of::<protocol::SessionInfo>(),
        of::<protocol::SessionsPage>(),
        of::<protocol::LocksPage>(),
        of::<protocol::LockQueue>(),
        of::<protocol::WaiterInfo>(),
        of::<protocol::WaitersPage>(),
        of::<protocol::WaitParty>(),
        of::<protocol::WaitEdge>(),
        of::<protocol::FrozenWait>(),
        of::<protocol::Deadlock>(),
        of::<protocol::Blockers>(),
        of::<protocol::DeadlocksPage>(),
        of::<protocol::Warnings>(),
        of::<protocol::LongWait>(),
        of::<protocol::Expiry>(),
        of::<protocol::Forced>(),
        of::<protocol::ForceReleased>(),
        of::<protocol::ForceClosed>(),
        of::<protocol::FreezeRequest>(),
        of::<protocol::Freeze>(),
        of::<protocol::FreezeList>(),
        of::<protocol::FreezesPage>(),
        of::<protocol::TenantFreezes>(),
        of::<protocol::FreezeRemoved>(),
        of::<protocol::ChangeFreezeRequest>(),
        of::<protocol::AdmitWaiterRequest>(),
        of::<protocol::WaiterAdmitted>(),
        of::<protocol::LimitRequest>(),
        of::<protocol::SemaphoreLimit>(),
        of::<protocol::LockEvent>(),
        of::<protocol::EventsPage>(),
        of::<protocol::HistoryRecord>(),
        of::<protocol::HistoryFreeze>(),
        of::<protocol::HistoryPage>(),
        ("LocksPageOrLock".to_owned(), locks_page_or_lock()),
        of::<protocol::ClusterInfo>(),
        of::<protocol::MemberInfo>(),
        of::<protocol::BackupStatus>(),
        of::<protocol::PendingName>(),
        of::<protocol::RetryCosts>(),
        of::<protocol::RetryCost>(),
        of::<protocol::AdvisedRetries>(),
        of::<protocol::LockStatistics>(),
        of::<protocol::KeyStatistics>(),
        of::<protocol::Times>(),
        of::<protocol::LockAdvice>(),
        of::<protocol::Arrivals>(),
        of::<protocol::Arrival>(),
        of::<protocol::Liveness>(),
        of::<protocol::Readiness>(),
        of::<protocol::ApiKeyRequest>(),
        of::<protocol::IssueApiKeyRequest>(),
        of::<protocol::TrustRule>(),
        of::<protocol::TrustRuleRequest>(),
        of::<protocol::NewTrustRule>(),
        of::<protocol::NewApiKey>(),
        of::<protocol::DeleteApiKeyRequest>(),
        of::<protocol::FindApiKeyRequest>(),
        of::<protocol::FoundApiKey>(),
        of::<protocol::DeletedApiKey>(),
        of::<protocol::CreateLicenceRequest>(),
        of::<protocol::UpdateLicenceRequest>(),
        of::<protocol::NewLicenceKey>(),
        of::<protocol::LicenceInfo>(),
        of::<protocol::ApiKeyInfo>(),
        of::<protocol::LicencesPage>(),
        of::<protocol::UsageInfo>(),
        of::<protocol::PastUsage>(),
        of::<protocol::AuditPage>(),
        of::<protocol::AuditEvent>(),
        of::<protocol::Bootstrapped>(),
        of::<protocol::FirstKeyRequest>(),
        of::<protocol::NameRequest>(),
        of::<protocol::MemberRequest>(),
        of::<protocol::LeaderRequest>(),
        of::<protocol::ProblemBody>(),
        ("ProblemCode".to_owned(), codes()),
        ("File".to_owned(), file()),
        of::<protocol::LockHolder>(),
        of::<protocol::BlockingWaiter>(),
    ]
}

fn batch(element: &str, about: &str) -> RefOr<Schema> {
    let array = ArrayBuilder::new()
        .items(Ref::from_schema_name(element))
        .min_items(Some(1))
        .max_items(Some(protocol::BATCH_OPERATIONS_MAX))
        .description(Some(about));
    array.into()
}

fn locks_page_or_lock() -> RefOr<Schema> {
    let either = OneOfBuilder::new()
        .item(Ref::from_schema_name("LocksPage"))
        .item(Ref::from_schema_name("LockView"))
        .description(Some("A page of locks, or one lock if the query has `key`."));
    either.into()
}

fn file() -> RefOr<Schema> {
    let mut file = text("The bytes of a file.").build();
    file.format = Some(SchemaFormat::KnownFormat(KnownFormat::Binary));
    file.into()
}

/// Returns the error codes as an enum, with a table of them in its description.
fn codes() -> RefOr<Schema> {
    let mut codes: Vec<Value> = Vec::new();
    let mut about =
        "The machine-readable error code. With `softFail: true`, the codes marked soft are returned with HTTP status 200.\n\n\
        | code | status | | |\n| --- | --- | --- | --- |"
            .to_owned();
    for row in Code::ALL.iter().map(|code| code.row()) {
        let code = Value::from(row.code);
        if !codes.contains(&code) {
            codes.push(code);
        }
        let soft = if row.is_soft { "soft" } else { "" };
        let status = row.status.to_string();
        about.extend([
            "\n| `", row.code, "` | ", &status, " | ", soft, " | ", row.title, " |",
        ]);
    }
    let mut schema = Object::with_type(Type::String);
    schema.description = Some(about);
    schema.enum_values = Some(codes);
    schema.into()
}
