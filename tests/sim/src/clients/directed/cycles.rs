//! Clients that take locks in different orders, and so wait for each other in cycles.

use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{Caller, sleep_ms};

/// The tenant of these clients.
pub(super) const TENANT: &str = "cycles";
/// The prefix of their scoped API key.
pub(super) const SCOPE: &str = "shared-1";

const READ_WRITE: &str = "shared-1-read-write";
const SEMAPHORE: &str = "shared-1-pool";
/// The other tenants use these keys too. One is outside [`SCOPE`].
pub(super) const KEYS: [&str; 5] = [
    "shared-1-left",
    "shared-1-middle",
    "shared-right",
    READ_WRITE,
    SEMAPHORE,
];

/// Runs rounds until the clients are told to finish. In a round, 2 to 4 clients each take one lock
/// of a ring of 2 or 3, and most then wait for the next one.
pub(super) async fn work(caller: Caller) {
    let rng = &caller.rng;
    for round in (0..u64::MAX).take_while(|_| !caller.clients.is_over()) {
        if round % 2 == 1 {
            let claims = match round / 2 % 3 {
                0 => false_cycle(),
                turn => pool_cycle(turn == 1),
            };
            scripted(&caller, round, claims).await;
            continue;
        }
        let mut keys = KEYS.to_vec();
        let size = rng.pick(&[2, 2, 3]);
        while keys.len() > size {
            let key = rng.pick(&keys);
            keys.retain(|other| *other != key);
        }
        let mut parties = JoinSet::new();
        for number in 0..size + rng.pick(&[0, 0, 1]) {
            let (first, mut second) = (keys[number % size], keys[(number + 1) % size]);
            if rng.chance(100) {
                second = rng.pick(&KEYS);
            }
            let owner = format!("party-{round}-{number}");
            parties.spawn(party(caller.clone(), owner, [first, second]));
        }
        parties.join_all().await;
        sleep_ms(rng.between(100, 900)).await;
    }
}

/// A cycle through the semaphore that is no deadlock: a third holder has enough permits.
fn false_cycle() -> [Vec<Value>; 3] {
    let lock = json!({"key": KEYS[0]});
    let permits = |permits| json!({"key": SEMAPHORE, "permits": permits, "limit": 3});
    [
        vec![permits(2)],
        vec![permits(1), lock.clone()],
        vec![lock, permits(1)],
    ]
}

/// A cycle through a pool. It is a deadlock only if the holders of both members wait.
fn pool_cycle(is_deadlock: bool) -> [Vec<Value>; 3] {
    let lock = |at: usize| json!({"key": KEYS[at]});
    let mut third = vec![lock(2)];
    third.extend(is_deadlock.then(|| lock(0)));
    [
        vec![lock(0), json!({"anyOf": KEYS[1..3]})],
        vec![lock(1), lock(0)],
        third,
    ]
}

/// Lets each of three sessions make its acquires in order.
async fn scripted(caller: &Caller, round: u64, claims: [Vec<Value>; 3]) {
    let mut parties = JoinSet::new();
    for (number, claims) in claims.into_iter().enumerate() {
        let caller = caller.clone();
        parties.spawn(async move {
            let owner = format!("party-{round}-{number}");
            let (_, opened) = caller
                .post("/v1/sessions", json!({"ttl": 1_500, "owner": owner}))
                .await;
            let Some(id) = opened.get("id") else { return };
            for (step, mut body) in claims.into_iter().enumerate() {
                body["session"] = id.clone();
                body["uuid"] = json!(format!("{owner}-{step}"));
                body["retryAttempts"] = json!(1);
                body["retryDelay"] = json!(1_300);
                caller.post("/lock/acquire", body).await;
                sleep_ms(100).await;
            }
        });
    }
    parties.join_all().await;
}

/// Takes one lock, and waits for another.
async fn party(caller: Caller, owner: String, keys: [&'static str; 2]) {
    let rng = &caller.rng;
    let mut session = None;
    // Leases that wait in a cycle are no deadlock.
    if rng.chance(900) {
        let request_body = json!({"ttl": rng.pick(&[1_000, 2_000, 2_000]), "owner": owner});
        let (_, opened) = caller.post("/v1/sessions", request_body).await;
        session = opened.get("id").cloned();
    }
    for (key, window_ms) in keys.into_iter().zip([100, rng.between(600, 1_400)]) {
        let mut body = json!({
            "uuid": format!("{owner}-{window_ms}"), "retryAttempts": 1, "retryDelay": window_ms,
            "fifo": rng.chance(200),
        });
        add_claim(&mut body, key, &caller);
        match &session {
            Some(id) => body["session"] = id.clone(),
            None => body["lease"] = json!(800),
        }
        caller.post("/lock/acquire", body).await;
        sleep_ms(rng.between(30, 80)).await;
    }
    if let Some(id) = session {
        let close = json!({ "session": id });
        caller.post("/v1/sessions/close", close).await;
    }
}

/// Adds the keys and the mode to an acquire.
fn add_claim(body: &mut Value, key: &str, caller: &Caller) {
    let rng = &caller.rng;
    let other = rng.pick(&KEYS[..3]);
    match key {
        SEMAPHORE => (body["permits"], body["limit"]) = (json!(rng.between(1, 3)), json!(3)),
        READ_WRITE if rng.chance(500) => body["mode"] = json!("shared"),
        _ if other != key && rng.chance(120) => {
            body["keys"] = json!([key, other]);
            return;
        }
        _ if other != key && rng.chance(250) => {
            body["anyOf"] = json!([key, other]);
            return;
        }
        _ => {}
    }
    body["key"] = json!(key);
}
