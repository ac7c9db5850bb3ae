//! Errors of the client.

use std::time::Duration;

use serde::Deserialize;

use crate::connect_error::ConnectError;
use crate::oversight::LockHolder;

/// Why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An endpoint is written neither `http://host:port` nor `https://host:port`.
    #[error("invalid endpoint {text:?}: {why}")]
    Endpoint {
        /// The endpoint as it was given.
        text: String,
        /// The reason.
        why: String,
    },
    /// The list of endpoints is empty.
    #[error("no endpoint given")]
    NoEndpoint,
    /// The API key is empty or cannot be sent in an HTTP header.
    #[error("the API key is empty or has characters that are not allowed in an HTTP header")]
    ApiKey,
    /// The admin token is empty or cannot be sent in an HTTP header.
    #[error("the admin token is empty or has characters that are not allowed in an HTTP header")]
    AdminToken,
    /// The certificate authorities for `https://` endpoints cannot be used.
    #[error("the certificate authority cannot be used: {0}")]
    Authority(String),
    /// The operation cannot be written as an HTTP request.
    #[error("the request cannot be sent: {0}")]
    Request(String),
    /// No node answered within 30 s. An operation that changes something may have been carried out.
    #[error("no node answered: {endpoint}: {why}")]
    Unreachable {
        /// The last endpoint that was tried.
        endpoint: String,
        /// The problem with that endpoint.
        why: String,
        /// The DNS or TLS failure at any of the endpoints, if there was one.
        connect_error: Option<ConnectError>,
    },
    /// Every response within 30 s was an HTTP error without an Evermind error code, as a proxy
    /// sends it when it cannot reach its node. An operation that changes something may have been
    /// carried out.
    #[error(
        "no node answered: {endpoint} returned HTTP {status} without an Evermind error, probably from a proxy that cannot reach its node"
    )]
    Unavailable {
        /// The last endpoint that was tried.
        endpoint: String,
        /// The HTTP status.
        status: u16,
    },
    /// No node is ready, because a majority is down or cannot elect a leader. Only a client that
    /// [fails fast](crate::Client::fail_fast) reports it. An operation that changes something may
    /// still be carried out.
    #[error("{}", no_majority(answered, silent))]
    NoMajority {
        /// The endpoints that answered, without a leader.
        answered: Vec<String>,
        /// The others, each with the reason.
        silent: Vec<String>,
        /// The DNS or TLS failure at any of the endpoints, if there was one.
        connect_error: Option<ConnectError>,
    },
    /// An endpoint redirects. The client does not follow, because a redirected POST may become a
    /// GET, and the API key would be sent to another host.
    #[error("{endpoint} redirects to {location:?} (HTTP {status}); redirects are not followed")]
    Redirected {
        /// The endpoint that redirects.
        endpoint: String,
        /// The HTTP status.
        status: u16,
        /// The target of the redirect. Empty if the response has none.
        location: String,
    },
    /// It is unknown whether an API key or a licence was created. A retry could create another one.
    #[error("{what} may or may not have been created: {endpoint}: {why}")]
    MaybeCreated {
        /// `an API key` or `a licence`.
        what: &'static str,
        /// The endpoint that got the request.
        endpoint: String,
        /// The problem with that endpoint.
        why: String,
    },
    /// The cluster refused the operation.
    #[error("{}", .0.message)]
    Refused(Box<Problem>),
    /// A response does not have the format of the Evermind API.
    #[error("unexpected response from {endpoint} (HTTP {status}): {why}")]
    UnexpectedResponse {
        /// The endpoint that responded.
        endpoint: String,
        /// The HTTP status.
        status: u16,
        /// The parse error.
        why: String,
    },
}

