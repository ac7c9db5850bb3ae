//! One client of the benchmark.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::io::Write as _;
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::Workload;
use super::results::{Op, Results};
use super::target::{Connection, Target};

/// Back-off after a failure, to avoid flooding a cluster that is down.
const PAUSE: Duration = Duration::from_millis(10);
/// The response timeout of a benchmark client. It must exceed the wait for a lock (up to 5 s) plus
/// the server's request timeout (10 s).
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(16);
/// The lease of a cycle's lock, and the TTL of a session. It equals the default lease of the
/// clients.
const LEASE_MS: u64 = 10_000;
/// The interval between the keep-alives of one client. The clients are spread evenly over it.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Benchmark {
    pub(super) targets: Vec<Target>,
    pub(super) api_key: String,
    pub(super) workload: Workload,
    pub(super) clients: u64,
    pub(super) keys: u64,
    /// A random number that makes the uuids of this run unique.
    pub(super) run: u64,
    pub(super) spread: bool,
    pub(super) once: Once,
    pub(super) duration: Duration,
}

/// The method by which the cluster deduplicates a retried operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Once {
    Client,
    Key,
    Never,
}

pub(super) struct Worker {
    number: u64,
    benchmark: Rc<Benchmark>,
    results: Rc<RefCell<Results>>,
    connection: Option<Connection>,
    /// Index of the node to connect to, modulo the number of nodes.
    target: usize,
    cycles: u64,
    key: u64,
    uuid: u64,
    body: Vec<u8>,
    headers: String,
    sent: u64,
    /// True after the first successful request, which registers this client's id with the cluster.
    is_known: bool,
    keep_alive: String,
}

impl Worker {
    pub(super) fn new(
        number: u64,
        benchmark: Rc<Benchmark>,
        results: Rc<RefCell<Results>>,
    ) -> Self {
        let spread = if benchmark.spread { number } else { 0 };
        let target = usize::try_from(spread).unwrap_or(0);
        let body = Vec::with_capacity(256);
        Self {
            number,
            benchmark,
            results,
            connection: None,
            target,
            cycles: 0,
            key: 0,
            uuid: 0,
            body,
            headers: String::new(),
            sent: 0,
            is_known: false,
            keep_alive: String::new(),
        }
    }

    /// Connects, and acquires the locks or opens the session that the workload needs.
    pub(super) async fn prepare(mut self) -> Self {
        if self.benchmark.workload == Workload::Extend {
            let until = Instant::now() + self.benchmark.duration;
            for turn in 0..self.own_keys() {
                self.choose(turn);
                while !self.act(Op::Acquire).await && Instant::now() < until {}
            }
        } else {
            self.connect().await;
        }
        if self.benchmark.workload == Workload::Sessions {
            self.open_session().await;
        }
        self
    }

