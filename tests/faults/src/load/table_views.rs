//! Reads the lock tables of running nodes for the checker: the table that serves requests, not the
//! one that a restart would load.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use evermind_checker::history::LockView;
use evermind_checker::log_checker::LiveView;
use evermind_harness::http::{Connection, Request};
use serde_json::Value;

use crate::cluster::Cluster;

const INTERVAL: Duration = Duration::from_millis(700);
/// A healthy node answers at once; another one is skipped.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// Delay before rereading the applied index: a snapshot is in use just before it is reported.
const SETTLE_DELAY: Duration = Duration::from_millis(30);
const PAGE: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct TableViews(Mutex<Vec<LiveView>>);

impl TableViews {
    /// Reads the table of every running node periodically until `is_over`.
    pub(crate) fn poll(&self, cluster: &Cluster, is_over: impl Fn() -> bool) {
        while !is_over() {
            let round = Instant::now();
            for id in cluster.ids() {
                if cluster.node(id).is_running() && !cluster.node(id).is_stopped() {
                    self.add(view(cluster, id));
                }
            }
            while round.elapsed() < INTERVAL && !is_over() {
                thread::sleep(Duration::from_millis(20));
            }
        }
    }

    /// Reads every node's table and usage in an idle cluster. Fails if a node does not answer.
    pub(crate) fn read_idle(&self, cluster: &Cluster) -> Result<(), String> {
        for id in cluster.ids() {
            let seen = view(cluster, id).and_then(|view| with_usage(cluster, view));
            if seen.is_none() {
                return Err(format!("the idle node {id} does not return its table"));
            }
            self.add(seen);
        }
        Ok(())
    }

    fn add(&self, view: Option<LiveView>) {
        let mut views = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        views.extend(view);
    }

    pub(crate) fn views(&self) -> Vec<LiveView> {
        let views = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        views.clone()
    }
}

fn get(connection: &mut Connection, path: &str, bearer: &str) -> Option<Value> {
    let request = Request::get(path).bearer(bearer);
    let answer = connection.call(&request, RESPONSE_TIMEOUT).ok()?;
    (answer.status == 200).then(|| answer.json())
}

/// Uses one connection, so that one process answers every request.
fn view(cluster: &Cluster, id: u64) -> Option<LiveView> {
    let mut connection = Connection::open(cluster.node(id).http).ok()?;
    let key = &cluster.api_key;
    let applied = |connection: &mut Connection| {
        let body = get(connection, "/v1/cluster", key)?;
        body["appliedIndex"].as_u64()
    };
    let from = applied(&mut connection)?;
    let path = format!("/v1/locks?consistency=stale&limit={PAGE}");
    let page = get(&mut connection, &path, key)?;
    thread::sleep(SETTLE_DELAY);
    let until = applied(&mut connection)?;
    let locks = page["locks"].as_array()?;
    let last = locks.last().filter(|_| !page["cursor"].is_null());
    let through = last
        .and_then(|lock| lock["key"].as_str())
        .map(str::to_owned);
    let held = locks.iter().map(|lock| {
        let shown = LockView {
            token: lock["fencingToken"].as_u64()?,
            expires_in_ms: lock["expiresIn"].as_u64()?,
            waiting: lock["waiting"].as_u64()?,
            fifo: lock["fifo"].as_bool()?,
        };
        Some((lock["key"].as_str()?.to_owned(), shown))
    });
    Some(LiveView {
        node: id,
        from,
        until,
        caller: LiveView::FIRST_KEY,
        held: held.collect::<Option<_>>()?,
        through,
        used: None,
    })
}

fn with_usage(cluster: &Cluster, view: LiveView) -> Option<LiveView> {
    let mut connection = Connection::open(cluster.node(view.node).http).ok()?;
    let path = format!("/admin/licences?limit={PAGE}");
    let page = get(&mut connection, &path, &cluster.admin_token)?;
    let mut used = BTreeMap::new();
    for licence in page["licences"].as_array()? {
        let number = licence["id"].as_str()?.strip_prefix("lic_")?.parse().ok()?;
        used.insert(LiveView::licence(number), licence["used"].as_u64()?);
    }
    Some(LiveView {
        used: Some(used),
        ..view
    })
}
