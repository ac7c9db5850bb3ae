//! Exit codes and hints for client errors.

use evermind_client::{BlockedBy, Code, ConnectError, Error, Problem, TOKEN_REFUSED_PREFIX};
use evermind_process::exit::{
    Failure, NO_SUCH, NOT_ACQUIRED, NOT_HELD, OTHER, REFUSED, UNAVAILABLE, USAGE,
};

use super::duration::{as_ms, show};
use super::target::DEFAULT_URLS;

/// Converts a client error to a message, a hint and an exit code.
#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
pub(crate) fn to_failure(error: Error) -> Failure {
    let (code, hint) = match &error {
        Error::Endpoint { .. } => (USAGE, "example: --url http://127.0.0.1:7601"),
        Error::NoEndpoint => (USAGE, "set --url or EVERMIND_BASE_URL"),
        Error::ApiKey => (USAGE, "set --api-key-file or EVERMIND_API_KEY"),
        Error::AdminToken => (
            USAGE,
            "set --admin-token-file, EVERMIND_ADMIN_TOKEN_FILE or EVERMIND_ADMIN_TOKEN",
        ),
        Error::TokenProvider(_) => (
            UNAVAILABLE,
            "the command of --api-key-command or EVERMIND_API_KEY_COMMAND must print only an API key or a JWT, and exit with 0",
        ),
        Error::MaybeCreated { .. } => (UNAVAILABLE, MAYBE_CREATED),
        Error::NoMajority { answered, .. } if !answered.is_empty() => (UNAVAILABLE, NO_MAJORITY),
        Error::Authority(_) => (
            USAGE,
            "set --ca-file or EVERMIND_CA_FILE to a PEM file, such as the output of `evermind context ca`",
        ),
        error if let Some(cause) = error.connect_error() => (UNAVAILABLE, connect_hint(cause)),
        Error::Unreachable { endpoint, .. } => (UNAVAILABLE, unreachable_hint(Some(endpoint))),
        Error::NoMajority { silent, .. } => (UNAVAILABLE, unreachable_hint(silent.first())),
        Error::Unavailable { .. } => (
            UNAVAILABLE,
            "check the node behind this proxy, or list all nodes in --url or EVERMIND_BASE_URL",
        ),
        Error::Redirected { .. } => (
            OTHER,
            "set --url or EVERMIND_BASE_URL to the redirect's target, or to the node's own address",
        ),
        Error::UnexpectedResponse { .. } => {
            (OTHER, "check that --url is the address of an Evermind node")
        }
        Error::Lost(_) => (NOT_ACQUIRED, "try again later"),
        Error::Request(_) | Error::Environment(_) | Error::Closed | Error::Reentrant { .. } => {
            (OTHER, "see --help for the allowed values")
        }
        Error::Refused(problem) if problem.code == Code::Unauthorized && problem.is_admin_route => {
            (
                REFUSED,
                "set --admin-token-file, EVERMIND_ADMIN_TOKEN_FILE or EVERMIND_ADMIN_TOKEN to a token that the nodes were started with",
            )
        }
        Error::Refused(problem) if problem.message.starts_with(TOKEN_REFUSED_PREFIX) => {
            (REFUSED, TOKEN_REFUSED)
        }
        Error::Refused(problem) if let Some(hint) = blocked_hint(problem) => (NOT_ACQUIRED, hint),
        Error::Refused(problem) if problem.reserved.is_some() => {
            (of_code(problem.code).0, RESERVED)
        }
        Error::Refused(problem) if problem.is_outside_prefix => (REFUSED, OUTSIDE_PREFIX),
        Error::Refused(problem) => of_code(problem.code),
    };
    Failure::new(message(&error)).hint(hint).code(code)
}

/// Returns the way past the cause of a refusal, unless that is a holder.
fn blocked_hint(problem: &Problem) -> Option<&'static str> {
    let cause = problem.blocked_by.as_ref();
    Some(match cause.filter(|_| problem.code != Code::Evicted)? {
        BlockedBy::Freeze => FROZEN,
        BlockedBy::Waiter => RESERVED,
        BlockedBy::Cooldown => {
            "try again after that time; `evermind lock break KEY --now --reason TEXT` opens the lock early"
        }
        BlockedBy::ForcedRelease => {
            "try again after that time; if the former holder has stopped, `evermind lock break KEY --now --reason TEXT` opens the lock early"
        }
        BlockedBy::LockDelay => "try again after that time",
        BlockedBy::Stage => "another process works under this grant: try again when it has ended",
        BlockedBy::Holder | BlockedBy::Other(_) => return None,
    })
}

