//! Who waits for a lock, and how someone else ends its grants and waits.

use evermind_protocol::Code;
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{HttpMethod, Parameter};

use super::operation::{ADMIN, Access, BODY, Endpoint, KEY, WRITE};
use super::parameters::{
    consistency, count, cursor, identity, key, limit, path, query, reason, required_query, text,
};

pub(super) fn endpoints() -> Vec<Endpoint> {
    let mut all = of(
        Access::ApiKey,
        [
            "/v1/locks/{key}",
            "/v1/locks/{key}/waiters",
            "/v1/locks/{key}/waiters/{ticket}",
        ],
        ["forceReleaseLock", "listWaiters", "evictWaiter", "setLimit"],
    );
    let admin = [
        "/admin/locks/{identity}/{key}",
        "/admin/locks/{identity}/{key}/waiters",
        "/admin/locks/{identity}/{key}/waiters/{ticket}",
    ];
    all.push(Endpoint {
        path: admin[0],
        method: HttpMethod::Get,
        id: "getLockAsOperator",
        tag: "admin",
        summary: "Read a lock of any identity",
        about: "The same as `/v1/locks/{key}`, with the admin token.",
        access: Access::AdminToken,
        parameters: lock_of(Access::AdminToken),
        body: None,
        success: (200, "The lock is held", Some("LockView")),
        logged: false,
        failures: vec![ADMIN, &[Code::InvalidRequest, Code::LockNotFound]],
    });
    all.push(Endpoint {
        path: "/admin/locks/{identity}",
        method: HttpMethod::Get,
        id: "listLocksAsOperator",
        tag: "admin",
        summary: "List the held locks of any identity",
        about: "The same as `/v1/locks`, with the admin token.",
        access: Access::AdminToken,
        parameters: vec![
            identity("The identity whose locks they are."),
            query("prefix", text("Return only keys that start with this.")),
            cursor(),
            limit(),
            consistency(),
        ],
        body: None,
        success: (200, "A page of locks", Some("LocksPage")),
        logged: false,
        failures: vec![ADMIN, &[Code::InvalidRequest, Code::RateLimited]],
    });
    let ids = [
        "forceReleaseLockAsOperator",
        "listWaitersAsOperator",
        "evictWaiterAsOperator",
        "setLimitAsOperator",
    ];
    all.extend(of(Access::AdminToken, admin, ids));
    all
}

fn lock_of(access: Access) -> Vec<RefOr<Parameter>> {
    let identity =
        (access == Access::AdminToken).then(|| identity("The identity whose lock it is."));
    identity.into_iter().chain([path("key", key())]).collect()
}

fn of(access: Access, paths: [&'static str; 3], ids: [&'static str; 4]) -> Vec<Endpoint> {
    let credentials = if access == Access::ApiKey { KEY } else { ADMIN };
    let endpoint = |at: usize, method, summary, about, parameters, success, failures| Endpoint {
        path: paths[at],
        method,
        id: ids[at],
        tag: if access == Access::ApiKey {
            "oversight"
        } else {
            "admin"
        },
        summary,
        about,
        access,
        parameters: [lock_of(access), parameters].concat(),
        body: None,
        success,
        logged: at != 1,
        failures: vec![credentials, failures],
    };
    let mut token = count("The fencing token of the grant to end.");
    token.minimum = Some(1_u64.into());
    let mut release = endpoint(
        0,
        HttpMethod::Delete,
        "Release a lock of someone else",
        "Ends the grant with this fencing token, and no later one. The next waiter gets the lock at once. The former \
         holder does not notice before it extends or releases the lock: it then gets 409 `force_released` with the \
         reason. So a resource that the lock protects should check fencing tokens. Needs an API key with the permission \
         `force`, or the admin token. Repeating the request is safe.",
        vec![
            required_query("fencingToken", token),
            reason(
                "Why, for the former holder: up to 256 bytes. It can be the field `reason` of a JSON body instead.",
            ),
        ],
        (200, "The lock is released", Some("ForceReleaseResponse")),
        &[
            Code::InvalidRequest,
            Code::LockNotFound,
            Code::TokenMismatch,
            Code::ClusterConflict,
            Code::NotReady,
        ],
    );
    release.failures.push(WRITE);
    let waiters = endpoint(
        1,
        HttpMethod::Get,
        "List the clients that wait for a lock",
        "In the order of the queue. Never shows a uuid.",
        vec![cursor(), limit(), consistency()],
        (200, "A page of waiters", Some("WaitersPage")),
        &[Code::InvalidRequest, Code::RateLimited],
    );
    let ticket = count("The ticket of the waiter.");
    let mut evict = endpoint(
        2,
        HttpMethod::Delete,
        "End the wait of someone else",
        "Its client gets 423 `evicted`. Needs an API key with the permission `force`, or the admin token.",
        vec![path("ticket", ticket)],
        (204, "The wait has ended", None),
        &[
            Code::InvalidRequest,
            Code::WaiterNotFound,
            Code::ClusterConflict,
            Code::NotReady,
        ],
    );
    evict.failures.push(WRITE);
    let mut limit = Endpoint {
        id: ids[3],
        body: Some("LimitRequest"),
        ..endpoint(
            0,
            HttpMethod::Patch,
            "Change the limit of a semaphore",
            "A higher limit grants waiting requests at once. With a lower one, holders keep their permits, none is granted \
             until enough are released, and requests that wait for more permits than the limit end with 409 \
             `limit_mismatch`. The new limit overrides the one that requests send, until 24 h after the last use. Needs an \
             API key with the permission `force`, or the admin token. Repeating the request is safe.",
            Vec::new(),
            (200, "The semaphore has the limit", Some("LimitResponse")),
            &[Code::KindMismatch, Code::ClusterConflict, Code::NotReady],
        )
    };
    limit.failures.extend([BODY, WRITE]);
    vec![release, waiters, evict, limit]
}
