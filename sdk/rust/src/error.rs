//! Errors of the client.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

use evermind_protocol::{BlockedBy, BlockingWaiter, Code, Freeze, LockHolder, ProblemBody};
use rustls::{AlertDescription, CertificateError, InvalidMessage};
use serde::de::IgnoredAny;

/// Ends the text of an error if an attempt of its call has an unknown outcome.
const MAY_HAVE_EFFECT: &str = "the outcome is unknown, because an attempt may have taken effect";
/// The maximum length of a plain-text body that is shown in the error message.
const LINE_BYTES_MAX: usize = 200;

/// The error of a client operation.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An endpoint is not an `http://` or `https://` URL with a host, and optionally a path.
    #[error("invalid endpoint {text:?}: {why}")]
    Endpoint {
        /// The endpoint as it was given, without a user name or a password.
        text: String,
        /// The reason why the endpoint is invalid.
        why: String,
    },
    /// The list of endpoints is empty.
    #[error("no endpoint given")]
    NoEndpoint,
    /// The API key or licence key is empty or cannot be sent in an HTTP header.
    #[error(
        "the API key is empty, or has a line break or another character that HTTP does not allow"
    )]
    ApiKey,
    /// The admin token is empty or cannot be sent in an HTTP header.
    #[error(
        "the admin token is empty, or has a line break or another character that HTTP does not allow"
    )]
    AdminToken,
    /// The function of [`Client::from_token_provider`](crate::Client::from_token_provider) failed,
    /// or returned no token within the call's time limit. Has the text of the function's error.
    #[error("cannot get a token: {0}")]
    TokenProvider(String),
    /// The CA certificates for `https://` endpoints are invalid.
    #[error("invalid CA certificate: {0}")]
    Authority(String),
    /// An environment variable is missing, or a file with a setting cannot be read.
    #[error("{0}")]
    Environment(String),
    /// The client was closed with [`Client::close`](crate::Client::close).
    #[error("the client is closed")]
    Closed,
    /// A lock or a session is no longer held, or may no longer be held.
    #[error(transparent)]
    Lost(#[from] Loss),
    /// The routine of [`Client::with_lock`](crate::Client::with_lock) asked for a lock that cannot
    /// be granted until that routine has returned.
    #[error("the calling routine already holds the lock {key:?}: pass that lock on instead")]
    Reentrant {
        /// The key that the routine holds.
        key: String,
    },
    /// The HTTP request could not be built.
    #[error("the request cannot be sent: {0}")]
    Request(String),
    /// No node responded within the call's time limit. A write may have been applied.
    #[error("no node answered: {endpoint}: {why}")]
    Unreachable {
        /// The endpoint whose failure is reported.
        endpoint: String,
        /// The connection error or timeout, followed by the failures of other endpoints.
        why: String,
        /// The DNS or TLS failure at any of the endpoints, if there was one.
        connect_error: Option<ConnectError>,
    },
    /// All responses to a call were HTTP errors without an Evermind error code, typically from a
    /// proxy that cannot reach its node. A write may or may not have been applied.
    #[error(
        "no node answered: {endpoint} returned HTTP {status} without an Evermind error, probably from a proxy that cannot reach its node"
    )]
    Unavailable {
        /// The endpoint that returned the HTTP error.
        endpoint: String,
        /// The HTTP status.
        status: u16,
    },
    /// No node is ready, because a majority is down or cannot elect a leader. Returned only with
    /// [`Client::fail_fast`](crate::Client::fail_fast). A write may still be applied later.
    #[error("{}", no_majority(answered, silent))]
    NoMajority {
        /// The endpoints that responded but have no leader.
        answered: Vec<String>,
        /// The endpoints that did not respond, each with its error.
        silent: Vec<String>,
        /// The DNS or TLS failure at any of the endpoints, if there was one.
        connect_error: Option<ConnectError>,
    },
    /// An endpoint returned an HTTP redirect. Redirects are not followed, because a POST may become
    /// a GET, and the API key would be sent to another host.
    #[error("{endpoint} redirects to {location:?} (HTTP {status}); redirects are not followed")]
    Redirected {
        /// The endpoint that redirects.
        endpoint: String,
        /// The HTTP status.
        status: u16,
        /// The target of the redirect. Empty if the response has none.
        location: String,
    },
    /// Creating an API key or a licence has an unknown outcome, and is not safe to repeat.
    #[error("{what} may or may not have been created: {endpoint}: {why}")]
    MaybeCreated {
        /// The object being created: `an API key` or `a licence`.
        what: &'static str,
        /// The endpoint that got the request.
        endpoint: String,
        /// The failure that left the outcome unknown, such as a timeout.
        why: String,
    },
    /// The cluster refused the operation.
    #[error("{0}")]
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
    /// # use evermind_client::{AcquireRequest, Client, Code, Error};
    /// # async fn run(client: Client, request: AcquireRequest) -> Result<(), Error> {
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

    /// Returns the freeze that is in the way. A frozen lock is refused with [`Code::LockHeld`] even
    /// if it has no holder, so check this before you skip work as a duplicate.
    pub fn freeze(&self) -> Option<&Freeze> {
        match self {
            Error::Refused(problem) => problem.freeze.as_ref(),
            _ => None,
        }
    }

    /// Returns `true` if the same call may succeed later: the cluster or the token provider is
    /// unavailable, or a limit was reached. A held lock does not count as temporary.
    pub fn is_temporary(&self) -> bool {
        match self {
            Error::Unreachable { .. }
            | Error::Unavailable { .. }
            | Error::NoMajority { .. }
            | Error::TokenProvider(_) => true,
            Error::Refused(problem) => {
                matches!(problem.status, 408 | 429 | 500..=599) || self.is_wrong_cluster()
            }
            _ => false,
        }
    }

    pub(crate) fn is_wrong_cluster(&self) -> bool {
        self.code() == Some(&Code::WrongCluster)
    }

    /// Returns `true` for a 429 without one of our codes, which concerns only its endpoint.
    pub(crate) fn is_proxy_limit(&self) -> bool {
        matches!(self, Error::Refused(it) if it.status == 429 && it.code == Code::Other)
    }

    /// Returns `true` for a response that is not Evermind's, and that reports no temporary fault.
    pub(crate) fn is_foreign(&self) -> bool {
        match self {
            Error::Redirected { .. } | Error::UnexpectedResponse { .. } => true,
            Error::Refused(problem) => !problem.is_from_node() && !self.is_temporary(),
            _ => false,
        }
    }

    /// Returns `true` if a request of the call is known to have been sent without a definite
    /// response. A write may then have taken effect, or may take effect when the cluster recovers.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Error::Unavailable { .. } | Error::MaybeCreated { .. } => true,
            Error::NoMajority { answered, .. } => !answered.is_empty(),
            Error::Unreachable { why, .. } => why.ends_with(MAY_HAVE_EFFECT),
            _ => self.code() == Some(&Code::OutcomeUnknown),
        }
    }

    /// Corrects the error of a write that an earlier attempt may have applied. A node's "nothing
    /// was done" is true only of the request that it refused.
    pub(crate) fn after_uncertain_attempt(mut self) -> Self {
        match &mut self {
            Error::Unreachable { why, .. } => *why = format!("{why}; {MAY_HAVE_EFFECT}"),
            Error::Refused(problem) if problem.is_from_node() => {
                problem.message = problem.message.replace("; nothing was done", "");
                if problem.code != Code::OutcomeUnknown {
                    problem.message = format!("{}; {MAY_HAVE_EFFECT}", problem.message);
                    problem.status = Code::OutcomeUnknown.row().status;
                    problem.set_outcome_unknown();
                }
            }
            _ => {}
        }
        self
    }

    /// Names the locks of the call in the error, if the state of a lock caused it.
    pub(crate) fn about(mut self, keys: &[impl AsRef<str>]) -> Self {
        if let Error::Refused(problem) = &mut self
            && matches!(problem.status, 404 | 409 | 423)
        {
            problem.keys = keys.iter().map(|key| key.as_ref().to_owned()).collect();
        }
        self
    }

    /// Returns `true` if a node has decided the call, so that it cannot take effect later.
    pub fn is_definite(&self) -> bool {
        !self.is_temporary() && matches!(self, Error::Refused(problem) if problem.is_from_node())
    }

    /// Returns the loss of the lock `key`, or of a session, if this error means that it has ended.
    pub(crate) fn to_loss(&self, key: Option<&str>) -> Option<Loss> {
        use Code::{
            ForceReleased, GrantEnded, LockNotFound, NotOwner, SessionNotFound, StageEnded,
        };
        match (self, self.code()) {
            (Error::Lost(loss), _) => Some(loss.clone()),
            (
                Error::Refused(problem),
                Some(
                    NotOwner | LockNotFound | GrantEnded | StageEnded | ForceReleased
                    | SessionNotFound,
                ),
            ) => Some(Loss {
                key: key.map(str::to_owned),
                code: Some(problem.code),
                reason: problem.message.clone(),
            }),
            _ => None,
        }
    }

    /// Converts the error into [`Error::Lost`] if it means that the lock `key` has ended. A caller
    /// that has no guard yet knows `grant_ended` from its acquire, so that code stays.
    pub(crate) fn or_loss(self, key: &str) -> Self {
        let loss = self.to_loss(Some(key));
        let loss = loss.filter(|loss| loss.code != Some(Code::GrantEnded));
        loss.map_or(self, Error::Lost)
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

    pub(crate) fn cause(&self) -> String {
        match self {
            Error::Unreachable { why, .. } => why.clone(),
            other => other.to_string(),
        }
    }

    /// Adds the failures of the other endpoints to this error, since one of those failures may be
    /// the root cause.
    pub(crate) fn with_others(mut self, others: &[String], theirs: Option<ConnectError>) -> Self {
        let (message, connect_error) = match &mut self {
            Error::Refused(problem) => (&mut problem.message, &mut problem.connect_error),
            Error::Unreachable {
                why, connect_error, ..
            } => (why, connect_error),
            Error::UnexpectedResponse { why, .. } => (why, &mut None),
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

/// The end of a lock or a session. Another client may hold its locks now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} was lost: {reason}", subject(key.as_deref()))]
pub struct Loss {
    /// The lock's key, or one of its keys. `None` for a session.
    pub key: Option<String>,
    /// The code with which the cluster reported the loss. `None` if the deadline has passed, or the
    /// holder gave the lock or the session up.
    pub code: Option<Code>,
    /// A human-readable cause, with the last response of each endpoint if the deadline has passed.
    pub reason: String,
}

fn subject(key: Option<&str>) -> String {
    key.map_or_else(
        || "the session".to_owned(),
        |key| format!("the lock {key:?}"),
    )
}

fn no_majority(answered: &[String], silent: &[String]) -> String {
    let up = answered.len();
    let all = answered.len() + silent.len();
    let answered = answered.join(", ");
    let silent = silent.join(", ");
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
    /// The error code as text, also for codes that map to [`Code::Other`]. If the response is not
    /// JSON, it is `http_` followed by the status, such as `http_502`.
    pub code_text: String,
    /// A human-readable explanation.
    pub message: String,
    /// The keys of the refused call, if it was about locks and the status is 404, 409 or 423.
    pub keys: Vec<String>,
    /// The id of the request in the node's logs.
    pub request_id: Option<String>,
    /// The delay from the `Retry-After` header, if the response has one.
    pub retry_after: Option<Duration>,
    /// Set for [`Code::LockHeld`] and [`Code::Evicted`], and for [`Code::NotAdmissible`] if a grant
    /// is in the way: the reason why the lock was not available. The message describes it.
    pub blocked_by: Option<BlockedBy>,
    /// Set with `blocked_by` if the lock has a grant: its current or former holder.
    pub holder: Option<LockHolder>,
    /// Set for [`Code::MaxHold`]: the largest lease extension that is still allowed, in ms.
    pub max_hold_left_ms: Option<u64>,
    /// Set for [`Code::LockHeld`] if the lease has expired but the lock delay still blocks new
    /// grants: the remaining delay in ms.
    pub delay_ms: Option<u64>,
    /// Set for [`Code::LockHeld`] and [`Code::LockNotFound`] if the lock has no holder, but is
    /// reserved for a waiting request that acquires several keys at once. Describes that request.
    pub reserved: Option<BlockingWaiter>,
    /// Set for [`Code::LockHeld`], [`Code::Evicted`] and [`Code::LockNotFound`] if a key of the
    /// acquire or the read is frozen: the freeze that ends last. Set for [`Code::FreezeConflict`]
    /// and [`Code::NotAdmissible`]: the freeze that is in the way, if any.
    pub freeze: Option<Freeze>,
    /// True for [`Code::Forbidden`] if the request covers locks outside the API key's prefix.
    pub is_outside_prefix: bool,
    /// True for [`Code::LimitReached`] if the snapshot of an event stream exceeds 4 MiB, which no
    /// retry fixes.
    pub is_snapshot_too_large: bool,
    /// The body as the server sent it, with `[redacted]` in place of any secret.
    pub body: String,
    /// True if the request went to an admin route, which requires the admin token.
    pub is_admin_route: bool,
    /// The DNS or TLS failure, if any, at another endpoint that the call tried.
    connect_error: Option<ConnectError>,
}

/// Shows the message, followed by the lock if it is known.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if self.code == Code::WrongCluster {
            f.write_str(
                "; hint: check the endpoints, or restart the client if its cluster was replaced",
            )?;
        }
        match &self.keys[..] {
            // The message names the lock.
            _ if self.blocked_by.is_some() => Ok(()),
            [] => Ok(()),
            [key] => write!(f, " (lock {key:?})"),
            [key, others @ ..] => write!(f, " (lock {key:?} and {} more)", others.len()),
        }
    }
}

