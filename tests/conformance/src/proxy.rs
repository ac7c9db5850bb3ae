//! The proxy of one case: one endpoint for each node. It records every request and applies rules.

mod message;
mod operations;
mod rule;

use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::message::Message;
use self::operations::{Operation, Operations};
use self::rule::Action;
pub(crate) use self::rule::Rule;
use crate::journal::{FILLER, Journal, Log, matches};

/// One case opens more than 1,000 connections at once.
const BACKLOG: u32 = 4_096;

/// Dropping the proxy closes its endpoints and connections.
pub(crate) struct Proxy {
    pub(crate) urls: Vec<String>,
    shared: Arc<Shared>,
    _listeners: JoinSet<()>,
}

struct Shared {
    journal: Arc<Journal>,
    /// The first rule that matches a request applies.
    rules: Mutex<Vec<Rule>>,
    /// Notified when a rule is lifted.
    lifted: watch::Sender<()>,
    /// The connections of the requests before this index are closed.
    cut_before: watch::Sender<usize>,
    /// The requests before this index get no more bytes.
    frozen_before: Mutex<usize>,
}

impl Proxy {
    pub(crate) fn start(
        runtime: &Runtime,
        nodes: &[SocketAddr],
        journal: Arc<Journal>,
    ) -> Result<Self> {
        let _context = runtime.enter();
        let shared = Arc::new(Shared {
            journal,
            rules: Mutex::default(),
            lifted: watch::Sender::new(()),
            cut_before: watch::Sender::new(0),
            frozen_before: Mutex::new(0),
        });
        let (mut urls, mut listeners) = (Vec::new(), JoinSet::new());
        for (endpoint, node) in nodes.iter().enumerate() {
            let socket = TcpSocket::new_v4()?;
            socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
            urls.push(format!("http://{}", socket.local_addr()?));
            let listener = socket.listen(BACKLOG)?;
            listeners.spawn(shared.clone().accept(listener, endpoint, *node));
        }
        Ok(Self {
            urls,
            shared,
            _listeners: listeners,
        })
    }

    pub(crate) fn add(&self, rule: Rule) {
        self.shared.rules.lock().push(rule);
    }

    /// Adds a rule that takes precedence over all others.
    pub(crate) fn add_first(&self, rule: Rule) {
        self.shared.rules.lock().insert(0, rule);
    }

    /// Removes the rules with this name. Fails if there is none.
    pub(crate) fn lift(&self, name: &str) -> Result<()> {
        ensure!(self.shared.has_rule(name), "no rule is named {name}");
        self.shared.rules.lock().retain(|rule| rule.name != name);
        self.shared.lifted.send_replace(());
        Ok(())
    }

    /// Closes the connections of all open requests.
    pub(crate) fn cut(&self) {
        let count = self.shared.journal.len(Log::Requests);
        self.shared.cut_before.send_replace(count);
    }

    /// Makes all open requests silent, as a suspended node does.
    pub(crate) fn freeze(&self) {
        *self.shared.frozen_before.lock() = self.shared.journal.len(Log::Requests);
    }
}

impl Shared {
    fn has_rule(&self, name: &str) -> bool {
        self.rules.lock().iter().any(|rule| rule.name == name)
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, endpoint: usize, node: SocketAddr) {
        let mut connections = JoinSet::new();
        while let Ok((client, _)) = listener.accept().await {
            connections.spawn(self.clone().serve(client, endpoint, node));
        }
    }

    /// Serves the requests of one connection. An error closes the connection.
    async fn serve(
        self: Arc<Self>,
        client: TcpStream,
        endpoint: usize,
        node: SocketAddr,
    ) -> Result<()> {
        client.set_nodelay(true)?;
        let (from_client, mut to_client) = client.into_split();
        let mut from_client = BufReader::new(from_client);
        let mut cut_before = self.cut_before.subscribe();
        let mut connection = None;
        loop {
            let request = Message::read(&mut from_client).await?;
            let operations = self.admit(request, endpoint, &mut connection);
            let (index, rule) = (operations.all[0].index, operations.rule());
            let cut_after = rule.cut_after.map_or(Duration::MAX, Duration::from_millis);
            let is_usable = tokio::select! {
                biased;
                result = self.exchange(&operations, &rule, node, &mut to_client) => result.is_ok(),
                // The client disconnected. Dropping the exchange passes that on to the node.
                _ = from_client.fill_buf() => false,
                _ = cut_before.wait_for(|before| index < *before) => false,
                () = sleep(cut_after) => false,
            };
            self.note_time(&operations, "closed");
            ensure!(is_usable, "closed");
        }
    }

    fn note_time(&self, operations: &Operations, field: &str) {
        let now = self.journal.now();
        for operation in &operations.all {
            self.journal.note(operation.index, field, json!(now));
        }
    }

