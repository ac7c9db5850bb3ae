//! Error codes.

/// The properties of an error code.
#[derive(Debug, Clone, Copy)]
pub struct CodeInfo {
    /// The `code` field of the error response.
    pub code: &'static str,
    /// The `type` field of the error response: a URN, not a URL.
    pub uri: &'static str,
    /// The HTTP status.
    pub status: u16,
    /// True if this error gets HTTP status 200 when the request has `softFail: true`.
    pub is_soft: bool,
    /// The `title` field of the error response.
    pub title: &'static str,
}

macro_rules! codes {
    ($($name:ident = $code:literal $status:literal $is_soft:literal $title:literal,)*) => {
        /// An error code of the API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Code {
            $(#[doc = concat!("`", $code, "` (HTTP ", $status, "): ", $title, ".")] $name,)*
            /// A code from a newer server, or an error from a proxy. Servers never send it.
            Other,
        }

        impl Code {
            /// All codes except [`Code::Other`], in the order of their declaration.
            pub const ALL: &[Code] = &[$(Code::$name,)*];

            /// Returns the code's HTTP status, title and other properties. For `Code::Other`,
            /// returns the properties of `Code::Internal`.
            pub fn row(self) -> CodeInfo {
                match self {
                    $(Code::$name => CodeInfo {
                        code: $code,
                        uri: concat!("urn:evermind:problem:", $code),
                        status: $status,
                        is_soft: $is_soft,
                        title: $title,
                    },)*
                    Code::Other => Code::Internal.row(),
                }
            }
        }
    };
}

// Columns: code, HTTP status, `is_soft`, title. `is_soft` is false for every error that occurs
// before the request's `softFail` field can be read.
codes! {
    LockHeld = "lock_held" 423 true "Another client holds the lock",
    NotOwner = "not_owner" 409 true "Another uuid holds the lock",
    LockNotFound = "lock_not_found" 404 true "The lock is not held",
    ForceReleased = "force_released" 409 true "The lock was force-released",
    TokenMismatch = "token_mismatch" 409 true "The fencing token is not the current holder's",
    Evicted = "evicted" 423 true "The waiter was evicted",
    WaiterNotFound = "waiter_not_found" 404 true "No waiter has this ticket",
    KindMismatch = "kind_mismatch" 409 true "The key cannot be a lock and a semaphore at once",
    LimitMismatch = "limit_mismatch" 409 true "The semaphore has a different limit",
    UuidInUse = "uuid_in_use" 409 true "The uuid already holds or waits for the lock with different options",
    WouldDeadlock = "would_deadlock" 409 true "A shared lock cannot be upgraded to exclusive",
    SessionNotFound = "session_not_found" 404 true "The session has expired, was closed, or does not exist",
    SessionLock = "session_lock" 409 true "The lock is tied to a session and has no lease",
    MaxHold = "max_hold" 409 true "The lease cannot be extended any further",
    GrantEnded = "grant_ended" 409 true "The grant that the request refers to has expired or was released",
    StageEnded = "stage_ended" 409 true "The stage has ended or lapsed, or another stage has started",
    FreezeConflict = "freeze_conflict" 409 true "The key or prefix already has a freeze",
    FreezeIdInUse = "freeze_id_in_use" 409 true "Another freeze has this id",
    FreezeEnded = "freeze_ended" 409 true "The freeze with this id was removed or has expired",
    FreezeNotFound = "freeze_not_found" 404 true "No freeze has this id",
    NotAdmissible = "not_admissible" 409 true "The waiter cannot be admitted",
    InvalidRequest = "invalid_request" 400 true "The request is invalid",
    IdempotencyMismatch = "idempotency_mismatch" 422 true "The Idempotency-Key was used for another request",
    ClientExpired = "client_expired" 409 true "The client id is unknown or has expired; this request was not applied",
    OperationStale = "operation_stale" 409 true "The client has already acknowledged or abandoned this operation; this request was not applied",
    UnsupportedMediaType = "unsupported_media_type" 415 false "The body is not uncompressed JSON",
    BodyTooLarge = "body_too_large" 413 false "The body is too large",
    RequestTimeout = "request_timeout" 408 false "The body did not arrive in time",
    Unauthorized = "unauthorized" 401 false "The key or token is missing or invalid",
    LicenceUnknown = "licence_inactive" 401 false "The licence key is invalid",
    LicenceInactive = "licence_inactive" 403 true "The licence is expired or revoked",
    Forbidden = "forbidden" 403 true "The API key lacks the required permission",
    WrongTenant = "wrong_tenant" 403 false "The request names another tenant than its key; nothing was done",
    QuotaExceeded = "quota_exceeded" 402 true "The quota of the licence is used up",
    LicenceNotFound = "licence_not_found" 404 true "The licence does not exist",
    ApiKeyNotFound = "api_key_not_found" 404 true "The licence has no such API key",
    MemberNotFound = "member_not_found" 404 true "The cluster has no such node",
    ClusterConflict = "cluster_conflict" 409 true "The change conflicts with the current cluster state; nothing was done",
    WrongCluster = "wrong_cluster" 421 false "The request names another cluster; nothing was done",
    CursorGone = "cursor_gone" 410 true "The events after this cursor are no longer on this node",
    AuditDropped = "audit_dropped" 410 true "These events are no longer in the audit log",
    RateLimited = "rate_limited" 429 false "Too many requests",
    LimitReached = "limit_reached" 429 false "A limit is reached",
    NoLeader = "no_leader" 503 true "The cluster has no leader; nothing was done",
    NoCluster = "no_cluster" 503 false "This node is empty and belongs to no cluster yet; nothing was done",
    NotReady = "not_ready" 503 true "This node cannot serve the request now, another one may; nothing was done",
    Restoring = "restoring" 503 true "The cluster replaces a lost cluster and grants no new locks yet; nothing was done",
    Stopping = "stopping" 503 true "This node is shutting down; nothing was done",
    Internal = "internal" 500 true "Internal error on this node; nothing was done",
    OutcomeUnknown = "outcome_unknown" 504 false "The outcome of the request is unknown",
    NotFound = "not_found" 404 false "The path does not exist",
    MethodNotAllowed = "method_not_allowed" 405 false "The path does not support this method",
}

impl From<&str> for Code {
    /// Parses the `code` field. [`Code::LicenceUnknown`] shares its string with
    /// [`Code::LicenceInactive`], and is parsed as the latter.
    fn from(text: &str) -> Self {
        let mut codes = Self::ALL.iter().copied();
        let found = codes.find(|code| *code != Self::LicenceUnknown && code.row().code == text);
        found.unwrap_or(Self::Other)
    }
}