impl Problem {
    /// Returns `true` if the response has an Evermind error code. Otherwise it is from a proxy.
    pub(crate) fn is_from_node(&self) -> bool {
        !self.code_text.is_empty() && !self.code_text.starts_with("http_")
    }

    pub(crate) fn set_outcome_unknown(&mut self) {
        self.code = Code::OutcomeUnknown;
        "outcome_unknown".clone_into(&mut self.code_text);
    }

    pub(crate) fn on_admin_route(self, is_admin_route: bool) -> Self {
        Self {
            is_admin_route,
            ..self
        }
    }

    /// Parses an error response from a node or a proxy.
    pub(crate) fn parse(status: u16, retry_after: Option<Duration>, body: &[u8]) -> Self {
        let mut problem = Self {
            status,
            code: Code::Other,
            code_text: format!("http_{status}"),
            message: format!("HTTP status {status}"),
            keys: Vec::new(),
            request_id: None,
            retry_after,
            blocked_by: None,
            holder: None,
            max_hold_left_ms: None,
            delay_ms: None,
            reserved: None,
            freeze: None,
            is_outside_prefix: false,
            is_snapshot_too_large: false,
            body: String::from_utf8_lossy(body).into_owned(),
            is_admin_route: false,
            connect_error: None,
        };
        let Ok(parsed) = serde_json::from_slice::<ProblemBody<String, IgnoredAny>>(body) else {
            // A short line of text is worth showing, but an HTML page is not.
            let line = problem.body.trim();
            if problem.body.len() <= LINE_BYTES_MAX && !line.contains('<') && !line.is_empty() {
                problem.message = format!("HTTP status {status}: {line}");
            }
            return problem;
        };
        // No node sends a 502, so its code is that of a gateway.
        let code_text = parsed.code.filter(|_| status != 502).unwrap_or_default();
        let message = parsed.message.or(parsed.detail).or(parsed.title);
        Self {
            code: Code::from(code_text.as_str()),
            code_text,
            message: message.unwrap_or(problem.message),
            request_id: parsed.request_id,
            blocked_by: parsed.blocked_by,
            holder: parsed.holder,
            max_hold_left_ms: parsed.max_hold_left,
            delay_ms: parsed.delay,
            reserved: parsed.reserved,
            freeze: parsed.freeze,
            is_outside_prefix: parsed.outside_prefix.unwrap_or_default(),
            is_snapshot_too_large: parsed.snapshot_too_large.unwrap_or_default(),
            ..problem
        }
    }
}

