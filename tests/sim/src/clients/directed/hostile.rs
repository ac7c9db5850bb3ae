//! A hostile tenant, which searches within the limits for the requests that cause the most work.
//!
//! It tries each kind of attack once, and then climbs: it changes the most expensive attack so far,
//! and keeps the change if its cost is higher. The cost is what a real tenant can observe: the
//! events that the attack causes, and the time until its backlog is gone.

use evermind_lock::limits::KEYS_PER_REQUEST_MAX;
use http::Method;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{BOOTSTRAPPED_MS, Caller, Response, sleep_ms};
use crate::clients::Clients;
use crate::rng::Rng;
use crate::trace;

/// The id of the hostile tenant.
pub const HOSTILE: &str = "hostile";

const ROUNDS: usize = 9;
/// The most requests of one attack: more waits than one `Expire` entry can answer, and more readers
/// than one command removes.
const REQUESTS_MAX: u64 = 100;
/// The most locks of one attack: more than one `Expire` entry can remove.
const LOCKS_MAX: u64 = 1_280;
/// With a smaller work budget, the most locks of one attack for each unit of that budget.
const LOCKS_PER_UNIT: u64 = 128;
/// Time from an attack's first request until all its leases or waits end, in ms.
const FUSE_MS: u64 = 1_000;
/// The backlog is gone if there was no event for this long, in ms.
const SILENCE_MS: u64 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    LeasesExpire,
    SessionCloses,
    WaitsTimeOut,
    /// The readers of one lock expire, and a writer asks for it at once.
    ReadersExpire,
    /// A writer releases a lock for which the readers wait.
    ReadersAreGranted,
}

const KINDS: [Kind; 5] = [
    Kind::ReadersExpire,
    Kind::SessionCloses,
    Kind::WaitsTimeOut,
    Kind::LeasesExpire,
    Kind::ReadersAreGranted,
];

#[derive(Debug, Clone, Copy)]
struct Attack {
    kind: Kind,
    /// The keys of each request. Readers have one.
    keys: u64,
}

impl Attack {
    fn changed(self, rng: &Rng) -> Self {
        let (kind, keys) = match rng.between(0, 3) {
            0 => (rng.pick(&KINDS), self.keys),
            1 => (self.kind, self.keys * 2),
            _ => (self.kind, self.keys / rng.between(2, 8)),
        };
        let keys = keys.clamp(1, KEYS_PER_REQUEST_MAX as u64);
        Self { kind, keys }
    }
}

/// Attacks until the clients are told to finish. `budget` is the work budget of an `Expire` entry.
pub async fn work(clients: Clients, budget: u32) {
    sleep_ms(BOOTSTRAPPED_MS).await;
    let Some((caller, _)) = Caller::enrol(&clients, HOSTILE).await else {
        return;
    };
    let locks = LOCKS_MAX.min(LOCKS_PER_UNIT * u64::from(budget));
    let keys = KEYS_PER_REQUEST_MAX as u64;
    let mut best: Option<(u64, Attack)> = None;
    for round in (0..ROUNDS).take_while(|_| !clients.is_over()) {
        let attack = match (KINDS.get(round), best) {
            (Some(&kind), _) => Attack { kind, keys },
            (None, Some((_, best))) => best.changed(&caller.rng),
            (None, None) => return,
        };
        let cost = run(&caller, attack, round, locks).await;
        trace!(clients.trace, "hostile: {attack:?} costs {cost:?}");
        if cost > best.map(|(cost, _)| cost) {
            best = cost.map(|cost| (cost, attack));
        }
    }
}

