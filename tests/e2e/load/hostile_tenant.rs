//! The most expensive lock requests that the limits allow must not delay another tenant, make the
//! cluster refuse a free lock, or cause an election. That includes the commands of Redis clients.
//!
//! The small size has few connections, and the full size has 1,000 at each node. It attacks the
//! packaged server, with one worker and with four: `.ci/run hostile-tenant`. At both sizes, the other
//! tenant's p99 must stay below 1 s.

mod flood;
mod honest;
mod redis;
mod scripts;

use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;

use self::flood::{Call, Statuses, flood};
use self::honest::{observe, percentile};
use crate::harness::client::Client;
use crate::harness::cluster::NODES;
use crate::harness::http::Request;
use crate::harness::{TestCluster, measured, until};
use crate::load::masses::sized;

const SOON: Duration = Duration::from_mins(1);

type Attack = fn(&[Client]) -> Statuses;

/// The attacks, each with a status that the hostile tenant must get if its load is as intended.
const PHASES: [(&str, Attack, u16); 20] = [
    ("multi-key-cycles", multi_key_cycles, 200),
    ("huge-session", huge_session, 200),
    ("waits-time-out", waits_time_out, 423),
    ("waiters-disconnect", waiters_disconnect, 200),
    ("expired-readers", expired_readers, 423),
    ("keep-alives", keep_alives, 200),
    ("batches", batches, 200),
    ("limit-changes", limit_changes, 200),
    ("redis-tries", redis::tries, 423),
    ("redis-many-keys", redis::many_keys, 200),
    ("redis-transactions", redis::transactions, 200),
    ("redis-unknown-scripts", scripts::unknown, 404),
    ("redis-compiles", scripts::compiles, 404),
    ("redis-endless-scripts", scripts::endless, 404),
    ("redis-slow-instructions", scripts::slow_instructions, 404),
    ("redis-new-interpreters", scripts::new_interpreters, 200),
    ("redis-scripts-of-many-keys", scripts::many_keys, 200),
    ("redis-pings", redis::pings_and_sentinels, 200),
    ("redis-unread-replies", redis::unread_replies, 200),
    ("redis-without-a-key", redis::without_a_key, 401),
];

fn connections() -> usize {
    sized(60, 3_000)
}

fn lasting() -> Duration {
    Duration::from_secs(sized(1, 6))
}

/// Returns the JSON array of `count` keys. They have almost the longest names that 64 keys may have.
fn keys(prefix: &str, count: usize) -> String {
    let keys: Vec<_> = (0..count).map(|key| key_name(prefix, key)).collect();
    json!(keys).to_string()
}

fn key_name(prefix: &str, key: usize) -> String {
    format!("{prefix:k>54}.{key}")
}

fn acquire(fields: &str) -> Call {
    ("POST", "/lock/acquire", format!("{{{fields}}}"))
}

fn open_session(client: &Client) -> String {
    let opened = client.post("/v1/sessions", &json!({ "ttl": 600_000 }));
    opened.text("id")
}

fn close_session(client: &Client, id: &str) {
    let closed = client.post("/v1/sessions/close", &json!({ "session": id }));
    assert_eq!(closed.status, 204, "{closed}");
}

