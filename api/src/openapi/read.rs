//! `GET /v1/locks`, `/v1/locks/{key}`, `/v1/cluster`, `/livez`, `/readyz`.

use evermind_advice::advice::Goal;
use evermind_protocol::Code;
use utoipa::openapi::RefOr;
use utoipa::openapi::path::{HttpMethod, Parameter};
use utoipa::openapi::schema::Object;

use super::operation::{Access, Endpoint, KEY};
use super::parameters::{consistency, cursor, key, limit, path, query, required_query, text};
use crate::contract::lock_statistics::Sort;

fn sort() -> Object {
    let mut schema = text("What comes first: the lock with the most acquires, waits and so on.");
    schema.enum_values = Some(Sort::ALL.map(|(name, _)| name.into()).into());
    schema.default = Some(Sort::ALL[0].0.into());
    schema
}

fn goal() -> Object {
    let mut schema = text("Return only the advice that serves this goal.");
    schema.enum_values = Some(Goal::ALL.map(|goal| goal.name().into()).into());
    schema
}

/// A request that needs an API key.
fn read(
    path: &'static str,
    id: &'static str,
    summary: &'static str,
    about: &'static str,
    parameters: Vec<RefOr<Parameter>>,
    success: (u16, &'static str, Option<&'static str>),
    failures: Vec<&'static [Code]>,
) -> Endpoint {
    Endpoint {
        path,
        method: HttpMethod::Get,
        id,
        tag: "reads",
        summary,
        about,
        access: Access::ApiKey,
        parameters,
        body: None,
        success,
        logged: false,
        failures,
    }
}

/// What helps clients to choose their settings.
fn advice() -> Vec<Endpoint> {
    vec![
        read(
            "/v1/optimize",
            "getRetryCosts",
            "Read which settings would cost less",
            "`settings`: the waits that this node has answered, with retries that would have waited as long for fewer \
             attempts; `evermind optimize` adds up all nodes. `locks`: the locks of the whole cluster whose lease, window \
             or key should change.",
            vec![
                query("prefix", text("Count only keys that start with this.")),
                query("goal", goal()),
            ],
            (200, "The costs and the advice", Some("RetryCosts")),
            vec![KEY, &[Code::InvalidRequest]],
        ),
        read(
            "/v1/stats/keys",
            "getLockStatistics",
            "Read how clients use the busiest locks",
            "In the whole cluster, as far back as this node counts: half an hour at most. With advice on their settings. \
             Only the 1,024 locks that are used most in the cluster are known.",
            vec![
                query("prefix", text("Return only keys that start with this.")),
                query("sort", sort()),
                limit(),
            ],
            (200, "The locks", Some("LockStatistics")),
            vec![KEY, &[Code::InvalidRequest]],
        ),
        read(
            "/v1/stats/arrivals",
            "getArrivals",
            "Read the newest acquires of a lock",
            "For a replay with other settings. Kept for the 64 locks that clients wait for most.",
            vec![required_query("key", key())],
            (200, "The acquires", Some("Arrivals")),
            vec![KEY, &[Code::InvalidRequest]],
        ),
    ]
}

pub(super) fn endpoints() -> Vec<Endpoint> {
    let health = |path, id, summary, about, success, failures| Endpoint {
        tag: "health",
        access: Access::Nothing,
        ..read(path, id, summary, about, vec![], success, failures)
    };
    let mut all = vec![
        read(
            "/v1/locks",
            "listLocks",
            "List the held locks, or read one",
            "Without `key`: a page of the locks, ordered by key. With `key`: the same response as \
             `/v1/locks/{key}`. This form works for every key, also for `.` and `..`, and for slashes behind a proxy \
             that decodes `%2F`; `prefix`, `cursor` and `limit` are not allowed with it. Never shows the holder's uuid, \
             which is the right to release the lock.",
            vec![
                query("key", key()),
                query("prefix", text("Return only keys that start with this.")),
                cursor(),
                limit(),
                consistency(),
            ],
            (
                200,
                "A page of locks; with `key` one lock",
                Some("LocksPageOrLock"),
            ),
            vec![KEY, &[Code::InvalidRequest, Code::LockNotFound]],
        ),
        read(
            "/v1/locks/{key}",
            "getLock",
            "Read one lock",
            "Never shows the holder's uuid, which is the right to release the lock.",
            vec![path("key", key()), consistency()],
            (200, "The lock is held", Some("LockView")),
            vec![KEY, &[Code::InvalidRequest, Code::LockNotFound]],
        ),
        read(
            "/v1/cluster",
            "getCluster",
            "Read the state of the cluster",
            "As this node sees it.",
            vec![],
            (200, "The state of the cluster", Some("ClusterStatus")),
            vec![KEY],
        ),
    ];
    all.extend(advice());
    all.extend([
        health(
            "/livez",
            "livez",
            "Check that the process is alive",
            "Says nothing about the cluster: restarting a node does not bring back a majority.",
            (200, "The process is alive", Some("Liveness")),
            vec![],
        ),
        health(
            "/readyz",
            "readyz",
            "Check that this node can serve requests",
            "A node is ready when it knows a leader, has applied everything that was committed when it started, and its disk is not stalled.",
            (200, "The node is ready", Some("Readiness")),
            vec![&[Code::NotReady]],
        ),
    ]);
    all
}
