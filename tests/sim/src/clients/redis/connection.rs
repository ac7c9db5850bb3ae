//! A connection that speaks RESP2, and records each command with its reply.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_checker::history::Moment;
use evermind_checker::history::redis::{RedisCall, RedisOp, RedisReply};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::{Instant, timeout, timeout_at};

use crate::clients::Clients;
use crate::clients::workload::LONG_TIMEOUT;
use crate::net::{CLIENTS, HostId, SimStream};
use crate::node::{API_KEY, REDIS_PORT};
use crate::rng::Rng;
use crate::trace;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection to one of `hosts`, which is opened again when it is needed.
pub(super) struct Connection {
    clients: Clients,
    name: String,
    hosts: Vec<HostId>,
    rng: Rng,
    open: Option<Open>,
}

struct Open {
    stream: BufReader<SimStream>,
    node: u64,
    connected: Moment,
}

impl Connection {
    pub(super) fn new(clients: &Clients, name: String, hosts: Vec<HostId>) -> Self {
        Self {
            clients: clients.clone(),
            rng: clients.rng.named(&name).named("nodes"),
            name,
            hosts,
            open: None,
        }
    }

    /// Sends commands in one pipeline, and disconnects if the replies miss `reply_timeout`.
    /// Returns the first reply; `None` if nothing was sent.
    pub(super) async fn send(
        &mut self,
        commands: Vec<(&str, RedisOp)>,
        reply_timeout: Duration,
    ) -> Option<RedisReply> {
        let open = match self.open.take().filter(|_| self.rng.chance(970)) {
            Some(open) => open,
            None => timeout(LOGIN_TIMEOUT, self.log_in()).await.ok()??,
        };
        self.exchange(open, commands, reply_timeout).await
    }

    /// Sends a command only on the connection of the last command, which has the client's watch.
    pub(super) async fn send_in_watch(&mut self, key: &str, op: RedisOp) -> Option<RedisReply> {
        let open = self.open.take()?;
        self.exchange(open, vec![(key, op)], LONG_TIMEOUT).await
    }

    pub(super) fn close(&mut self) {
        self.open = None;
    }

    async fn exchange(
        &mut self,
        mut open: Open,
        commands: Vec<(&str, RedisOp)>,
        reply_timeout: Duration,
    ) -> Option<RedisReply> {
        let clients = &self.clients;
        let applied = || clients.applied.load(Ordering::Relaxed);
        let invoked = clients.now();
        let applied_before = applied();
        let deadline = Instant::now() + reply_timeout;
        let lines = commands.iter().flat_map(|(key, op)| lines(key, op));
        open.write(lines.collect::<Vec<_>>().into_iter()).await;
        let mut pipeline: Vec<RedisCall> = Vec::new();
        for (key, op) in commands {
            let reply = match pipeline.last() {
                Some(last) if last.reply.is_unknown() => last.reply.clone(),
                _ => timeout_at(deadline, open.reply_to(&op))
                    .await
                    .unwrap_or(RedisReply::Disconnected),
            };
            trace!(
                clients.trace,
                "{} at node {}: {key} {op:?} -> {reply:?}", self.name, open.node
            );
            pipeline.push(RedisCall {
                client: self.name.clone(),
                node: open.node,
                key: key.to_owned(),
                op,
                connected: open.connected,
                invoked,
                returned: clients.now(),
                applied: (applied_before, applied()),
                reply,
            });
        }
        if !pipeline.iter().any(|call| call.reply.is_unknown()) {
            self.open = Some(open);
        }
        let first = pipeline.first().map(|call| call.reply.clone());
        clients
            .recorder
            .with(|history| history.redis.push(pipeline));
        first
    }

    async fn log_in(&self) -> Option<Open> {
        let host = self.rng.pick(&self.hosts);
        let connected = self.clients.now();
        let stream = self.clients.net.connect(CLIENTS, host, REDIS_PORT).await;
        let mut open = Open {
            stream: BufReader::new(stream.ok()?),
            node: self.clients.nodes.of(host),
            connected,
        };
        let commands = [vec!["AUTH", API_KEY], vec!["CLIENT", "SETNAME", &self.name]];
        open.write(commands.into_iter()).await;
        let replies = [open.read().await, open.read().await];
        (replies == [RedisReply::Ok, RedisReply::Ok]).then_some(open)
    }
}

/// Returns the words of each command that an operation consists of.
fn lines(key: &str, op: &RedisOp) -> Vec<Vec<String>> {
    match op {
        RedisOp::Exec(_) => vec![
            vec!["MULTI".to_owned()],
            op.words(key),
            vec!["EXEC".to_owned()],
        ],
        _ => vec![op.words(key)],
    }
}

impl Open {
    async fn reply_to(&mut self, op: &RedisOp) -> RedisReply {
        if let RedisOp::Exec(_) = op {
            for _ in ["MULTI", "DEL"] {
                let reply = self.read().await;
                if reply != RedisReply::Ok {
                    return reply;
                }
            }
        }
        self.read().await
    }

    /// Writes commands. If that fails, so does the next read.
    async fn write(&mut self, commands: impl Iterator<Item = Vec<impl AsRef<str>>>) {
        let mut text = String::new();
        for words in commands {
            let _ = write!(text, "*{}\r\n", words.len());
            for word in words.iter().map(AsRef::as_ref) {
                let _ = write!(text, "${}\r\n{word}\r\n", word.len());
            }
        }
        let _ = self.stream.write_all(text.as_bytes()).await;
    }

    async fn read(&mut self) -> RedisReply {
        let mut line = self.line().await;
        // The reply to a transaction is an array with one element.
        if line.as_deref() == Some("*1") {
            line = self.line().await;
        }
        let Some(line) = line else {
            return RedisReply::Closed;
        };
        match line.split_at(1) {
            ("+", "OK" | "QUEUED") => RedisReply::Ok,
            ("-", error) => RedisReply::Error(error.to_owned()),
            (":", number) => RedisReply::Integer(number.parse().expect("an integer reply")),
            ("$" | "*", "-1") => RedisReply::Null,
            ("$", length) => self.line().await.map_or(RedisReply::Closed, |text| {
                assert_eq!(text.len().to_string(), length, "the length of {text:?}");
                RedisReply::Text(text)
            }),
            _ => panic!("unexpected reply: {line:?}"),
        }
    }

    /// Returns the next whole line, without its end.
    async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await.ok()?;
        line.strip_suffix("\r\n").map(str::to_owned)
    }
}