impl Error {
    /// Returns the error code if the cluster refused the operation.
    ///
    /// ```no_run
    /// # use evermind_client::{Acquire, Client, Code, Error};
    /// # async fn run(client: Client, request: Acquire) -> Result<(), Error> {
    /// match client.acquire(&request).await {
    ///     Ok(grant) => println!("acquired with token {}", grant.value.fencing_token),
    ///     Err(error) if error.code() == Some(&Code::LockHeld) => println!("another client holds it"),
    ///     Err(error) => return Err(error),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn code(&self) -> Option<&Code> {
        match self {
            Error::Refused(problem) => Some(&problem.code),
            _ => None,
        }
    }

    /// Returns the DNS or TLS failure at any of the endpoints that were tried, if there was one.
    pub fn connect_error(&self) -> Option<ConnectError> {
        match self {
            Error::Unreachable { connect_error, .. } | Error::NoMajority { connect_error, .. } => {
                *connect_error
            }
            Error::Refused(problem) => problem.connect_error,
            _ => None,
        }
    }

    /// Returns the message without the endpoint.
    pub(crate) fn cause(&self) -> String {
        match self {
            Error::Unreachable { why, .. } => why.clone(),
            other => other.to_string(),
        }
    }

    /// Appends the failures of the other endpoints, which may be the actual cause.
    pub(crate) fn with_others(mut self, others: &[String], theirs: Option<ConnectError>) -> Self {
        let (message, connect_error) = match &mut self {
            Error::Refused(problem) => (&mut problem.message, &mut problem.connect_error),
            Error::Unreachable {
                why, connect_error, ..
            } => (why, connect_error),
            _ => return self,
        };
        *connect_error = connect_error.iter().copied().chain(theirs).min();
        if !others.is_empty() {
            message.push_str("; other nodes: ");
            message.push_str(&others.join(", "));
        }
        self
    }
}

fn no_majority(answered: &[String], silent: &[String]) -> String {
    let (up, all) = (answered.len(), answered.len() + silent.len());
    let (answered, silent) = (answered.join(", "), silent.join(", "));
    if up == 0 {
        return format!("no node answered: {silent}");
    }
    let silent = match silent.as_str() {
        "" => String::new(),
        silent => format!("; no answer from {silent}"),
    };
    if up * 2 > all {
        format!(
            "no leader: {answered} answered, but cannot elect one or are still starting{silent}"
        )
    } else {
        format!("no majority: only {up} of {all} nodes answered ({answered}){silent}")
    }
}

/// An error response: RFC 9457 problem details with the members that Evermind adds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The HTTP status.
    pub status: u16,
    /// The error code.
    pub code: Code,
    /// A description for people.
    pub message: String,
    /// The id of the request in the node's logs.
    pub request_id: Option<String>,
    /// When to retry, if the response says so.
    pub retry_after: Option<Duration>,
    /// Who holds the lock, with [`Code::LockHeld`] and [`Code::Evicted`].
    pub holder: Option<LockHolder>,
    /// The body as the server sent it.
    pub body: String,
    /// True if the request went to an admin route, which requires the admin token.
    pub is_admin_route: bool,
    /// The DNS or TLS failure at another endpoint, if there was one.
    connect_error: Option<ConnectError>,
}