/// A DNS look-up failed, or has no answer yet.
#[derive(Debug, thiserror::Error)]
#[error("DNS look-up of {host} failed: {why}")]
pub struct DnsError {
    pub(crate) host: String,
    pub(crate) why: String,
    pub(crate) last_known: Vec<SocketAddr>,
}

impl DnsError {
    /// Returns the addresses from the name's last successful look-up, or this error if it had none.
    pub fn or_last_known(self) -> Result<Vec<SocketAddr>, Self> {
        if self.last_known.is_empty() {
            return Err(self);
        }
        Ok(self.last_known)
    }
}

/// A failure that a retry is unlikely to fix: an invalid proxy URL, or a refused tunnel.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ProxyError(pub(crate) String);

/// A DNS, TLS or proxy failure that prevented a connection. If several endpoints fail, the variant
/// that is listed first is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectError {
    /// The node's certificate is not signed by a trusted CA.
    UnknownIssuer,
    /// The endpoint is `https://`, but the node does not use TLS.
    NotTls,
    /// The host name could not be resolved.
    Dns,
    /// The node's certificate has expired.
    CertificateExpired,
    /// The node's certificate is invalid for another reason, such as a wrong host name.
    CertificateInvalid,
    /// The URL of the outbound proxy is invalid, or the proxy refuses a tunnel to the endpoint.
    Proxy,
    /// The endpoint refused the TLS handshake, as it does without a client certificate that it trusts.
    ClientCertificate,
}

