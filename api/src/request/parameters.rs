//! Describes path, query and header parameters for the `OpenAPI` document.

use evermind_advice::advice::Goal;
use evermind_advice::history::EventKind;
use evermind_lock::limits::{KEY_BYTES_MAX, REASON_BYTES_MAX, TENANT_BYTES_MAX};
use evermind_lock::search::{SEARCH_BYTES_MAX, SEARCH_WORDS_MAX};
use evermind_protocol::EventType;
use serde_json::Value;
use utoipa::IntoParams;
use utoipa::openapi::Required;
use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{KnownFormat, Object, ObjectBuilder, SchemaFormat, Type};

use crate::contract::events::WAIT_MAX;
use crate::contract::lock_statistics::Sort;
use crate::contract::query::{PAGE_DEFAULT, PAGE_MAX};
use crate::limits::REQUEST_ID_BYTES_MAX;

/// The maximum length of the `Evermind-Operation` header, in bytes.
const OPERATION_BYTES_MAX: usize = 588;
const PRINTABLE: &str = r"^[^\u0000-\u001f\u007f-\u009f]+$";
const VISIBLE: &str = "^[!-~]+$";

/// Defines a type for each group of parameters, for use in `params(..)` of `#[utoipa::path]`.
macro_rules! parameters {
    ($($name:ident = $($parameter:expr),+;)*) => {$(
        pub(crate) struct $name;

        impl IntoParams for $name {
            fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
                vec![$($parameter),+]
            }
        }
    )*};
}

