//! Clients that hold and watch locks while a fault repeats.
//!
//! Each holder must keep its lock with the same fencing token, all other clients must be refused,
//! and watchers must resume at their cursor. The checker compares the events with the log.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::watched::{WatchFilter, Watched};
use evermind_harness::cluster::NODES;
use evermind_harness::http::{Answer, Connection, Request};
use serde_json::{Value, json};

use crate::context::Context;
use crate::load::{StopAtEnd, TENANT};

/// Longer than any row, so that a lost lock can only be caused by the fault.
const HELD_MS: u64 = 900_000;
/// The timeout of one request. The long polls of this module return earlier.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
/// Maximum time for which a client retries a request.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_MS: u64 = 1_000;
const PAUSE: Duration = Duration::from_millis(30);
/// First number of the clients that watch.
const WATCHERS: u64 = 3_000;
/// The locks of this module, and those for which the load competes.
const WATCHED: [&str; 2] = ["lasting-", "shared-"];
/// A lock that is taken and released all the time, so that there are events during the faults.
const BUSY: &str = "lasting-busy";

/// The effect of the fault on the events that nodes keep in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Events {
    /// Some node always has the events after a client's cursor.
    Kept,
    /// All nodes restart at once. Each has only the events since its checkpoint, and may refuse a
    /// cursor.
    MayBeGone,
}

/// The acquire requests of the clients that hold the locks.
fn holders(session: &str) -> Vec<Value> {
    vec![
        json!({ "key": "lasting-shared", "uuid": "reader-1", "mode": "shared" }),
        json!({ "key": "lasting-shared", "uuid": "reader-2", "mode": "shared" }),
        json!({ "key": "lasting-permits", "uuid": "three", "limit": 5, "permits": 3 }),
        json!({ "key": "lasting-permits", "uuid": "two", "limit": 5, "permits": 2 }),
        json!({ "keys": ["lasting-left", "lasting-right"], "uuid": "both" }),
        json!({ "key": "lasting-session", "uuid": "member", "session": session }),
    ]
}

/// Requests that must be refused as long as the holders are there.
fn contenders() -> [Value; 5] {
    [
        json!({ "key": "lasting-shared" }),
        json!({ "key": "lasting-permits", "limit": 5 }),
        json!({ "key": "lasting-right" }),
        json!({ "keys": ["lasting-free", "lasting-left"] }),
        json!({ "key": "lasting-session" }),
    ]
}

/// A client that fails over to the next node when its node does not serve it.
struct Client<'a> {
    context: &'a Context<'a>,
    node: u64,
}

impl<'a> Client<'a> {
    fn new(context: &'a Context<'a>) -> Self {
        let node = context.random_node();
        Self { context, node }
    }

    /// Sends a request once. Returns the answer unless it calls for a retry.
    fn ask(&mut self, request: Request) -> Option<Answer> {
        let cluster = self.context.cluster;
        let request = request.bearer(&cluster.api_key);
        let connection = Connection::open(cluster.node(self.node).http);
        let answer = connection.and_then(|mut open| open.call(&request, RESPONSE_TIMEOUT));
        let served = answer
            .ok()
            .filter(|answer| !matches!(answer.status, 429 | 500..));
        if served.is_none() {
            self.node = self.node % NODES.len() as u64 + 1;
            thread::sleep(PAUSE);
        }
        served
    }

    fn insist(&mut self, request: &Request) -> Answer {
        let ends = Instant::now() + SERVICE_TIMEOUT;
        loop {
            if let Some(answer) = self.ask(request.clone()) {
                return answer;
            }
            assert!(Instant::now() < ends, "no answer to {request:?}");
        }
    }

    fn acquire(&mut self, request_body: &Value) -> Answer {
        let mut request_body = request_body.clone();
        request_body["retryAttempts"] = json!(0);
        if request_body.get("session").is_none() {
            request_body["lease"] = json!(HELD_MS);
        }
        self.insist(&Request::json("/lock/acquire", &request_body))
    }
}

/// Injects faults while clients hold locks of every kind.
pub(crate) fn through(context: &Context<'_>, events: Events, faults: impl FnOnce()) {
    let mut client = Client::new(context);
    let names = [
        "shared", "permits", "left", "right", "session", "busy", "free",
    ];
    let names = names.map(|name| format!("lasting-{name}"));
    (context.load.recorder).with(|history| history.unrecorded.extend(names));
    let opened = client.insist(&Request::json("/v1/sessions", &json!({ "ttl": HELD_MS })));
    let session = opened.text("id");
    let holders = holders(&session);
    let tokens: Vec<u64> = (holders.iter())
        .map(|holder| client.acquire(holder).token())
        .collect();
    let (is_over, refused) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        let stop = StopAtEnd(&is_over);
        for (number, prefix) in (WATCHERS..).zip(WATCHED) {
            let is_over = &is_over;
            scope.spawn(move || {
                let lost = watch(context, number, prefix, is_over);
                context.require(lost == 0 || events == Events::MayBeGone, || {
                    format!("no node had the events after a cursor of {prefix}, {lost} times")
                });
            });
        }
        let contender = scope.spawn(|| contend(context, &is_over, &refused));
        faults();
        for (holder, token) in holders.iter().zip(&tokens) {
            use_still(&mut client, holder, *token);
        }
        drop(stop);
        contender.join().expect("the contender does not panic");
        for holder in &holders {
            let released = client.insist(&Request::json("/lock/release", &named(holder)));
            context.require(released.status == 200, || {
                format!("a release of {holder} was answered with {released:?}")
            });
        }
    });
    let closed = client.insist(&Request::json(
        "/v1/sessions/close",
        &json!({ "session": session }),
    ));
    context.require(matches!(closed.status, 204 | 404), || {
        format!("closing the session was answered with {closed:?}")
    });
    context.record_effect("contenders refused", refused.load(Ordering::Relaxed));
}