/// An error code of the API. Newer servers may send codes that are not listed here:
/// [`Code::Other`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Code {
    /// Another client still holds the lock after the wait.
    LockHeld,
    /// Another uuid holds the lock.
    NotOwner,
    /// The lock is free.
    LockNotFound,
    /// Someone else has released the lock by force. The message says why.
    ForceReleased,
    /// The grant has ended, and the lock was granted again since.
    TokenMismatch,
    /// Someone else has ended the wait. Do not repeat it without asking.
    Evicted,
    /// No client waits with this ticket.
    WaiterNotFound,
    /// The key is in use as a lock and not as a semaphore, or the other way round.
    KindMismatch,
    /// The semaphore is in use with another limit.
    LimitMismatch,
    /// The uuid holds the lock or waits for it on other terms.
    UuidInUse,
    /// The uuid has a shared lock, which cannot become exclusive.
    WouldDeadlock,
    /// The lease cannot be extended any further.
    MaxHold,
    /// The session is over, or never existed.
    SessionNotFound,
    /// The lock lasts as long as its session, and has no lease to extend.
    SessionLock,
    /// A field of the request is invalid. The message names it.
    InvalidRequest,
    /// The request body is larger than 64 KiB.
    BodyTooLarge,
    /// The API key or the admin token is missing, unknown or deleted.
    Unauthorized,
    /// The licence is unknown, expired or revoked.
    LicenceInactive,
    /// The API key may not do this, or not with this lock.
    Forbidden,
    /// The quota of the licence is used up for this period.
    QuotaExceeded,
    /// No licence has this id.
    LicenceNotFound,
    /// The licence has no such API key.
    ApiKeyNotFound,
    /// Too many requests. `Problem::retry_after` has the delay.
    RateLimited,
    /// A limit of the cluster was reached, for example on the length of a queue.
    LimitReached,
    /// The cluster has no leader. The operation was not carried out.
    NoLeader,
    /// The node cannot serve the request now. The operation was not carried out; another node may do it.
    NotReady,
    /// The cluster was restored from a backup, and grants no new locks yet. `Problem::retry_after` has the delay.
    Restoring,
    /// The node is shutting down. The operation was not carried out.
    Stopping,
    /// The request was forwarded to the leader, but its outcome is unknown. Retry it with the same
    /// uuid.
    OutcomeUnknown,
    /// The `Idempotency-Key` was used for a different request.
    IdempotencyMismatch,
    /// The first attempt of this request was granted the lock, but that grant has ended since.
    GrantEnded,
    /// The cluster has no such node.
    MemberNotFound,
    /// The cluster does not allow it now. Nothing was done.
    ClusterConflict,
    /// The node does not have the events behind this cursor.
    CursorGone,
    /// The cluster has dropped the events that were asked for, because they are too old.
    AuditDropped,
    /// The cluster does not know the client that numbered this operation. This request was not applied.
    ClientExpired,
    /// The client had settled this operation. This request was not applied.
    OperationStale,
    /// Another code.
    Other(String),
}