parameters! {
    KeyPath = path("key", key());
    KeyQuery = required(query("key", key()));
    KeyFilter = query("key", key());
    Prefix = query("prefix", text("Only include locks whose key starts with this prefix."));
    LockSearch = search("locks", "the key, or in the owner or a metadata value of any holder or waiter"),
        query("closed", text(
            "Only include the locks that are in their lock delay, or that a released or \
            force-released grant still blocks.")
            .schema_type(Type::Boolean)),
        query("waiters", text("Also return `queues`. `limit` then counts the keys of both lists.")
            .schema_type(Type::Boolean));
    SessionSearch = search("sessions", "the name, API key id, owner or a metadata value");
    LicenceSearch = search("licences", "the id, name, tenant or status, which includes \"quota used up\"");
    LicenceKeys = query("keys", text(
        "Also return the `keys` of each licence. A page then ends after about 4,000 API keys.")
        .schema_type(Type::Boolean));
    TenantCursor = query("cursor", tenant("The `cursor` of the previous page."));
    AuditSearch = search("events", "any field. The outcome also counts as `failed` or `unknown`, where that applies");
    AllNodes = query("allNodes", text(
        "Add up `settings` over all nodes, so that every node returns the same advice.")
        .schema_type(Type::Boolean));
    FreezeFilter =
        query("key", name("Only include the freezes that cover this key.", KEY_BYTES_MAX, PRINTABLE)),
        query("prefix", text("Only include the freezes that cover any key with this prefix."));
    FreezeId = path("id", text("The id of the freeze."));
    Tenant = path("identity", tenant("The tenant that the lock, freeze or session belongs to."));
    TenantFilter = query("identity", tenant("Only include the sessions of this tenant."));
    DeadlockFilter = query("identity", tenant("Only include the deadlocks of this tenant."));
    Ticket = path("ticket", count("The waiter's ticket (queue sequence number)."));
    SessionName = path("name", text("The session's public name, for example `ses_7`."));
    LicenceId = path("id", text("The licence id, for example `lic_7`."));
    ApiKeyId = path("key", text("The API key id, for example `key_12`."));
    NodeId = path("id", count("The node id."));
    NodeName = path("name", text("The node's name: a DNS name or an IP address."));
    Bootstrap = required(query("members", text(
            "The peer addresses (`host:port`) of 1 to 64 initial members, separated by commas."))),
        query("holdOff", count(
            "The time in ms for which the cluster grants no new locks, up to 24 h. The default is \
            24 h with a backup, `ancestors` or `supersede`, and otherwise 0.")),
        query("ancestors", text(
            "Up to 7 lost clusters (`ID` or `ID/FIRST`, separated by commas) whose clients move to \
            the new cluster. The cluster of a backup is always an ancestor.")),
        query("supersede", text(
            "Like `ancestors`, but the nodes of these clusters stop even if they have a leader. \
            Required if a seed does not respond."));
    Page = query("cursor", text("The `cursor` of the previous page.").min_length(Some(1))), limit();
    Limit = limit();
    Probe = query("probe", text(
        "Probe every member, and report the result in `reachable` and `state`. Takes up to 2 s. The \
        result is reused for 2 s.")
        .schema_type(Type::Boolean)),
        query("commit", text(
            "Write a log entry that has no effect, and report the result in `committed`. Takes up \
            to 2.5 s. The result is reused for 2 s.")
        .schema_type(Type::Boolean));
    ForceUpgrade = query("force", text(
        "Proceed although a member is down. It can then return only with the new release.")
        .schema_type(Type::Boolean));
    HistoryFilter = query("since", count("Omit the records that ended before this cluster time, in ms.")),
        query("last", count(
            "Omit the records that ended more than this many ms ago. Not allowed with `since`.")),
        query("from", text("Omit the records that ended before this date or RFC 3339 time.")),
        query("to", text("Omit the records that started after this date or RFC 3339 time.")),
        query("contains", text(
            "Only include records whose key or owner contains this text, ignoring ASCII case.")),
        search("records and freezes",
            "a record's `key`, `owner`, `outcomeMessage`, `forced` or a metadata value, or be its \
            `apiKey`. For a freeze, it must occur in the target, id, owner or reason"),
        query("events", text(&format!(
            "Only include the records and freezes with one of these events, separated by commas: {}.",
            EventKind::ALL.map(|(name, _)| name).join(", "))).min_length(Some(1))),
        query("outcome", text("Only include the grants whose release reported this outcome.")
            .enum_values(Some(["success", "failure"]))),
        query("finished", text("Only include the grants that have `endedMs` or `releasedMs`.")
            .schema_type(Type::Boolean)),
        query("latest", text("Only include the first matching grant of each lock.")
            .schema_type(Type::Boolean)),
        query("failing", text(
            "Only include the grant of each lock that finished last, and only if it failed: it \
            reported a failure, or it expired or was force-released before its release. \
            Unlike `outcome=failure`, this omits a lock that has run again since.")
            .schema_type(Type::Boolean));
    AuditAfter = query("after", count(
        "Only return events with a higher id. By default, the newest events are returned. Not \
        allowed with `cursor`."));
    Consistency = query("consistency", text(
        "`linearizable` reflects every operation that completed before the request. `stale` reads \
        this node's local state, which may lag behind the leader.")
        .enum_values(Some(["linearizable", "stale"]))
        .default(Some("linearizable".into())));
    SortOrder = query("sort", text("The statistic to sort the locks by, highest first.")
        .enum_values(Some(Sort::ALL.map(|(name, _)| name)))
        .default(Some(Sort::ALL[0].0.into())));
    AdviceGoal = query("goal", text("Only return advice with this goal.")
        .enum_values(Some(Goal::ALL.map(Goal::name))));
    ForceRelease =
        required(query("fencingToken", count("The fencing token of the grant to release.")
            .minimum(Some(1_u64)))),
        query("reason", name(
            "The reason shown to the former holder, up to 256 bytes. It can also be sent as the \
            field `reason` of a JSON body.", REASON_BYTES_MAX, PRINTABLE));
    Immediate = query("immediate", text(
        "Let other clients in at once, although the former holder may still be working. Use it only \
        if you have stopped that holder.")
        .schema_type(Type::Boolean)
        .default(Some(Value::Bool(false))));
    Watch =
        query("types", text(&format!(
            "A comma-separated list of the event types to send: {}. By default, all types except \
            extended and session_ended.", EventType::NAMES.join(", ")))),
        query("after", text(
            "Resume after this `cursor`, which may come from any node. By default, only new events \
            are sent.")),
        query("snapshot", text(
            "Start with a `held` event for each current holder. No change is missed or duplicated \
            between the snapshot and the events that follow.")
            .schema_type(Type::Boolean)
            .default(Some(Value::Bool(false)))),
        query("wait", count(
            "Use long polling instead of a stream: respond as soon as there are events, or after \
            this many ms. For clients and proxies that buffer whole responses.")
            .maximum(u64::try_from(WAIT_MAX.as_millis()).ok()));
    Deduplication =
        header("Idempotency-Key", name(
            "Makes the operation take effect at most once. A request that is repeated within 60 s \
            of its outcome changes nothing, and reports the current state. The key is scoped to \
            the tenant, the prefix of the API key and the path. Reusing it with a different body \
            returns 422 `idempotency_mismatch`. 1 to 128 visible ASCII characters.",
            REQUEST_ID_BYTES_MAX, VISIBLE)),
        header("Evermind-Client", name(
            "A client id: 128 random bits, as 32 hexadecimal digits. Together with \
            `Evermind-Operation` it replaces `Idempotency-Key`, and is cheaper for the cluster. \
            See docs/reference/clients.md.", 32, "^[0-9A-Fa-f]{32}$")),
        header("Evermind-Operation", name(
            "The sequence number of this operation, and the operations that the client will not \
            retry: `SEQUENCE/MARK[;FIRST-LAST,…][;open][;close]`. See docs/reference/clients.md.",
            OPERATION_BYTES_MAX, VISIBLE));
    Prefer = header("Prefer", text(
        "With `respond-async`, a node may answer with 202 before it has the outcome: an acquire \
        when it joins the queue, and releases before their commit. The outcome follows as the \
        body. See docs/reference/spec.md."));
    Cluster = header("Evermind-Cluster", name(
        "The id of the cluster that the request is meant for, or the whole `Evermind-Cluster` \
        header of a response. Any other cluster returns 421 `wrong_cluster`. See docs/reference/clients.md.",
        29, "^[0-9A-Fa-f]{8}(/[0-9]+)?$"));
    OwnTenant = header("Evermind-Tenant", tenant(
        "The tenant that the request is meant for. If the API key or the licence key belongs to \
        another tenant, the request returns 403 `wrong_tenant`."));
    // Any value is accepted, so the schema has no constraints.
    RequestId = header("X-Request-Id", text(
        "An id that is echoed in the response and written to the server's log. 1 to 128 visible \
        ASCII characters; the server replaces any other value."));
}