/// The fields that extend and release have in common with the acquire.
fn named(holder: &Value) -> Value {
    let mut named = json!({ "uuid": holder["uuid"] });
    for field in ["key", "keys"] {
        if let Some(value) = holder.get(field) {
            named[field] = value.clone();
        }
    }
    named
}

/// Checks that the holder still has the same grant, and can extend it.
fn use_still(client: &mut Client<'_>, holder: &Value, token: u64) {
    let context = client.context;
    let again = client.acquire(holder);
    context.require(again.status == 200 && again.token() == token, || {
        format!("{holder} had token {token}, and then {again:?}")
    });
    let prolongs = if let Some(session) = holder["session"].as_str() {
        Request::json("/v1/sessions/keepalive", &json!({ "session": session }))
    } else {
        let mut extend = named(holder);
        extend["extendBy"] = json!(1_000);
        Request::json("/lock/extend", &extend)
    };
    let prolonged = client.insist(&prolongs);
    context.require(prolonged.status == 200, || {
        format!("{holder} could not be extended: {prolonged:?}")
    });
}

/// Repeatedly requests each held lock, and uses a lock that is free.
fn contend(context: &Context<'_>, is_over: &AtomicBool, refused: &AtomicU64) {
    let mut client = Client::new(context);
    let mut rounds = 0;
    while !is_over.load(Ordering::Relaxed) {
        rounds += 1;
        for mut request_body in contenders() {
            request_body["uuid"] = json!(format!("contender-{rounds}"));
            request_body["retryAttempts"] = json!(0);
            let Some(answer) = client.ask(Request::json("/lock/acquire", &request_body)) else {
                continue;
            };
            context.require(answer.status == 423, || {
                format!("{request_body} is held by others, but the request got {answer:?}")
            });
            refused.fetch_add(u64::from(answer.status == 423), Ordering::Relaxed);
        }
        let busy = json!({ "key": BUSY, "uuid": format!("busy-{rounds}"), "lease": 1_000 });
        let _ = client.ask(Request::json("/lock/acquire", &busy));
        let _ = client.ask(Request::json("/lock/release", &named(&busy)));
        thread::sleep(PAUSE);
    }
}

/// Watches some locks across nodes. Returns the number of times that no node had its cursor.
fn watch(context: &Context<'_>, number: u64, prefix: &str, is_over: &AtomicBool) -> u64 {
    let filter = WatchFilter {
        tenant: Some(TENANT.to_owned()),
        prefix: prefix.to_owned(),
        ..WatchFilter::default()
    };
    let mut client = Client::new(context);
    let (mut cursor, mut gone, mut lost): (Option<String>, _, _) = (None, 0, 0);
    loop {
        // Send one last request after the faults have ended.
        let is_last = is_over.load(Ordering::Relaxed);
        let mut watched = Watched {
            client: number,
            node: client.node,
            filter: filter.clone(),
            after: cursor.clone(),
            asked: context.load.timeline.now(),
            ..Watched::default()
        };
        let wait_ms = if cursor.is_some() && !is_last {
            POLL_MS
        } else {
            0
        };
        let after = cursor.as_ref().map(|cursor| format!("&after={cursor}"));
        let path = format!(
            "{}&wait={wait_ms}{}",
            filter.path(),
            after.unwrap_or_default()
        );
        let request = Request::get(path);
        let answer = if is_last {
            Some(client.insist(&request))
        } else {
            client.ask(request)
        };
        let Some(answer) = answer else { continue };
        watched.status = Some(answer.status);
        if answer.status == 200 {
            watched.add_polled(&answer.json());
            cursor = watched.cursor().map(str::to_owned);
            gone = 0;
        } else {
            context.require(answer.code() == "cursor_gone", || {
                format!("a request for events was answered with {answer:?}")
            });
            client.node = client.node % NODES.len() as u64 + 1;
            gone += 1;
            if gone == NODES.len() {
                (cursor, gone) = (None, 0);
                lost += 1;
            }
        }
        (context.load.recorder).with(|history| history.watched.push(watched));
        if is_last && gone == 0 {
            return lost;
        }
    }
}