fn multi_key_cycles(clients: &[Client]) -> Statuses {
    let template = keys("#", 64);
    flood(clients, connections(), lasting(), move |number, step| {
        let keys = template.replace('#', &number.to_string());
        let lock = format!(r#""keys":{keys},"uuid":"u""#);
        Some(match step % 2 {
            0 => acquire(&format!(r#"{lock},"lease":5000,"retryAttempts":0"#)),
            _ => ("POST", "/lock/release", format!("{{{lock}}}")),
        })
    })
}

fn huge_session(clients: &[Client]) -> Statuses {
    let (id, template) = (open_session(&clients[0]), keys("s#", 64));
    let session = id.clone();
    let statuses = flood(clients, 60, SOON, move |number, step| {
        let keys = template.replace('#', &format!("{number}-{step}"));
        (step < sized(1, 66)).then(|| acquire(&format!(r#""keys":{keys},"session":"{session}""#)))
    });
    close_session(&clients[0], &id);
    until("the session's locks are removed", SOON, || {
        let metrics = String::from_utf8(clients[0].send(&Request::get("/metrics")).body).unwrap();
        let mut lines = metrics.lines();
        let leases = lines.find_map(|line| line.strip_prefix("evermind_leases "));
        (leases.unwrap().parse::<u64>().unwrap() < 64).then_some(())
    });
    statuses
}

/// Takes 32 locks, and lets all other connections wait for them until `window` expires.
fn wait_together(clients: &[Client], prefix: &str, window: Duration, within: Duration) -> Statuses {
    let (keys, end) = (keys(prefix, 32), Instant::now() + window);
    flood(clients, connections(), within, move |_, step| {
        let left_ms = end.saturating_duration_since(Instant::now()).as_millis() + 1;
        let wait = format!(r#""retryAttempts":1,"retryDelay":{left_ms},"retryJitter":0"#);
        (step == 0).then(|| acquire(&format!(r#""keys":{keys},"lease":600000,{wait}"#)))
    })
}

fn waits_time_out(clients: &[Client]) -> Statuses {
    wait_together(clients, "timeout", lasting(), SOON)
}

fn waiters_disconnect(clients: &[Client]) -> Statuses {
    let statuses = wait_together(clients, "gone", SOON / 2, lasting());
    until("the waits are removed", SOON, || {
        (clients[0].waiting(&key_name("gone", 0)) == Some(0)).then_some(())
    });
    statuses
}

/// Half of the readers of each lock end at once, and requests for all locks have to remove them.
fn expired_readers(clients: &[Client]) -> Statuses {
    let (key_count, readers) = sized((4, 64), (16, 1_024));
    let sessions = [(); 2].map(|()| open_session(&clients[0]));
    for session in sessions.clone() {
        let statuses = flood(clients, readers, SOON, move |_, step| {
            let key = key_name("read", step);
            let fields = format!(r#""key":"{key}","mode":"shared","session":"{session}""#);
            (step < key_count).then(|| acquire(&fields))
        });
        assert_eq!(statuses, [(200, key_count * readers)].into());
    }
    close_session(&clients[0], &sessions[1]);
    let fields = format!(r#""keys":{},"retryAttempts":0"#, keys("read", key_count));
    flood(clients, connections(), lasting(), move |_, _| {
        Some(acquire(&fields))
    })
}

fn keep_alives(clients: &[Client]) -> Statuses {
    let body = json!({ "session": open_session(&clients[0]) }).to_string();
    flood(clients, connections(), lasting(), move |_, _| {
        Some(("POST", "/v1/sessions/keepalive", body.clone()))
    })
}

/// Sends full batches of acquires that are queued and never repeated, of keep-alives, and of
/// invalid operations. At full size they exceed the tenant's share of each node.
fn batches(clients: &[Client]) -> Statuses {
    let held = json!({ "key": "batched", "lease": 600_000 });
    assert_eq!(clients[0].acquire(&held).status, 200);
    let operations = [
        json!({ "op": "acquire", "body": { "key": "batched", "retryDelay": 60_000 } }),
        json!({ "op": "keepAlive", "body": { "session": open_session(&clients[0]) } }),
        json!(0),
    ];
    let bodies = operations.map(|operation| json!(vec![operation; 256]).to_string());
    flood(clients, sized(6, 900), SOON, move |number, step| {
        let body = bodies[(number + step) % bodies.len()].clone();
        (step < sized(3, 6)).then_some(("POST", "/v1/batch", body))
    })
}

/// Changes the limit of a semaphore with many waiters, as often as the rate limit allows.
fn limit_changes(clients: &[Client]) -> Statuses {
    let all = json!({ "key": "pool", "limit": 4, "permits": 3, "lease": 600_000 });
    assert_eq!(clients[0].acquire(&all).status, 200);
    let wait = r#""key":"pool","limit":4,"permits":2,"retryAttempts":1,"retryDelay":60000"#;
    flood(clients, connections(), lasting(), move |number, step| {
        let limit = format!(r#"{{"limit":{}}}"#, 3 + step % 2);
        Some(match number {
            0..6 => ("PATCH", "/v1/locks?key=pool", limit),
            _ => acquire(wait),
        })
    })
}

#[test]
fn slow_another_tenant_is_served_and_the_leader_stays() {
    let (_, files_max) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, files_max, files_max).unwrap();
    let cluster = &TestCluster::start_with_redis(&[]);
    let licence = cluster.licence("hostile", &json!({}));
    let terms = json!({ "licenceKey": licence.key, "permissions": ["acquire", "read", "force"] });
    let created = cluster.client(1).send(&Request::json("/api-key", &terms));
    let clients = NODES.map(|node| cluster.client_with(node, &created.text("apiKey")));
    // All phases are reported before the test fails.
    let mut failed = Vec::new();
    let mut worst_latency = (Duration::ZERO, "");
    let mut worst_hand_off = (Duration::ZERO, "");
    for (name, attack, expected) in PHASES {
        let (seen, statuses) = observe(cluster, name, || attack(&clients));
        let [p99, longest] = [99, 100].map(|percent| percentile(&seen.latencies, percent));
        let [late_p99, latest] = [99, 100].map(|percent| percentile(&seen.hand_offs, percent));
        println!(
            "{name}: p99 {p99:.1?}, longest {longest:.1?} of {}; hand-offs late by p99 \
             {late_p99:.1?}, at most {latest:.1?} of {}; {} refusals {:?}; {} elections; the \
             hostile tenant got {statuses:?}",
            seen.latencies.len(),
            seen.hand_offs.len(),
            seen.refusals.len(),
            &seen.refusals[..seen.refusals.len().min(3)],
            seen.elections,
        );
        worst_latency = worst_latency.max((p99, name));
        worst_hand_off = worst_hand_off.max((late_p99, name));
        let checks = [
            ("refusals", seen.refusals.is_empty()),
            ("elections", seen.elections == 0),
            ("load", statuses.contains_key(&expected)),
            ("invalid load", !statuses.contains_key(&400)),
        ];
        let missed = checks.into_iter().filter(|(_, is_met)| !is_met);
        failed.extend(missed.map(|(check, _)| format!("{name}: {check}")));
    }
    assert!(failed.is_empty(), "{failed:?}");
    for (what, (p99, name)) in [("requests", worst_latency), ("hand-offs", worst_hand_off)] {
        let what = format!("p99 of another tenant's {what} in the worst attack, {name}");
        measured(&what, p99);
    }
}
