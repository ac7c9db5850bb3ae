//! A duplicate of an opening request is delayed, as in a proxy, while its client finishes at
//! another node. See "What can still go wrong" in `docs/reference/clients.md`.

use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use evermind_sim::clock::HostClock;
use evermind_sim::host::Host;
use evermind_sim::net::{CLIENTS, HostId, Net};
use evermind_sim::node::{API_KEY, HTTP_PORT, NODES};
use evermind_sim::rng::Rng;
use evermind_sim::trace::Trace;
use evermind_sim::world::{TICK_US, World};
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::rerun_hint::RerunHint;

/// The client is forgotten after 60 s.
const DELAYS_S: [u64; 3] = [59, 61, 120];
/// The node that answers the client.
const NEAR: HostId = 1;
/// The node that reads the copy.
const FAR: HostId = 2;
/// Longer than any scenario.
const LEASE_MS: u64 = 600_000;
/// The lease of a grant that no client waits for.
const GHOST_LEASE_MS: u64 = 2_000;
const EXTEND_MS: u64 = 100_000;

/// A request: its path, its body, and its `Evermind-Operation` if the client numbers it.
type Call = (&'static str, Value, Option<&'static str>);

struct Scenario {
    net: Net,
    /// The id of the client, and the key of its lock.
    id: String,
    delay_s: u64,
}

impl Scenario {
    fn acquire(&self, uuid: &str, lease_ms: u64, operation: Option<&'static str>) -> Call {
        let body = json!({"key": self.id, "uuid": uuid, "lease": lease_ms, "retryAttempts": 0});
        ("/lock/acquire", body, operation)
    }

    fn extend(&self, operation: Option<&'static str>) -> Call {
        let body = json!({"key": self.id, "uuid": "ann", "extendBy": EXTEND_MS});
        ("/lock/extend", body, operation)
    }

    fn release(&self, operation: Option<&'static str>) -> Call {
        let body = json!({"key": self.id, "uuid": "ann"});
        ("/lock/release", body, operation)
    }

    async fn send(
        &self,
        node: HostId,
        request: http::request::Builder,
        body: String,
    ) -> (u16, Value) {
        let request = request
            .header(header::HOST, "evermind")
            .header(header::AUTHORIZATION, format!("Bearer {API_KEY}"))
            .header(header::CONTENT_TYPE, "application/json");
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        let stream = self.net.connect(CLIENTS, node, HTTP_PORT).await.unwrap();
        let (mut sender, connection) = handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let response = sender.send_request(request).await.unwrap();
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&body).unwrap())
    }

    /// Returns `ok`, or the code of the refusal.
    async fn call(&self, node: HostId, (path, body, operation): &Call) -> String {
        let mut request = Request::builder().method(Method::POST).uri(*path);
        if let Some(operation) = operation {
            request = request
                .header("evermind-client", &self.id)
                .header("evermind-operation", *operation);
        }
        match self.send(node, request, body.to_string()).await {
            (200, _) => "ok".to_owned(),
            (_, body) => body["code"].as_str().unwrap().to_owned(),
        }
    }

    /// The fencing token and the rest of the lease, if the lock is held.
    async fn held(&self) -> Option<(u64, u64)> {
        let request = Request::builder().uri(format!("/v1/locks/{}", self.id));
        let (status, body) = self.send(NEAR, request, String::new()).await;
        assert!(matches!(status, 200 | 404), "{body}");
        body["fencingToken"]
            .as_u64()
            .zip(body["expiresIn"].as_u64())
    }

    /// Sends the calls, then after the delay a copy of `opening`, twice. Describes the replies and
    /// their effect on the lock.
    async fn tell(&self, calls: &[Call], opening: &Call) -> String {
        for call in calls {
            assert_eq!(self.call(NEAR, call).await, "ok", "{call:?}");
        }
        sleep(Duration::from_secs(self.delay_s)).await;
        let before = self.held().await;
        let reply = self.call(FAR, opening).await;
        assert_eq!(self.call(FAR, opening).await, reply, "the second copy");
        let effect = match (before, self.held().await) {
            (None, None) => "free".to_owned(),
            (None, Some(_)) => {
                sleep(Duration::from_millis(GHOST_LEASE_MS + 100)).await;
                assert_eq!(self.held().await, None, "after the lease");
                "held for one lease".to_owned()
            }
            (Some((token, before_ms)), Some((same, after_ms))) if token == same => {
                // The requests in between take less than a second.
                let longer_ms = (after_ms + 999).checked_sub(before_ms).unwrap();
                format!("{} s longer", longer_ms / 1_000)
            }
            other => panic!("the holder has lost the lock: {other:?}"),
        };
        format!("{reply}, {effect}")
    }

    async fn run(&self, case: Case) -> String {
        let acquire = self.acquire("ann", GHOST_LEASE_MS, Some("1/1;open"));
        let extend = self.extend(Some("1/1;open"));
        let release = self.release(Some("1/1;open;close"));
        let holds = self.acquire("ann", LEASE_MS, None);
        let closes = self.release(Some("2/2;close"));
        let next = self.acquire("ben", LEASE_MS, None);
        let (calls, opening) = match case {
            Case::AcquireOfFree => (vec![acquire.clone(), closes], acquire),
            Case::AcquireOfTaken => (vec![acquire.clone(), closes, next], acquire),
            Case::ExtendOfOwn => (vec![holds, extend.clone()], extend),
            Case::ExtendOfTaken => (vec![holds, extend.clone(), closes, next], extend),
            Case::ReleaseOfFree => (vec![holds, release.clone()], release),
            Case::ReleaseOfTaken => (vec![holds, release.clone(), next], release),
        };
        self.tell(&calls, &opening).await
    }
}