impl From<&str> for Code {
    fn from(code: &str) -> Self {
        match code {
            "lock_held" => Code::LockHeld,
            "not_owner" => Code::NotOwner,
            "lock_not_found" => Code::LockNotFound,
            "invalid_request" => Code::InvalidRequest,
            "body_too_large" => Code::BodyTooLarge,
            "unauthorized" => Code::Unauthorized,
            "licence_inactive" => Code::LicenceInactive,
            "forbidden" => Code::Forbidden,
            "quota_exceeded" => Code::QuotaExceeded,
            "licence_not_found" => Code::LicenceNotFound,
            "api_key_not_found" => Code::ApiKeyNotFound,
            "rate_limited" => Code::RateLimited,
            "limit_reached" => Code::LimitReached,
            "force_released" => Code::ForceReleased,
            "token_mismatch" => Code::TokenMismatch,
            "evicted" => Code::Evicted,
            "waiter_not_found" => Code::WaiterNotFound,
            "kind_mismatch" => Code::KindMismatch,
            "limit_mismatch" => Code::LimitMismatch,
            "uuid_in_use" => Code::UuidInUse,
            "would_deadlock" => Code::WouldDeadlock,
            "max_hold" => Code::MaxHold,
            "session_not_found" => Code::SessionNotFound,
            "session_lock" => Code::SessionLock,
            "no_leader" => Code::NoLeader,
            "not_ready" => Code::NotReady,
            "restoring" => Code::Restoring,
            "stopping" => Code::Stopping,
            "outcome_unknown" => Code::OutcomeUnknown,
            "idempotency_mismatch" => Code::IdempotencyMismatch,
            "grant_ended" => Code::GrantEnded,
            "member_not_found" => Code::MemberNotFound,
            "cluster_conflict" => Code::ClusterConflict,
            "cursor_gone" => Code::CursorGone,
            "audit_dropped" => Code::AuditDropped,
            "client_expired" => Code::ClientExpired,
            "operation_stale" => Code::OperationStale,
            other => Code::Other(other.to_owned()),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProblemBody {
    code: Option<String>,
    message: Option<String>,
    detail: Option<String>,
    title: Option<String>,
    request_id: Option<String>,
    holder: Option<LockHolder>,
}

/// A longer text is not shown as a message.
const LINE_BYTES_MAX: usize = 200;

impl Problem {
    /// With [`Code::MaxHold`]: by how much the lease can still be extended, in ms.
    pub fn max_hold_left_ms(&self) -> Option<u64> {
        self.number("maxHoldLeft")
    }

    /// With [`Code::LockHeld`], if the holder's lease has expired: the rest of its lock delay, in ms.
    pub fn delay_ms(&self) -> Option<u64> {
        self.number("delay")
    }

    fn number(&self, field: &str) -> Option<u64> {
        let body: serde_json::Value = serde_json::from_str(&self.body).ok()?;
        body[field].as_u64()
    }

    /// Whether the response has an error code of Evermind. Otherwise it comes from a proxy.
    pub(crate) fn is_from_node(&self) -> bool {
        !matches!(&self.code, Code::Other(code) if code.is_empty() || code.starts_with("http_"))
    }

    pub(crate) fn on_admin_route(self, is_admin_route: bool) -> Self {
        Self {
            is_admin_route,
            ..self
        }
    }

    /// Parses an error response. One without a JSON body gets the code `http_` and its status.
    pub(crate) fn parse(status: u16, retry_after: Option<Duration>, body: &[u8]) -> Self {
        let text = String::from_utf8_lossy(body).into_owned();
        let Ok(parsed) = serde_json::from_slice::<ProblemBody>(body) else {
            // A line of text is meant for people, and a page is not.
            let is_line = text.len() <= LINE_BYTES_MAX && !text.contains('<');
            let line = Some(text.trim()).filter(|line| is_line && !line.is_empty());
            let message = match line {
                Some(line) => format!("HTTP status {status}: {line}"),
                None => format!("HTTP status {status}"),
            };
            let code = Code::Other(format!("http_{status}"));
            return Self {
                status,
                code,
                message,
                request_id: None,
                retry_after,
                holder: None,
                body: text,
                is_admin_route: false,
                connect_error: None,
            };
        };
        Self {
            status,
            code: Code::from(parsed.code.as_deref().unwrap_or_default()),
            message: (parsed.message.or(parsed.detail).or(parsed.title))
                .unwrap_or_else(|| format!("HTTP status {status}")),
            request_id: parsed.request_id,
            retry_after,
            holder: parsed.holder,
            body: text,
            is_admin_route: false,
            connect_error: None,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_parsed() {
        let body = br#"{"acquired":false,"message":"held","code":"lock_held","status":423,"requestId":"r1"}"#;
        let problem = Problem::parse(423, None, body);
        assert_eq!(
            (problem.code, problem.message.as_str()),
            (Code::LockHeld, "held")
        );
        assert_eq!(problem.request_id.as_deref(), Some("r1"));
    }

    #[test]
    fn a_failure_names_every_node_that_was_tried() {
        let last = Error::Unreachable {
            endpoint: "http://a:1".to_owned(),
            why: "timed out".to_owned(),
            connect_error: None,
        };
        let other = "http://b:1 (the cluster has no leader)".to_owned();
        assert_eq!(
            last.with_others(&[other], None).to_string(),
            "no node answered: http://a:1: timed out; other nodes: http://b:1 (the cluster has no leader)"
        );
    }

    #[test]
    fn an_error_of_a_proxy_has_its_status_as_code() {
        let problem = Problem::parse(502, None, b"<html>Bad gateway</html>");
        assert_eq!(problem.code, Code::Other("http_502".into()));
        assert_eq!(problem.message, "HTTP status 502");
        let problem = Problem::parse(400, None, b"This port uses TLS.\n");
        assert_eq!(problem.message, "HTTP status 400: This port uses TLS.");
    }
}