fn message(error: &Error) -> String {
    let id = match error {
        Error::Refused(problem) if problem.code == Code::LockHeld => {
            // A busy lock is no fault, so its message has no request id.
            return problem.message.clone();
        }
        Error::Refused(problem) => problem.request_id.as_ref(),
        _ => None,
    };
    let mut message = match error {
        // A later loss is reported by the guard of the command.
        Error::Lost(loss) => format!(
            "the lock was lost before the command started: {}",
            loss.reason
        ),
        // The hint of the command replaces the hint of the library.
        Error::Refused(problem) if problem.code == Code::WrongCluster => problem.message.clone(),
        Error::Refused(problem)
            if matches!(problem.code, Code::FreezeIdInUse | Code::FreezeEnded) =>
        {
            let fault = problem.message.rsplit_once("; hint: ");
            fault
                .map_or(&*problem.message, |(fault, _)| fault)
                .to_owned()
        }
        error => error.to_string(),
    };
    if let Error::Refused(problem) = error
        && problem.code == Code::Restoring
        && let Some(after) = problem.retry_after
    {
        let after = show(as_ms(after));
        message = format!("{message}; the cluster starts granting locks in {after}");
    }
    if let Some(id) = id {
        message = format!("{message} (request {id})");
    }
    message
}

/// Converts the error of an acquire with `convert`, and explains a grant that may be left behind.
pub(crate) fn to_failure_of_acquire(error: Error, convert: fn(Error) -> Failure) -> Failure {
    let (is_unknown, is_refusal) = (error.is_outcome_unknown(), error.code().is_some());
    let failure = convert(error);
    match failure.hint.clone() {
        _ if !is_unknown => failure,
        Some(hint) if !is_refusal => failure.hint(format!("{hint}. Also, {MAY_BE_GRANTED}")),
        _ => failure.hint(MAY_BE_GRANTED),
    }
}

/// Works like [`to_failure`], for an extend or a release.
pub(crate) fn to_failure_of_holder(error: Error) -> Failure {
    if error.code() != Some(&Code::OutcomeUnknown) {
        return to_failure(error);
    }
    to_failure(error).hint("check with `evermind lock show`, or retry with the same --uuid")
}

/// Works like [`to_failure`], for a command that needs the permission `force`.
pub(crate) fn to_failure_of_force(error: Error) -> Failure {
    let hint = match error.code() {
        Some(Code::Forbidden) => {
            "use the admin token with --tenant TENANT (`default` for a cluster's first API key, and under `evermind dev`), or an API key from `evermind keys create --allow read --allow force`"
        }
        Some(Code::LockNotFound) => {
            "nothing was changed: `evermind lock list` shows the held locks"
        }
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}

/// The hint shown when it is unknown whether an API key or a licence was created.
const MAYBE_CREATED: &str = "the key or licence may exist, but its secret cannot be retrieved: check with `evermind licences list` and `evermind licences show`, then create another";

const MAY_BE_GRANTED: &str = "the lock may be granted even after this error, and then stays held until its lease ends: when the cluster is available, check with `evermind lock show`, and free it with `evermind lock break --now`, or with `evermind lock release` if you have its uuid";

const TOKEN_REFUSED: &str = "use a current token that matches a trust rule of the cluster at --url (EVERMIND_BASE_URL); `evermind licences show ID` lists the trust rules of a licence";

const OUTSIDE_PREFIX: &str = "name a lock under the API key's prefix, pass that prefix as --prefix if the command has the flag, or use an API key without a prefix";

const FROZEN: &str = "ask the owner of the freeze, whom `evermind freeze list` shows; or wait with --wait, until the freeze ends or `evermind lock admit` lets the request pass";

const SEE_FREEZES: &str = "`evermind freeze list` shows the current freezes";

const RESERVED: &str =
    "`evermind lock waiters KEY` shows the queue; a later request is served after that one";

/// The hint shown when the cluster has no quorum. The request may still take effect, because a
/// former leader may have appended it to the Raft log.
const NO_MAJORITY: &str = "start the other nodes, or check the network between them; the requested change may still take effect once a majority is up. New nodes need `evermind cluster bootstrap`";

/// `node` starts with the URL of a node that did not respond.
fn unreachable_hint(node: Option<&String>) -> &'static str {
    if node.is_some_and(|node| DEFAULT_URLS.iter().any(|url| node.starts_with(url))) {
        "check that the cluster is running at the addresses in --url or EVERMIND_BASE_URL; `evermind dev` starts a local one"
    } else {
        "check that the cluster is running at the addresses in the context, --url or EVERMIND_BASE_URL; on a node, run `evermind healthcheck --config node.toml` or `evermind doctor --config node.toml`"
    }
}