/// Runs an attack on at most `locks` locks, and returns its cost; `None` if a fault prevented it.
async fn run(caller: &Caller, attack: Attack, round: usize, locks: u64) -> Option<u64> {
    let Attack { kind, keys } = attack;
    let is_shared = matches!(kind, Kind::ReadersExpire | Kind::ReadersAreGranted);
    let keys = if is_shared { 1 } else { keys };
    let request = |uuid: &str, group: u64| {
        let mut names: Vec<_> = (0..keys).map(|n| format!("{round}-{group}-{n}")).collect();
        let mut body = json!({"uuid": format!("{round}-{uuid}"), "retryAttempts": 0});
        match names.len() {
            1 => body["key"] = json!(names.pop()),
            _ => body["keys"] = json!(names),
        }
        body
    };
    let mut session = Value::Null;
    match kind {
        Kind::SessionCloses => {
            let (_, mut opened) = caller.post("/v1/sessions", json!({"ttl": 3_000})).await;
            session = opened.get_mut("id")?.take();
        }
        Kind::WaitsTimeOut | Kind::ReadersAreGranted => {
            let mut blocker = request("blocker", 0);
            blocker["lease"] = json!(FUSE_MS + 300);
            caller.post("/lock/acquire", blocker).await;
        }
        Kind::LeasesExpire | Kind::ReadersExpire => {}
    }
    let due_ms = caller.now_ms() + FUSE_MS;
    let mut bodies = Vec::new();
    for number in 0..REQUESTS_MAX.min(locks / keys) {
        let has_own_keys = matches!(kind, Kind::LeasesExpire | Kind::SessionCloses);
        let mut body = request(&number.to_string(), if has_own_keys { number } else { 0 });
        match kind {
            Kind::SessionCloses => body["session"] = session.clone(),
            Kind::LeasesExpire | Kind::ReadersExpire => body["lease"] = json!(FUSE_MS),
            Kind::WaitsTimeOut | Kind::ReadersAreGranted => {
                let window_ms = if is_shared { 2 * FUSE_MS } else { FUSE_MS };
                body["lease"] = json!(50);
                (body["retryAttempts"], body["retryDelay"]) = (json!(1), json!(window_ms));
            }
        }
        if is_shared {
            body["mode"] = json!("shared");
        }
        bodies.push(body);
    }
    let pending = start(caller, bodies);
    sleep_ms(FUSE_MS - 100).await;
    let cursor = events(caller, "wait=0").await.map(|(_, cursor)| cursor);
    sleep_ms(due_ms.saturating_sub(caller.now_ms())).await;
    match kind {
        Kind::SessionCloses => {
            let close = json!({"session": session});
            caller.post("/v1/sessions/close", close).await;
        }
        Kind::ReadersAreGranted => {
            let key = format!("{round}-0-0");
            let release = json!({"key": key, "uuid": format!("{round}-blocker")});
            caller.post("/lock/release", release).await;
        }
        Kind::ReadersExpire => {
            sleep_ms(40).await;
            let mut writer = request("writer", 0);
            writer["lease"] = json!(50);
            caller.post("/lock/acquire", writer).await;
        }
        Kind::LeasesExpire | Kind::WaitsTimeOut => {}
    }
    let cost = drain(caller, cursor, due_ms).await;
    for response in pending {
        response.await.ok()?;
    }
    cost
}

/// Sends the acquires of an attack: in one batch, or as single requests.
fn start(caller: &Caller, bodies: Vec<Value>) -> Vec<JoinHandle<Response>> {
    if caller.rng.chance(500) {
        caller.clients.batches.count("of the hostile tenant");
        return vec![caller.spawn_batch(bodies)];
    }
    let singles = bodies.into_iter().map(|body| caller.spawn_acquire(body));
    singles.collect()
}

/// Follows the events after `cursor` until they stop. Returns their number plus the ms since
/// `due_ms`; `None` if a request fails.
async fn drain(caller: &Caller, cursor: Option<String>, due_ms: u64) -> Option<u64> {
    let (mut cursor, mut count) = (cursor?, 0);
    loop {
        sleep_ms(SILENCE_MS).await;
        let (more, next) = events(caller, &format!("wait=0&after={cursor}")).await?;
        if more == 0 {
            return Some(count + caller.now_ms() - due_ms);
        }
        (cursor, count) = (next, count + more);
    }
}

/// Polls the tenant's events. Returns their number and the next cursor; `None` on failure.
async fn events(caller: &Caller, query: &str) -> Option<(u64, String)> {
    let path = format!("/v1/events?{query}");
    let (_, page) = caller.call(Method::GET, &path, Value::Null).await;
    let count = page["events"].as_array()?.len() as u64;
    Some((count, page["cursor"].as_str()?.to_owned()))
}
