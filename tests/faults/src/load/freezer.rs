//! An operator who briefly freezes the locks of the clients with options, and admits their waiters.

use std::thread;
use std::time::Duration;

use evermind_checker::history::freezes::{FreezeCall, FreezeOp};
use evermind_harness::http::{Connection, Request};
use evermind_lock::freeze::FreezeTarget;
use evermind_lock::names::Key;
use fastrand::Rng;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::load::operation::ANSWER_TIMEOUT;
use crate::load::{Load, TENANT};

/// The prefix of the locks of the first group of clients with options.
const PREFIX: &str = "shared-0-";
const NAMES: [&str; 5] = ["a", "b", "c", "read-write", "semaphore"];
/// Longer than an election, and yet so short that a lost removal does not idle the clients for long.
const DURATION_MS: u64 = 2_000;
/// The most tries of one request.
const TRIES_MAX: usize = 3;

struct Freezer<'a> {
    cluster: &'a Cluster,
    load: &'a Load,
    rng: Rng,
}

/// Runs the operator until the load ends.
pub(super) fn work(cluster: &Cluster, load: &Load) {
    let rng = Rng::with_seed(0);
    let mut freezer = Freezer { cluster, load, rng };
    for round in (0..u64::MAX).take_while(|_| !load.is_over()) {
        freezer.incident(round);
        thread::sleep(Duration::from_millis(freezer.rng.u64(500..1_500)));
    }
}

fn key(name: &str) -> Key {
    Key::new(&format!("{PREFIX}{name}")).expect("a valid key")
}

impl Freezer<'_> {
    /// Adds two freezes, and admits a waiter of each lock. One freeze is removed, and one expires.
    fn incident(&mut self, round: u64) {
        let target = FreezeTarget::Prefix(key(""));
        let ids = ["a", "b"].map(|name| format!("incident-{round}-{name}"));
        let addition = |id: &str| FreezeOp::Add {
            id: id.to_owned(),
            reason: "an incident".to_owned(),
            duration_ms: DURATION_MS,
            is_exclusive: false,
        };
        for id in &ids {
            self.insist(&target, &addition(id));
        }
        thread::sleep(Duration::from_millis(self.rng.u64(20..150)));
        let mut names = NAMES;
        self.rng.shuffle(&mut names);
        for key in names.map(key) {
            if let Some(ticket) = self.last_ticket(&key) {
                // 20 % of the admissions leave a freeze out.
                let freezes = ids[usize::from(self.rng.u8(..100) < 20)..].to_vec();
                self.insist(
                    &FreezeTarget::Key(key),
                    &FreezeOp::Admit { ticket, freezes },
                );
            }
        }
        let [removed, expiring] = ids;
        let late_copy = addition(&removed);
        self.insist(&target, &FreezeOp::Remove { id: removed });
        let change = FreezeOp::Change {
            id: expiring,
            reason: None,
            duration_ms: Some(self.rng.u64(1..50)),
        };
        self.insist(&target, &change);
        self.insist(&target, &late_copy);
    }

    /// Connects to a random node, unless the load has ended.
    fn connect(&mut self) -> Option<Connection> {
        let address = self.rng.choice(self.cluster.addresses());
        Connection::open(address.filter(|_| !self.load.is_over())?).ok()
    }

    fn last_ticket(&mut self, key: &Key) -> Option<u64> {
        let path = format!("/admin/waiters/{TENANT}?key={}", key.as_str());
        let request = Request::get(path).bearer(&self.cluster.admin_token);
        let page = self.connect()?.call(&request, ANSWER_TIMEOUT).ok()?.json();
        page["waiters"].as_array()?.last()?["ticket"].as_u64()
    }

    fn insist(&mut self, target: &FreezeTarget, op: &FreezeOp) {
        for _ in 0..TRIES_MAX {
            if self.call(target, op) {
                return;
            }
        }
    }

    /// Sends a request, and records it. Returns `true` if the cluster has decided it.
    fn call(&mut self, target: &FreezeTarget, op: &FreezeOp) -> bool {
        let Some(mut connection) = self.connect() else {
            return false;
        };
        let Load {
            recorder, timeline, ..
        } = self.load;
        let applied =
            recorder.with(|history| history.records.iter().rev().find_map(|r| r.log_index));
        let mut call = FreezeCall {
            tenant: TENANT.to_owned(),
            is_first_tenant: true,
            target: target.clone(),
            op: op.clone(),
            invoked: timeline.now(),
            returned: timeline.now(),
            // Outside the simulator, only a lower bound is known.
            applied: (applied.unwrap_or_default(), u64::MAX),
            status: None,
            body: Value::Null,
        };
        let request = match call.request(true) {
            (method, path, Some(body)) => Request::json_by(method, path, &body),
            (method, path, None) => Request::new(method, path),
        };
        let request = request.bearer(&self.cluster.admin_token);
        if let Ok(answer) = connection.call(&request, ANSWER_TIMEOUT) {
            call.status = Some(answer.status);
            call.body = answer.json();
        }
        call.returned = timeline.now();
        let is_decided = call.is_decided();
        recorder.with(|history| history.freezes.push(call));
        is_decided
    }
}