pub(crate) fn text(about: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .description(Some(about))
}

pub(crate) fn count(about: &str) -> ObjectBuilder {
    text(about)
        .schema_type(Type::Integer)
        .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)))
        .minimum(Some(0_u64))
}

/// A string of 1 to `max` characters that matches `pattern`.
fn name(about: &str, max: usize, pattern: &str) -> ObjectBuilder {
    let schema = text(about).min_length(Some(1)).max_length(Some(max));
    schema.pattern(Some(pattern))
}

fn key() -> ObjectBuilder {
    let about = "The lock key: 1 to 512 bytes of UTF-8 without control characters.";
    name(about, KEY_BYTES_MAX, PRINTABLE)
}

fn tenant(about: &str) -> ObjectBuilder {
    name(about, TENANT_BYTES_MAX, "^[A-Za-z0-9_-]+$")
}

fn search(items: &str, place: &str) -> Parameter {
    let about = format!(
        "Only include the {items} that match these words, ignoring case: at most \
        {SEARCH_WORDS_MAX}, separated by white space. Each word must occur in {place}."
    );
    query("search", text(&about).max_length(Some(SEARCH_BYTES_MAX)))
}

fn limit() -> Parameter {
    // A generated client would send a `default`, which `GET /v1/locks` rejects beside `key`.
    let about = format!("The maximum number of entries to return, {PAGE_DEFAULT} by default.");
    let schema = count(&about).minimum(Some(1_u64)).maximum(Some(PAGE_MAX));
    query("limit", schema)
}

fn parameter(name: &str, location: ParameterIn, schema: ObjectBuilder) -> Parameter {
    let mut schema: Object = schema.build();
    ParameterBuilder::new()
        .name(name)
        .parameter_in(location)
        .required(Required::False)
        .description(schema.description.take())
        .schema(Some(schema))
        .build()
}

fn path(name: &str, schema: ObjectBuilder) -> Parameter {
    required(parameter(name, ParameterIn::Path, schema))
}

fn query(name: &str, schema: ObjectBuilder) -> Parameter {
    parameter(name, ParameterIn::Query, schema)
}

fn header(name: &str, schema: ObjectBuilder) -> Parameter {
    parameter(name, ParameterIn::Header, schema)
}

fn required(mut parameter: Parameter) -> Parameter {
    parameter.required = Required::True;
    parameter
}