fn connect_hint(cause: ConnectError) -> &'static str {
    match cause {
        ConnectError::UnknownIssuer => {
            "set --ca-file or EVERMIND_CA_FILE to the cluster's CA certificate, ca.crt"
        }
        ConnectError::NotTls => "the node does not use TLS: use http:// instead of https://",
        ConnectError::Dns => {
            "check the host names in --url or EVERMIND_BASE_URL, and the name servers in /etc/resolv.conf"
        }
        ConnectError::CertificateExpired => {
            "check the clock of this machine; if it is right, renew the node's certificate"
        }
        ConnectError::CertificateInvalid => {
            "check that the node's certificate lists the host in --url or EVERMIND_BASE_URL"
        }
        ConnectError::Proxy => "check HTTPS_PROXY and HTTP_PROXY, or list the nodes in NO_PROXY",
        ConnectError::ClientCertificate => {
            "set --cert-file and --key-file, or EVERMIND_CERT_FILE and EVERMIND_KEY_FILE, to a client certificate that the gateway trusts"
        }
    }
}

#[allow(clippy::too_many_lines, reason = "a table with one row for each code")]
fn of_code(code: Code) -> (u8, &'static str) {
    match code {
        Code::LockHeld => (
            NOT_ACQUIRED,
            "`evermind lock show KEY` prints the holders and the queue; --wait sets the time to wait",
        ),
        Code::Evicted => (
            NOT_ACQUIRED,
            "if the eviction broke a deadlock, release your other locks before you retry; `evermind audit` shows who evicted the request",
        ),
        Code::ForceReleased => (
            NOT_HELD,
            "another client may hold the lock now: review your changes to the protected resource, then acquire the lock again",
        ),
        Code::TokenMismatch => (
            NOT_HELD,
            "nothing was changed: `evermind lock show` prints the current holder and its fencing token",
        ),
        Code::WaiterNotFound => (
            NOT_HELD,
            "`evermind lock waiters` lists the current waiters",
        ),
        Code::LimitMismatch => (
            NOT_ACQUIRED,
            "pass the semaphore's current limit as --limit, and no more than that as --permits; or change it with `evermind lock limit KEY N`",
        ),
        Code::KindMismatch => (
            NOT_ACQUIRED,
            "`evermind lock show` reports whether this name is in use as a lock or as a semaphore, and the number of permits",
        ),
        Code::UuidInUse => (
            NOT_ACQUIRED,
            "repeat the keys and options of this uuid's first acquire, including --max-hold and --lock-delay; or use another --uuid",
        ),
        Code::WouldDeadlock => (
            NOT_ACQUIRED,
            "release the locks that this uuid holds, or omit --uuid",
        ),
        Code::SessionNotFound => (
            NOT_HELD,
            "the session expired or was closed, and has lost its locks: open a new one with `evermind session run` or `evermind session open`",
        ),
        Code::SessionLock => (
            NOT_HELD,
            "the lock lasts as long as its session, which `evermind session run` keeps alive",
        ),
        Code::MaxHold => (
            NOT_HELD,
            "the lease cannot be extended past --max-hold; `evermind lock show` prints the remaining time",
        ),
        Code::NotOwner => (
            NOT_HELD,
            "use the uuid that `evermind lock acquire` printed",
        ),
        Code::LockNotFound => (
            NOT_HELD,
            "the lock is not held: acquire it before you use the protected resource",
        ),
        Code::GrantEnded => (
            NOT_HELD,
            "the lock was granted, but has since expired or been released: acquire it again",
        ),
        Code::StageEnded => (
            NOT_HELD,
            "another process may be working under this grant: run this stage again",
        ),
        Code::FreezeConflict => (NOT_ACQUIRED, SEE_FREEZES),
        Code::FreezeIdInUse => (
            NOT_ACQUIRED,
            "pass another --id, or change that freeze with `evermind freeze change --id ID`",
        ),
        Code::FreezeEnded => (
            NO_SUCH,
            "`evermind freeze add` adds a new freeze, which needs a new id",
        ),
        Code::FreezeNotFound => (NO_SUCH, SEE_FREEZES),
        Code::NotAdmissible => (
            NOT_ACQUIRED,
            "nothing was changed: `evermind lock show` prints the holders and the queue; repeat the command when the holder has finished",
        ),
        Code::InvalidRequest | Code::BodyTooLarge => (USAGE, "see --help for the allowed values"),
        Code::Unauthorized => (
            REFUSED,
            "set --api-key-file or EVERMIND_API_KEY to a key of the cluster at --url (EVERMIND_BASE_URL); `evermind keys create` creates one. After a restart of `evermind dev`, run its new `export` command",
        ),
        Code::MemberNotFound => (NO_SUCH, "`evermind cluster` shows the nodes"),
        Code::ClusterConflict => (OTHER, "`evermind cluster` shows the state of the nodes"),
        Code::WrongCluster => (
            UNAVAILABLE,
            "these nodes belong to another cluster: correct the addresses, and stop the old nodes if the cluster was restored; if their cluster is the right one, run `evermind context set --forget-cluster` (with a context) and restart the command",
        ),
        Code::CursorGone => (NO_SUCH, "`evermind lock list` shows the current locks"),
        Code::AuditDropped => (
            NO_SUCH,
            "set --after to the `after` value in the error above; older events exist only in --audit-log files",
        ),
        Code::LicenceNotFound => (NO_SUCH, "`evermind licences list` shows the existing ids"),
        Code::ApiKeyNotFound => (
            NO_SUCH,
            "use the licence key that created the API key: a licence can delete only its own API keys",
        ),
        Code::Forbidden => (
            REFUSED,
            "`evermind keys list` shows the permissions of each API key; `evermind keys create --allow PERMISSION` creates a key with only that permission, so repeat --allow for `acquire`, `read` and any other that it needs",
        ),
        Code::LicenceInactive | Code::LicenceUnknown => {
            (REFUSED, "ask the cluster's operator for an active licence")
        }
        Code::WrongTenant => (
            REFUSED,
            "the command names no tenant, so check the headers that a proxy adds",
        ),
        Code::QuotaExceeded => (
            REFUSED,
            "the licence's quota is used up: ask the cluster's operator for more",
        ),
        Code::RateLimited | Code::LimitReached => (NOT_ACQUIRED, "try again later"),
        Code::NoLeader => (
            UNAVAILABLE,
            "a majority of the nodes is unreachable: `evermind cluster` shows which are up",
        ),
        Code::NoCluster => (
            UNAVAILABLE,
            "if a node still has its data, start it or mount its disk; `evermind doctor` checks every node",
        ),
        Code::NotReady | Code::Stopping => (
            UNAVAILABLE,
            "try again, or list all nodes in --url or EVERMIND_BASE_URL",
        ),
        Code::Restoring => (
            UNAVAILABLE,
            "retry after the hold-off period, during which holders can extend and release, but every acquire is refused; an operator can end it with `evermind cluster end-hold-off`",
        ),
        Code::OutcomeUnknown => (
            UNAVAILABLE,
            "wait until `evermind cluster` shows a leader, and check whether the change took effect before you repeat the command",
        ),
        Code::IdempotencyMismatch
        | Code::ClientExpired
        | Code::OperationStale
        | Code::UnsupportedMediaType
        | Code::RequestTimeout
        | Code::Internal
        | Code::NotFound
        | Code::MethodNotAllowed
        | Code::Other => (OTHER, "see the nodes' logs for details"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_of_the_api_has_an_exit_code() {
        for (code, expected) in [
            ("lock_held", 75),
            ("not_owner", 3),
            ("wrong_cluster", 69),
            ("evicted", 75),
            ("force_released", 3),
            ("token_mismatch", 3),
            ("waiter_not_found", 3),
            ("kind_mismatch", 75),
            ("limit_mismatch", 75),
            ("uuid_in_use", 75),
            ("would_deadlock", 75),
            ("session_not_found", 3),
            ("session_lock", 3),
            ("max_hold", 3),
            ("lock_not_found", 3),
            ("grant_ended", 3),
            ("freeze_conflict", 75),
            ("freeze_id_in_use", 75),
            ("freeze_ended", 3),
            ("not_admissible", 75),
            ("freeze_not_found", 3),
            ("invalid_request", 2),
            ("body_too_large", 2),
            ("unauthorized", 77),
            ("licence_inactive", 77),
            ("forbidden", 77),
            ("quota_exceeded", 77),
            ("licence_not_found", 3),
            ("member_not_found", 3),
            ("cluster_conflict", 1),
            ("audit_dropped", 3),
            ("api_key_not_found", 3),
            ("rate_limited", 75),
            ("limit_reached", 75),
            ("no_leader", 69),
            ("not_ready", 69),
            ("stopping", 69),
            ("restoring", 69),
            ("outcome_unknown", 69),
            ("idempotency_mismatch", 1),
            ("something_new", 1),
        ] {
            let (exit, hint) = of_code(Code::from(code));
            assert_eq!(exit, expected, "{code}");
            assert!(!hint.is_empty());
        }
    }

    #[test]
    fn an_unknown_api_key_may_be_from_an_earlier_development_cluster() {
        let (_, hint) = of_code(Code::Unauthorized);
        assert!(hint.contains("restart of `evermind dev`"), "{hint}");
    }

    #[test]
    fn the_hints_for_an_outage_fit_commands_that_have_no_lock() {
        for code in [Code::OutcomeUnknown, Code::NoLeader] {
            let (_, hint) = of_code(code);
            assert!(hint.contains("`evermind cluster`"), "{hint}");
            assert!(!hint.contains("lock") && !hint.contains("--uuid"), "{hint}");
        }
    }

    #[test]
    fn a_failed_handshake_does_not_look_like_a_stopped_cluster() {
        for (cause, word) in [
            (ConnectError::CertificateExpired, "renew"),
            (ConnectError::CertificateInvalid, "lists the host"),
            (ConnectError::Proxy, "NO_PROXY"),
        ] {
            let failure = to_failure(Error::Unreachable {
                endpoint: "https://a:1".to_owned(),
                why: String::new(),
                connect_error: Some(cause),
            });
            assert!(failure.hint.is_some_and(|hint| hint.contains(word)));
        }
    }

    #[test]
    fn a_development_cluster_is_suggested_only_for_its_own_addresses() {
        for (endpoint, is_dev) in [(DEFAULT_URLS[2], true), ("https://a.example:7600", false)] {
            let failure = to_failure(Error::Unreachable {
                endpoint: endpoint.to_owned(),
                why: String::new(),
                connect_error: None,
            });
            let hint = failure.hint.unwrap();
            assert_eq!(hint.contains("evermind dev"), is_dev, "{hint}");
            assert_eq!(hint.contains("doctor --config"), !is_dev, "{hint}");
        }
    }

    #[test]
    fn every_client_error_has_a_hint() {
        let endpoint = "http://a:1".to_owned();
        let why = String::new();
        let maybe_created = Error::MaybeCreated {
            what: "an API key",
            endpoint: endpoint.clone(),
            why: why.clone(),
        };
        for (error, code) in [
            (Error::NoEndpoint, USAGE),
            (Error::ApiKey, USAGE),
            (Error::AdminToken, USAGE),
            (
                Error::Unavailable {
                    endpoint: endpoint.clone(),
                    status: 502,
                },
                UNAVAILABLE,
            ),
            (
                Error::Redirected {
                    endpoint: endpoint.clone(),
                    status: 301,
                    location: "https://a".to_owned(),
                },
                OTHER,
            ),
            (
                Error::NoMajority {
                    answered: vec![endpoint.clone()],
                    silent: vec![],
                    connect_error: None,
                },
                UNAVAILABLE,
            ),
            (
                Error::Unreachable {
                    endpoint,
                    why,
                    connect_error: None,
                },
                UNAVAILABLE,
            ),
            (maybe_created, UNAVAILABLE),
        ] {
            let failure = to_failure(error);
            assert_eq!(failure.code, code);
            assert!(failure.hint.is_some());
        }
    }
}
