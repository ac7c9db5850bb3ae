//! A small lock server with clients on a bad network, and seeded bugs: the rules are tested on it.

mod server;
mod tests;

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};

use crate::history::{Details, History, Moment, Op, Record, Reply, Write};
pub(crate) use server::Bug;
use server::Server;

const NS_PER_MS: u64 = 1_000_000;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Conditions {
    pub(crate) seed: u64,
    pub(crate) clients: u64,
    pub(crate) keys: u64,
    /// About this many requests are sent.
    pub(crate) requests: usize,
    /// Message loss rate, in parts per thousand.
    pub(crate) lost_per_mille: u64,
    /// Drift of cluster time relative to real time, in parts per thousand.
    pub(crate) skew_per_mille: i64,
    pub(crate) bug: Option<Bug>,
}

impl Default for Conditions {
    fn default() -> Self {
        Self {
            seed: 1,
            clients: 6,
            keys: 2,
            requests: 300,
            lost_per_mille: 30,
            skew_per_mille: 0,
            bug: None,
        }
    }
}

pub(crate) struct Run {
    pub(crate) history: History,
    /// The first log entry of each uuid.
    pub(crate) entries: HashMap<String, u64>,
}

/// `SplitMix64`: equal seeds give equal runs.
#[derive(Debug)]
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % bound
    }

    fn per_mille(&mut self, chance: u64) -> bool {
        self.below(1000) < chance
    }

    /// The latency of a message: usually short, sometimes very long.
    fn delay_ns(&mut self) -> u64 {
        let ms = if self.per_mille(20) { 300 } else { 3 };
        self.below(ms * NS_PER_MS) + 1
    }
}

#[derive(Debug, Clone)]
enum Plan {
    New,
    /// Repeats a request, with its `Idempotency-Key`.
    Retry(Request),
    Holding {
        key: String,
        uuid: String,
        token: u64,
    },
}

#[derive(Debug, Clone)]
struct Request {
    key: String,
    uuid: String,
    op: Op,
    idempotency: Option<String>,
}

#[derive(Debug)]
enum Event {
    Act(u64, Plan),
    Arrive(usize),
    Answer(usize, Reply, u64),
    GiveUp(usize),
    Store(Write),
    /// A lease or a wait of this lock may have ended.
    Due(String),
}

struct World {
    conditions: Conditions,
    rng: Rng,
    now: u64,
    events: BinaryHeap<Reverse<(u64, usize)>>,
    /// By the index in `events`.
    what: Vec<Option<Event>>,
    server: Server,
    records: Vec<Record>,
    open: Vec<bool>,
    writes: Vec<Write>,
    /// The highest token that each store has accepted.
    stores: HashMap<String, u64>,
    uuids: u64,
}

/// Runs clients against a server until all requests are resolved.
pub(crate) fn run(conditions: Conditions) -> Run {
    let mut world = World {
        conditions,
        rng: Rng(conditions.seed),
        now: 0,
        events: BinaryHeap::new(),
        what: Vec::new(),
        server: Server::new(conditions.bug),
        records: Vec::new(),
        open: Vec::new(),
        writes: Vec::new(),
        stores: HashMap::new(),
        uuids: 0,
    };
    for client in 0..conditions.clients {
        let start_ns = world.rng.delay_ns();
        world.after(start_ns, Event::Act(client, Plan::New));
    }
    while let Some(Reverse((at, number))) = world.events.pop() {
        world.now = at;
        let event = world.what[number].take().expect("each event happens once");
        world.happen(event);
    }
    Run {
        history: History {
            records: world.records,
            writes: world.writes,
            forced: Vec::new(),
            ..History::default()
        },
        entries: world.server.entries,
    }
}

impl World {
    fn after(&mut self, delay_ns: u64, event: Event) {
        self.events
            .push(Reverse((self.now + delay_ns, self.what.len())));
        self.what.push(Some(event));
    }

