//! 64 instances of the Rust client, which verify TLS. The harness's load has no TLS, but it
//! counts each retry and never pauses, so `members` and `upgrade` use that load to bound both
//! retries and stalls.
//!
//! The history has one record for each call, including the client's retries.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use evermind_client::{AcquireRequest, Client, Wait};
use evermind_harness::history::{self, Details, History, Op, Record, Reply};
use evermind_harness::load::StopAtEnd;
use evermind_harness::{TestCluster, until};
use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::operator::STEP_TIMEOUT;

const CLIENTS: u64 = 64;
/// Each client alternates between a lock of its own and one of these.
const SHARED_KEYS: u64 = 8;
/// Much longer than a failover. If the lease expired during one, a lost grant would go unnoticed.
const LEASE: Duration = Duration::from_secs(20);
const WAIT: Duration = Duration::from_secs(20);
/// With these times a debug build keeps up, and some locks are held and awaited at every moment.
const HOLD: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(700);
/// One thread runs all clients. In a debug build, 64 TLS handshakes at once block it for seconds.
const CONNECTING_MAX: usize = 4;

/// The running clients.
#[derive(Default)]
pub(crate) struct Load {
    urls: Vec<String>,
    api_key: String,
    /// The CA certificates that the clients trust, and the number of calls to `reconnect`.
    trust: Mutex<(String, u64)>,
    /// The number of clients that have completed a cycle since the last `reconnect`.
    reconnected: AtomicU64,
    cycles: AtomicU64,
    failures: Mutex<Vec<String>>,
    history: History,
    stop: AtomicBool,
}

/// Runs `scenario` under load. Asserts that no operation fails, and checks the history.
///
/// The clients have the URLs of machines 1 to `machines`, and the CA of the context, if any.
pub(crate) fn under_load(cluster: &TestCluster, machines: u64, scenario: impl FnOnce(&Load)) {
    let ca = cluster.operate("context ca").stdout;
    let scheme = if ca.is_empty() { "http" } else { "https" };
    let url = |machine| format!("{scheme}://{}", cluster.node(machine).http);
    let load = Load {
        urls: (1..=machines).map(url).collect(),
        api_key: cluster.api_key.clone(),
        trust: Mutex::new((ca, 0)),
        ..Load::default()
    };
    let started = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().unwrap();
            let connecting = Semaphore::new(CONNECTING_MAX);
            let clients = (0..CLIENTS).map(|number| load.work(number, &connecting));
            runtime.block_on(join_all(clients));
        });
        let _stop = StopAtEnd(&load.stop);
        load.await_reconnected();
        scenario(&load);
        load.await_cycles();
    });
    load.assert_no_failure();
    load.history.assert_safe();
    let records = load.history.records();
    let (count, took) = (records.len(), started.elapsed());
    println!("{count} operations over {scheme} in {took:.0?}, 0 failed");
    // A slow call for a client's own lock shows an outage. One for a shared lock may be a queue.
    for kind in ["own", "shared"] {
        let took = |call: &&Record| Duration::from_nanos(call.returned.0 - call.invoked.0);
        let calls = records.iter().filter(|call| call.key.starts_with(kind));
        let slowest = calls.max_by_key(took).unwrap();
        let (took, at) = (took(&slowest), Duration::from_nanos(slowest.invoked.0));
        println!(
            "slowest, {kind} lock: {took:.1?} at {at:.1?}, {:?}",
            slowest.reply
        );
    }
}

impl Load {
    /// Waits until the clients have completed one more cycle each, on average.
    #[track_caller]
    pub(crate) fn await_cycles(&self) {
        self.await_count(&self.cycles, self.cycles.load(Ordering::Relaxed) + CLIENTS);
    }

    /// Waits until every client has completed a cycle on a new connection that trusts only `ca`.
    #[track_caller]
    pub(crate) fn reconnect(&self, ca: &str) {
        let mut trust = self.trust.lock().unwrap();
        self.reconnected.store(0, Ordering::Relaxed);
        *trust = (ca.to_owned(), trust.1 + 1);
        drop(trust);
        self.await_reconnected();
    }

    #[track_caller]
    fn await_reconnected(&self) {
        self.await_count(&self.reconnected, CLIENTS);
    }

    #[track_caller]
    fn await_count(&self, counter: &AtomicU64, target: u64) {
        until("the clients make progress", STEP_TIMEOUT, || {
            self.assert_no_failure();
            (counter.load(Ordering::Relaxed) >= target).then_some(())
        });
    }

    #[track_caller]
    fn assert_no_failure(&self) {
        let failures = self.failures.lock().unwrap().clone();
        assert!(failures.is_empty(), "{failures:#?}");
    }

    async fn work(&self, number: u64, connecting: &Semaphore) {
        let mut connected: Option<(Client, u64)> = None;
        let mut round = number;
        while !self.stop.load(Ordering::Relaxed) {
            let (ca, generation) = self.trust.lock().unwrap().clone();
            connected.take_if(|(_, known)| *known != generation);
            let is_new = connected.is_none();
            let turn = if is_new {
                connecting.acquire().await.ok()
            } else {
                None
            };
            let (client, _) = connected.get_or_insert_with(|| (self.client(&ca), generation));
            round += 1;
            if let Err(failure) = self.cycle(client, number, round).await {
                return self.failures.lock().unwrap().push(failure);
            }
            drop(turn);
            self.cycles.fetch_add(1, Ordering::Relaxed);
            self.reconnected.fetch_add(is_new.into(), Ordering::Relaxed);
            sleep(PAUSE).await;
        }
    }

    fn client(&self, ca: &str) -> Client {
        let client = Client::new(&self.urls, &self.api_key).unwrap().patient();
        if ca.is_empty() {
            return client;
        }
        client.with_ca(ca.as_bytes()).unwrap()
    }

    async fn cycle(&self, client: &Client, number: u64, round: u64) -> Result<(), String> {
        let key = if round.is_multiple_of(2) {
            format!("own-{number}")
        } else {
            format!("shared-{}", round / 2 % SHARED_KEYS)
        };
        let request = AcquireRequest::new(&key, LEASE).with_wait(Wait::lasting(WAIT));
        let invoked = Instant::now();
        let grant = client.acquire(&request).await;
        let grant = grant.map_err(|error| format!("acquire {key}: {error}"))?;
        let uuid = &grant.value.config.uuid;
        let record = |op: Op, invoked, body: &str| {
            self.history.record(Record {
                client: number,
                node: 0,
                key: key.clone(),
                uuid: uuid.clone(),
                idempotency: None,
                reply: Reply::of(&op, 200, None, &serde_json::from_str(body).unwrap()),
                op,
                invoked: self.history.moment(invoked),
                returned: self.history.moment(Instant::now()),
                log_index: None,
                details: Details::default(),
            });
        };
        let op = history::acquire(&serde_json::to_value(&request).unwrap());
        record(op, invoked, &grant.body);
        sleep(HOLD).await;
        let invoked = Instant::now();
        let released = client.release(&key, uuid).await;
        let released = released.map_err(|error| format!("release {key}: {error}"))?;
        record(Op::Release, invoked, &released.body);
        Ok(())
    }
}