    /// Records the operations of a request, and selects their rules. The first request of a
    /// connection gives it its number.
    fn admit(
        &self,
        request: Message,
        endpoint: usize,
        connection: &mut Option<usize>,
    ) -> Operations {
        let entries = request.entries(endpoint);
        let is_batch = entries[0]["batched"] == true;
        let mut rules = self.rules.lock();
        let first = self.journal.len(Log::Requests);
        let all = entries.into_iter().map(|mut entry| {
            if entry["body"]["key"] == FILLER || entry["query"]["key"] == FILLER {
                entry = json!({"path": FILLER, "target": FILLER});
            }
            entry["request"] = json!(first);
            entry["connection"] = json!(connection.get_or_insert(first));
            let rule = take_rule(&mut rules, &entry);
            if let Some(rule) = &rule {
                entry["rule"] = json!(rule.name);
            }
            let index = self.journal.add(Log::Requests, entry);
            Operation::new(index, rule.unwrap_or_default(), is_batch)
        });
        Operations {
            request,
            all: all.collect(),
            is_batch,
        }
    }

    async fn exchange(
        &self,
        operations: &Operations,
        rule: &Rule,
        node: SocketAddr,
        to_client: &mut OwnedWriteHalf,
    ) -> Result<()> {
        sleep(Duration::from_millis(rule.delay_request)).await;
        if let Some(refusal) = rule.wrong_cluster(operations.request.cluster()) {
            let refusal = Message::of_reply(&refusal);
            return self.respond(operations, rule, refusal, to_client).await;
        }
        match (rule.then, &rule.reply) {
            (Some(Action::DropRequest), _) => bail!("dropped"),
            (Some(Action::Hang), _) => pending().await,
            (None, Some(reply)) => {
                return (self.respond(operations, rule, Message::of_reply(reply), to_client)).await;
            }
            _ => {}
        }
        let mut node = BufReader::new(TcpStream::connect(node).await?);
        let mut response = Message::ok(&json!([]));
        if let Some(mut request) = operations.for_node() {
            if rule.cluster.is_some() {
                request.set_cluster("-");
            }
            node.write_all(&request.bytes("keep-alive")).await?;
            response = Message::read(&mut node).await?;
        }
        for (index, mut result) in operations.node_results(&response) {
            self.journal.note(index, "response", result["body"].take());
            self.journal.note(index, "status", result["status"].take());
        }
        operations.rewrite(&mut response);
        sleep(Duration::from_millis(rule.delay_response)).await;
        match (rule.then, &rule.reply) {
            (Some(Action::DropResponse), None) => bail!("dropped"),
            (Some(Action::DropResponse), Some(reply)) => response = Message::of_reply(reply),
            (Some(Action::Buffer), _) => {
                let mut lifted = self.lifted.subscribe();
                lifted.wait_for(|()| !self.has_rule(&rule.name)).await?;
            }
            _ => {}
        }
        let is_stream = response.is_stream();
        self.respond(operations, rule, response, to_client).await?;
        if !is_stream {
            return Ok(());
        }
        // A stream lasts until either side closes its connection.
        loop {
            let bytes = node.fill_buf().await?.to_vec();
            ensure!(!bytes.is_empty(), "closed");
            node.consume(bytes.len());
            self.hang_if_frozen(operations).await;
            to_client.write_all(&bytes).await?;
        }
    }

    async fn respond(
        &self,
        operations: &Operations,
        rule: &Rule,
        mut response: Message,
        to: &mut OwnedWriteHalf,
    ) -> Result<()> {
        if let Some(cluster) = &rule.cluster {
            response.set_cluster(cluster);
            response.add_ancestors(&rule.ancestors);
        }
        self.hang_if_frozen(operations).await;
        for (index, mut result) in operations.client_results(&response) {
            self.journal.note(index, "status", result["status"].take());
        }
        self.note_time(operations, "answered");
        let connection = if response.is_stream() {
            "close"
        } else {
            "keep-alive"
        };
        Ok(to.write_all(&response.bytes(connection)).await?)
    }

    async fn hang_if_frozen(&self, operations: &Operations) {
        if operations.all[0].index < *self.frozen_before.lock() {
            pending::<()>().await;
        }
    }
}

/// Returns the first rule that applies to a journal entry, and counts that use of it.
fn take_rule(rules: &mut [Rule], entry: &Value) -> Option<Rule> {
    let rule = rules.iter_mut().find(|rule| {
        let mut fields = rule.when.iter();
        rule.times != Some(0) && fields.all(|(name, pattern)| matches(pattern, &entry[name]))
    })?;
    rule.times = rule.times.map(|times| times - 1);
    Some(rule.clone())
}