    /// Cluster time has its own origin and rate.
    fn cluster_ms(&self) -> u64 {
        let rate = 1000_u64.saturating_add_signed(self.conditions.skew_per_mille);
        7_777 + self.now * rate / 1000 / NS_PER_MS
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Act(client, plan) => self.act(client, plan),
            Event::Arrive(number) => {
                let now_ms = self.cluster_ms();
                self.server.pass(now_ms);
                self.server.arrive(number, &self.records[number], now_ms);
                self.carry_out(number);
            }
            Event::Due(key) => {
                let now_ms = self.cluster_ms();
                self.server.pass(now_ms);
                self.wake_for(&key);
                self.send_answers();
            }
            Event::Answer(number, reply, index) => self.answered(number, reply, Some(index)),
            Event::GiveUp(number) => self.answered(number, Reply::Unknown, None),
            Event::Store(mut write) => {
                let highest = self.stores.entry(write.key.clone()).or_default();
                let forgets = self.conditions.bug == Some(Bug::StoreForgets);
                write.accepted = forgets || write.token >= *highest;
                *highest = write.token.max(*highest);
                write.at = Moment(self.now);
                self.writes.push(write);
            }
        }
    }

    fn carry_out(&mut self, number: usize) {
        let key = self.records[number].key.clone();
        self.wake_for(&key);
        self.send_answers();
    }

    /// Schedules the next end of a lease or a wait.
    fn wake_for(&mut self, key: &str) {
        let Some(due_ms) = self.server.due_ms(key) else {
            return;
        };
        let rate = 1000_u64.saturating_add_signed(self.conditions.skew_per_mille);
        let at = ((due_ms - 7_777) * NS_PER_MS * 1000).div_ceil(rate);
        self.after(at.saturating_sub(self.now), Event::Due(key.to_owned()));
    }

    fn send_answers(&mut self) {
        for (number, reply, index) in std::mem::take(&mut self.server.answers) {
            if !self.rng.per_mille(self.conditions.lost_per_mille) {
                let delay_ns = self.rng.delay_ns();
                self.after(delay_ns, Event::Answer(number, reply, index));
            }
        }
    }

    fn answered(&mut self, number: usize, reply: Reply, index: Option<u64>) {
        if !std::mem::take(&mut self.open[number]) {
            return;
        }
        let record = &mut self.records[number];
        record.returned = Moment(self.now);
        record.reply = reply;
        record.log_index = index;
        let (key, uuid, op) = (record.key.clone(), record.uuid.clone(), record.op.clone());
        let idempotency = record.idempotency.clone();
        let client = record.client;
        let plan = match (&op, &self.records[number].reply) {
            (_, Reply::Granted { token, .. } | Reply::Extended { token, .. }) => {
                let token = *token;
                Plan::Holding { key, uuid, token }
            }
            (Op::Read, _) => Plan::New,
            (_, Reply::Unknown) if self.rng.per_mille(600) => Plan::Retry(Request {
                key,
                uuid,
                op,
                idempotency,
            }),
            _ => Plan::New,
        };
        let pause_ns = self.rng.below(20 * NS_PER_MS);
        self.after(pause_ns, Event::Act(client, plan));
    }

    fn act(&mut self, client: u64, plan: Plan) {
        if self.records.len() >= self.conditions.requests {
            return;
        }
        match plan {
            Plan::Retry(request) => self.send(client, request),
            Plan::New => {
                let key = format!("k{}", self.rng.below(self.conditions.keys));
                if self.rng.per_mille(300) {
                    return self.ask(client, key, String::new(), Op::Read);
                }
                self.uuids += 1;
                let uuid = format!("u{}", self.uuids);
                let op = Op::Acquire {
                    lease_ms: 20 + self.rng.below(150),
                    retry_attempts: 10,
                    retry_delay_ms: [0, 10, 30][usize::try_from(self.rng.below(3)).expect("0..3")],
                    retry_jitter_ms: 0,
                    fifo: true,
                };
                self.ask(client, key, uuid, op);
            }
            Plan::Holding { key, uuid, token } => match self.rng.below(10) {
                0..3 => {
                    let extend_by_ms = if self.rng.per_mille(500) { 30 } else { 400 };
                    self.ask(client, key, uuid, Op::Extend { extend_by_ms });
                }
                3..6 => {
                    let write = Write {
                        key: key.clone(),
                        uuid: uuid.clone(),
                        token,
                        fence_from: None,
                        at: Moment(0),
                        accepted: false,
                    };
                    let delay_ns = self.rng.delay_ns();
                    self.after(delay_ns, Event::Store(write));
                    let plan = Plan::Holding { key, uuid, token };
                    self.after(delay_ns, Event::Act(client, plan));
                }
                6 => self.after(NS_PER_MS, Event::Act(client, Plan::New)),
                _ => self.ask(client, key, uuid, Op::Release),
            },
        }
    }

    /// Half of the writes have an `Idempotency-Key`, and may be repeated with it.
    fn ask(&mut self, client: u64, key: String, uuid: String, op: Op) {
        let named = op != Op::Read && self.rng.per_mille(500);
        let idempotency = named.then(|| format!("n{}", self.records.len()));
        let request = Request {
            key,
            uuid,
            op,
            idempotency,
        };
        self.send(client, request);
    }

    fn send(&mut self, client: u64, request: Request) {
        let Request {
            key,
            uuid,
            op,
            idempotency,
        } = request;
        let number = self.records.len();
        let window_ms = server::window_ms(&op);
        self.records.push(Record {
            client,
            node: 1,
            key,
            uuid,
            idempotency,
            op,
            invoked: Moment(self.now),
            returned: Moment(self.now),
            reply: Reply::Unknown,
            log_index: None,
            details: Details::default(),
        });
        self.open.push(true);
        self.after((window_ms + 100) * NS_PER_MS, Event::GiveUp(number));
        if !self.rng.per_mille(self.conditions.lost_per_mille) {
            let delay_ns = self.rng.delay_ns();
            self.after(delay_ns, Event::Arrive(number));
        }
    }
}
