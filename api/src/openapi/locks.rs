//! `POST /lock/acquire`, `/lock/extend`, `/lock/release`.

use evermind_protocol::Code;
use utoipa::openapi::path::HttpMethod;

use super::operation::{Access, BODY, Endpoint, GRANT, KEY, WRITE};
use super::parameters::{CLIENT, IDEMPOTENCY_KEY, OPERATION, header};

pub(super) fn endpoints() -> Vec<Endpoint> {
    let endpoint = |path, id, summary, about, body, success, failures: &'static [Code]| Endpoint {
        path,
        method: HttpMethod::Post,
        id,
        tag: "locks",
        summary,
        about,
        access: Access::ApiKey,
        parameters: [IDEMPOTENCY_KEY, CLIENT, OPERATION].map(header).into(),
        body: Some(body),
        success,
        logged: true,
        failures: vec![failures, KEY, BODY, &[Code::IdempotencyMismatch], WRITE],
    };
    vec![
        endpoint(
            "/lock/acquire",
            "acquireLock",
            "Acquire a lock, or wait for it",
            "If the lock is held, the request waits in its queue for up to the waiting window: the sum over \
            `retryAttempts` of `retryDelay` and a random 0 to `retryJitter`, at most 10 minutes. Nothing is polled: a \
            release and the grant to the next waiter are one step. A request by the uuid that holds the lock returns the \
            same grant. A client that lost its connection can repeat the request with the same uuid within 3 s and keeps \
            its position.\n\nThe client may rely on the lock until the moment before it sent the request + `waited` + \
            `expiresIn`, less 1% for clock drift.",
            "AcquireRequest",
            (200, "The lock is granted", Some(GRANT)),
            &[
                Code::LockHeld,
                Code::Evicted,
                Code::GrantEnded,
                Code::KindMismatch,
                Code::LimitMismatch,
                Code::UuidInUse,
                Code::SessionNotFound,
                Code::WouldDeadlock,
                Code::QuotaExceeded,
                Code::Restoring,
            ],
        ),
        endpoint(
            "/lock/extend",
            "extendLock",
            "Extend a lease",
            "Adds to the current end of the lease, not to the time of the request. The rest of the lease may not exceed \
            24 h.",
            "ExtendRequest",
            (200, "The lease is extended", Some("ExtendResponse")),
            &[
                Code::NotOwner,
                Code::LockNotFound,
                Code::GrantEnded,
                Code::ForceReleased,
                Code::MaxHold,
                Code::SessionLock,
            ],
        ),
        endpoint(
            "/lock/release",
            "releaseLock",
            "Release a lock",
            "If the uuid is still waiting, this ends the wait, and the acquire returns 423.",
            "ReleaseRequest",
            (200, "The lock is released", Some("ReleaseResponse")),
            &[Code::NotOwner, Code::LockNotFound, Code::ForceReleased],
        ),
    ]
}