/// The opening operation, and the state of its lock when the copy is read.
#[derive(Debug, Clone, Copy)]
enum Case {
    AcquireOfFree,
    AcquireOfTaken,
    ExtendOfOwn,
    ExtendOfTaken,
    ReleaseOfFree,
    ReleaseOfTaken,
}

/// The reply and the effect while the client is known, and after it was forgotten.
#[rustfmt::skip]
const EXPECTED: [(Case, &str, &str); 6] = [
    (Case::AcquireOfFree, "operation_stale, free", "ok, held for one lease"),
    (Case::AcquireOfTaken, "operation_stale, 0 s longer", "lock_held, 0 s longer"),
    (Case::ExtendOfOwn, "ok, 0 s longer", "ok, 100 s longer"),
    (Case::ExtendOfTaken, "operation_stale, 0 s longer", "not_owner, 0 s longer"),
    (Case::ReleaseOfFree, "ok, free", "lock_not_found, free"),
    (Case::ReleaseOfTaken, "ok, 0 s longer", "not_owner, 0 s longer"),
];

#[test]
fn opening_requests_delayed_by_59_61_and_120_s() {
    let _rerun_hint = RerunHint;
    let rng = Rng::new(1);
    let mut world = World::new(&rng, Trace::new(None));
    world.form_cluster(NODES[0]);
    while world.now_us() < world.bootstrapped_us || !world.is_whole() {
        assert!(world.now_us() < 30_000_000, "the cluster does not start");
        world.tick();
    }

    // All scenarios run concurrently, because each takes minutes of simulated time.
    let mut host = Host::new(rng.named("cases"), HostClock::default());
    host.start(async {});
    let mut scenarios = Vec::new();
    for (case, known, forgotten) in EXPECTED {
        for delay_s in DELAYS_S {
            let scenario = Scenario {
                net: world.net.clone(),
                id: format!("{:032x}", scenarios.len() + 1),
                delay_s,
            };
            let (sender, told) = mpsc::channel();
            host.spawn(async move { sender.send(scenario.run(case).await).unwrap() });
            let expected = if delay_s < 60 { known } else { forgotten };
            scenarios.push((case, delay_s, expected, told));
        }
    }
    let until_us = world.now_us() + 125_000_000;
    while world.now_us() < until_us {
        world.tick();
        host.tick(TICK_US);
    }
    for (case, delay_s, expected, told) in scenarios {
        let told = told.try_recv();
        assert_eq!(told.as_deref(), Ok(expected), "{case:?} after {delay_s} s");
    }
}
