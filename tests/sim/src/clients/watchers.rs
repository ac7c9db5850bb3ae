//! A client that watches locks. When a stream closes, it resumes after its cursor at any node.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use evermind_checker::history::watched::{WatchFilter, Watched};
use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::Clients;
use super::exchange::{Exchange, get};
use crate::net::HostId;
use crate::node::{ADMIN_TOKEN, API_KEY, TENANT};
use crate::rng::Rng;
use crate::trace;

/// The timeout for response headers, which is longer than an election.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Chance per event, in parts per thousand, that the client crashes and loses unprocessed events.
const FAILS_PER_MILLE: u64 = 10;

pub(super) async fn work(clients: &Clients, number: u64, rng: Rng) {
    let mut watcher = Watcher {
        clients,
        exchange: Exchange::new(clients, number),
        number,
        filter: filter(&rng),
        rng,
        cursor: None,
        gone_at: BTreeSet::new(),
    };
    loop {
        watcher.watch().await;
        sleep(Duration::from_millis(watcher.rng.between(1, 300))).await;
    }
}

fn filter(rng: &Rng) -> WatchFilter {
    let own = Some(TENANT.to_owned());
    let (tenant, prefix, is_exact) = match rng.between(0, 4) {
        0 | 1 => (own, "", false),
        2 => (own, "shared-", false),
        3 => (own, "shared-1", true),
        _ => (None, "", false),
    };
    let types: &[&str] = if rng.chance(200) {
        &["granted", "expired", "extended", "session_ended"]
    } else {
        &[]
    };
    WatchFilter {
        tenant,
        prefix: prefix.to_owned(),
        is_exact,
        types: types.iter().map(|kind| (*kind).to_owned()).collect(),
    }
}

struct Watcher<'a> {
    clients: &'a Clients,
    exchange: Exchange<'a>,
    number: u64,
    rng: Rng,
    filter: WatchFilter,
    /// The cursor after the last processed event.
    cursor: Option<String>,
    /// The nodes that no longer have the events after the cursor.
    gone_at: BTreeSet<HostId>,
}

impl Watcher<'_> {
    /// One request, and its response for as long as the client reads it.
    async fn watch(&mut self) {
        let node = self.clients.any_node(&self.rng);
        let mut watched = Watched {
            client: self.number,
            node: self.clients.nodes.of(node),
            filter: self.filter.clone(),
            after: self.cursor.clone(),
            asked: self.clients.now(),
            ..Watched::default()
        };
        let mut path = self.filter.path();
        let mut polls = false;
        if let Some(cursor) = &self.cursor {
            path = format!("{path}&after={cursor}");
            polls = self.rng.chance(300);
        } else if self.filter.tenant.is_some() && self.rng.chance(800) {
            watched.snapshot = true;
            path.push_str("&snapshot=true");
        }
        if polls {
            path = format!("{path}&wait={}", self.rng.between(0, 2_000));
        }
        let secret = self.filter.tenant.as_ref().map_or(ADMIN_TOKEN, |_| API_KEY);
        let asked = timeout(
            REQUEST_TIMEOUT,
            self.exchange.send(node, get(&path, secret)),
        )
        .await;
        let response = asked.ok().flatten();
        watched.status = response.as_ref().map(|response| response.status().as_u16());
        trace!(
            self.clients.trace,
            "watcher {} at node {node}: {path} -> {:?}", self.number, watched.status
        );
        let status = watched.status;
        let slot = self.clients.recorder.with(|history| {
            history.watched.push(watched);
            history.watched.len() - 1
        });
        if let Some(response) = response {
            if response.status() == StatusCode::GONE {
                self.gone_at.insert(node);
            } else if response.status() == StatusCode::OK {
                self.gone_at.clear();
                self.read(slot, polls, response.into_body()).await;
            }
        }
        if status != Some(200) && self.gone_at.len() == self.clients.net.nodes().len() {
            // No node has the cursor: start again without one.
            self.cursor = None;
            self.gone_at.clear();
        }
        self.exchange.hang_up();
    }

    async fn read(&mut self, slot: usize, polls: bool, mut body: Incoming) {
        if polls {
            let Ok(Ok(body)) = timeout(REQUEST_TIMEOUT, body.collect()).await else {
                return;
            };
            let body = serde_json::from_slice(&body.to_bytes()).unwrap_or(Value::Null);
            self.cursor = self.clients.recorder.with(|history| {
                history.watched[slot].add_polled(&body);
                history.watched[slot].cursor().map(str::to_owned)
            });
            return;
        }
        let mut text = Vec::new();
        // Sometimes switch nodes, as a client does when its node is partitioned.
        let stays = Duration::from_millis(self.rng.between(200, 6_000));
        while let Ok(Some(Ok(frame))) = timeout(stays, body.frame()).await {
            text.extend_from_slice(&frame.into_data().unwrap_or_else(|_| Bytes::new()));
            while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = text.drain(..=end).collect();
                self.take(slot, serde_json::from_slice(&line).unwrap_or(Value::Null));
                if self.rng.chance(FAILS_PER_MILLE) {
                    return;
                }
            }
        }
    }

    fn take(&mut self, slot: usize, line: Value) {
        if let Some(cursor) = line["cursor"].as_str() {
            self.cursor = Some(cursor.to_owned());
        }
        self.clients
            .recorder
            .with(|history| history.watched[slot].lines.push(line));
    }
}