impl ConnectError {
    pub(crate) fn find(mut error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        loop {
            if error.is::<DnsError>() {
                return Some(Self::Dns);
            }
            if error.is::<ProxyError>() {
                return Some(Self::Proxy);
            }
            if let Some(error) = error.downcast_ref() {
                return Self::from_tls(error);
            }
            // `io::Error::source` skips the error that it wraps.
            error = match error.downcast_ref().and_then(io::Error::get_ref) {
                Some(wrapped) => wrapped,
                None => error.source()?,
            };
        }
    }

    fn from_tls(error: &rustls::Error) -> Option<Self> {
        match error {
            rustls::Error::InvalidCertificate(error) => Some(match error {
                CertificateError::UnknownIssuer => Self::UnknownIssuer,
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                    Self::CertificateExpired
                }
                _ => Self::CertificateInvalid,
            }),
            rustls::Error::NoCertificatesPresented => Some(Self::CertificateInvalid),
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => Some(Self::NotTls),
            rustls::Error::AlertReceived(
                AlertDescription::CertificateRequired
                | AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnknownCA
                | AlertDescription::AccessDenied
                // Servers send these for a wrong signature, and in TLS 1.2 for no certificate.
                | AlertDescription::DecryptError
                | AlertDescription::HandshakeFailure,
            ) => Some(Self::ClientCertificate),
            _ => None,
        }
    }

    /// Returns `true` if the node's certificate was rejected.
    pub fn is_certificate(self) -> bool {
        matches!(
            self,
            Self::UnknownIssuer | Self::CertificateExpired | Self::CertificateInvalid
        )
    }
}

#[cfg(test)]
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
    fn an_unknown_code_from_a_node_is_kept() {
        let problem = Problem::parse(409, None, br#"{"code":"moved","shard":1}"#);
        assert_eq!((problem.code, &*problem.code_text), (Code::Other, "moved"));
        assert!(problem.is_from_node());
        assert_eq!(Code::from("licence_inactive"), Code::LicenceInactive);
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
        assert_eq!(
            (problem.code, &*problem.code_text),
            (Code::Other, "http_502")
        );
        assert_eq!(problem.message, "HTTP status 502");
        let problem = Problem::parse(400, None, b"This port uses TLS.\n");
        assert_eq!(problem.message, "HTTP status 400: This port uses TLS.");
    }

    #[test]
    fn a_tls_error_is_found_inside_io_errors() {
        let tls = rustls::Error::from(CertificateError::Expired);
        let error = io::Error::other(io::Error::new(io::ErrorKind::InvalidData, tls));
        assert_eq!(
            ConnectError::find(&error),
            Some(ConnectError::CertificateExpired)
        );
        assert_eq!(
            ConnectError::find(&io::Error::other("certificate expired")),
            None
        );
    }
}