    async fn open_session(&mut self) {
        let body = format!(r#"{{"ttl":{LEASE_MS}}}"#);
        if let Some(connection) = &mut self.connection
            && let Ok(response) = connection.post("/v1/sessions", "", body.as_bytes()).await
            && let Some(session) = Session::read(response.body)
        {
            self.keep_alive = format!(r#"{{"session":"{}"}}"#, session.id);
        } else {
            self.results.borrow_mut().failed("no session was opened");
        }
    }

    /// Waits until the next keep-alive is due. The clients' keep-alives are evenly staggered.
    async fn rest(&self, started: Instant) {
        let count = |number| u32::try_from(number).unwrap_or(u32::MAX);
        let offset = KEEP_ALIVE_INTERVAL / count(self.benchmark.clients) * count(self.number);
        let due = started + offset + KEEP_ALIVE_INTERVAL * count(self.cycles);
        tokio::time::sleep_until(due.into()).await;
    }

    pub(super) async fn run(mut self, end: Instant) {
        let started = Instant::now();
        while Instant::now() < end && !self.is_done() {
            self.choose(self.cycles);
            if self.benchmark.workload == Workload::Sessions {
                self.rest(started).await;
            }
            let start = Instant::now();
            let done = match self.benchmark.workload {
                Workload::Hold => self.act(Op::Acquire).await,
                Workload::Extend => self.act(Op::Extend).await,
                Workload::Sessions => self.act(Op::KeepAlive).await,
                _ => self.act(Op::Acquire).await && self.act(Op::Release).await,
            };
            // `hold` retries a failed acquire. Its uuid is the same, so this is harmless.
            if done || self.benchmark.workload != Workload::Hold {
                self.cycles += 1;
            }
            if done {
                self.results.borrow_mut().cycle(start.elapsed());
            } else {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Returns `true` if the client has finished early, which happens only in the `hold` workload.
    fn is_done(&self) -> bool {
        self.benchmark.workload == Workload::Hold && self.cycles >= self.own_keys()
    }

    fn choose(&mut self, turn: u64) {
        match self.benchmark.workload {
            Workload::Contended | Workload::Fifo => {
                self.key = (self.number + turn) % self.benchmark.keys;
                self.uuid = turn;
            }
            Workload::Cycle | Workload::ShortClients => {
                self.key = self.number + self.benchmark.clients * (turn % self.own_keys());
                self.uuid = turn;
            }
            Workload::Hold | Workload::Extend => {
                self.key = self.number + self.benchmark.clients * (turn % self.own_keys());
                self.uuid = self.key;
            }
            Workload::Sessions => {}
        }
    }

    /// Returns the number of locks assigned to this client: `--keys` divided by `--clients`, at
    /// least 1. In the `hold` workload, some clients get one more, so that no lock is left over.
    fn own_keys(&self) -> u64 {
        let (keys, clients) = (self.benchmark.keys, self.benchmark.clients);
        let more = self.benchmark.workload == Workload::Hold && self.number < keys % clients;
        (keys / clients).max(1) + u64::from(more)
    }

    fn is_contended(&self) -> bool {
        matches!(
            self.benchmark.workload,
            Workload::Contended | Workload::Fifo
        )
    }

    async fn act(&mut self, op: Op) -> bool {
        if self.connection.is_none() {
            self.connect().await;
        }
        self.write_body(op);
        self.write_headers(op);
        let is_contended = self.is_contended();
        let Some(connection) = &mut self.connection else {
            return false;
        };
        if op == Op::Release && is_contended {
            self.results
                .borrow_mut()
                .release_sent(self.key, self.number);
        }
        let path = match op {
            Op::Acquire => "/lock/acquire",
            Op::Extend => "/lock/extend",
            Op::Release => "/lock/release",
            Op::KeepAlive => "/v1/sessions/keepalive",
        };
        let start = Instant::now();
        let post = connection.post(path, &self.headers, &self.body);
        let answered = tokio::time::timeout(RESPONSE_TIMEOUT, post).await;
        let closes = matches!(&answered, Ok(Ok(response)) if response.closes);
        let failure = match answered {
            Ok(Ok(response)) if response.status == 200 => {
                let mut results = self.results.borrow_mut();
                results.done(op, start);
                self.is_known = true;
                if op == Op::Acquire && is_contended {
                    results.granted(self.key, self.number, start);
                }
                drop(results);
                let moves = op == Op::KeepAlive
                    && self.benchmark.spread
                    && self.benchmark.targets.len() > 1
                    && Session::read(response.body)
                        .is_some_and(|session| session.prefer_other_node);
                self.leave_if(closes || moves);
                return true;
            }
            Ok(Ok(response)) => {
                self.results
                    .borrow_mut()
                    .failed(&code(response.status, response.body));
                self.leave_if(closes);
                return false;
            }
            Ok(Err(error)) => error.kind().to_string(),
            Err(_) => "no response in time".to_owned(),
        };
        self.results.borrow_mut().failed(&failure);
        self.leave_if(true);
        false
    }

    fn leave_if(&mut self, leaves: bool) {
        if leaves {
            self.connection = None;
            self.target += 1;
        }
    }

    async fn connect(&mut self) {
        let target = &self.benchmark.targets[self.target % self.benchmark.targets.len()];
        let open = target.open(&self.benchmark.api_key);
        if let Ok(Ok(connection)) = tokio::time::timeout(RESPONSE_TIMEOUT, open).await {
            self.connection = Some(connection);
        } else {
            self.results.borrow_mut().failed("cannot connect");
            self.target += 1;
        }
    }

    fn write_headers(&mut self, op: Op) {
        self.sent += 1;
        self.headers.clear();
        if op == Op::KeepAlive {
            // A keep-alive is idempotent.
            return;
        }
        let (run, number, sent) = (self.benchmark.run, self.number, self.sent);
        match self.benchmark.once {
            // Each cycle is a client: the acquire opens it, and the release closes it.
            Once::Client if self.benchmark.workload == Workload::ShortClients => {
                let operation = match op {
                    Op::Acquire => "1/1;open",
                    _ => "2/2;close",
                };
                write!(
                    self.headers,
                    "evermind-client: {:08x}{number:08x}{:016x}\r\nevermind-operation: {operation}\r\n",
                    run % (1 << 32), self.cycles
                )
            }
            // Only one operation is in flight, so all earlier operations have finished.
            Once::Client => {
                let open = if self.is_known { "" } else { ";open" };
                write!(
                    self.headers,
                    "evermind-client: {run:016x}{number:016x}\r\nevermind-operation: {sent}/{sent}{open}\r\n"
                )
            }
            Once::Key => write!(
                self.headers,
                "idempotency-key: {run:x}-{number}-{sent}\r\n"
            ),
            Once::Never => Ok(()),
        }
        .expect("writing to memory cannot fail");
    }

    fn write_body(&mut self, op: Op) {
        self.body.clear();
        if op == Op::KeepAlive {
            self.body.extend_from_slice(self.keep_alive.as_bytes());
            return;
        }
        let run = self.benchmark.run;
        // Use a real UUID, as our clients do: a node stores it in 16 bytes.
        let uuid = uuid::Uuid::from_u64_pair(run ^ self.number, self.uuid);
        match self.benchmark.workload {
            // The run is part of the key, because the locks of an earlier run may not have expired.
            Workload::Hold | Workload::Extend => {
                write!(self.body, r#"{{"key":"bench-{run:x}-{}""#, self.key)
            }
            _ => write!(self.body, r#"{{"key":"bench-{}""#, self.key),
        }
        .and_then(|()| write!(self.body, r#","uuid":"{uuid}""#))
        .and_then(|()| match (op, self.benchmark.workload) {
            (Op::Release | Op::KeepAlive, _) => write!(self.body, "}}"),
            (Op::Extend, _) => write!(self.body, r#","extendBy":1}}"#),
            (Op::Acquire, Workload::Cycle | Workload::ShortClients) => {
                write!(self.body, r#","lease":{LEASE_MS},"retryAttempts":0}}"#)
            }
            (Op::Acquire, Workload::Hold | Workload::Extend) => {
                // The lease covers the preparation, the measurement, and a minute.
                let lease = self.benchmark.duration * 2 + Duration::from_mins(1);
                let lease = crate::cli::duration::as_ms(lease).min(86_000_000);
                write!(self.body, r#","lease":{lease},"retryAttempts":0}}"#)
            }
            (Op::Acquire, workload) => {
                let fifo = workload == Workload::Fifo;
                write!(self.body, r#","lease":{LEASE_MS},"fifo":{fifo}}}"#)
            }
        })
        .expect("writing to memory cannot fail");
    }
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct Session {
    id: String,
    prefer_other_node: bool,
}

impl Session {
    fn read(body: &[u8]) -> Option<Self> {
        serde_json::from_slice(body).ok()
    }
}

fn code(status: u16, body: &[u8]) -> String {
    #[derive(serde::Deserialize)]
    struct Problem {
        code: String,
    }
    serde_json::from_slice::<Problem>(body)
        .map_or_else(|_| format!("HTTP status {status}"), |problem| problem.code)
}

#[cfg(test)]
mod tests;
