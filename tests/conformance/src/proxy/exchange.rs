//! One request and its response, with the faults of its rule.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::time::sleep;

use super::message::{EVERMIND_PREFER, Message, PREFER};
use super::operations::Operations;
use super::rule::{Action, Role, Rule};
use super::shared::Shared;

pub(super) struct Exchange<'a> {
    pub(super) shared: &'a Shared,
    pub(super) operations: &'a Operations,
    pub(super) rule: &'a Rule,
    pub(super) to_client: &'a mut OwnedWriteHalf,
    /// The client has the head of a 202, so only the body remains to be sent.
    pub(super) is_accepted: bool,
}

impl Exchange<'_> {
    /// Answers the request. An error closes the connection.
    pub(super) async fn run(mut self, node: SocketAddr) -> Result<()> {
        let rule = self.rule;
        sleep(Duration::from_millis(rule.delay_request)).await;
        if let Some(refusal) = rule.wrong_cluster(self.operations.request.cluster()) {
            return self.respond(Message::of_reply(&refusal)).await;
        }
        if !rule.reaches_node() {
            return self.deliver(None).await;
        }
        let mut node = BufReader::new(TcpStream::connect(node).await?);
        let response = self.forward(&mut node).await?;
        let is_stream = response.is_stream() && rule.reply.is_none();
        self.deliver(Some(response)).await?;
        if !is_stream {
            return Ok(());
        }
        // A stream lasts until either side closes its connection.
        loop {
            let bytes = node.fill_buf().await?.to_vec();
            ensure!(!bytes.is_empty(), "closed");
            node.consume(bytes.len());
            self.shared.hang_if_frozen(self.operations).await;
            self.to_client.write_all(&bytes).await?;
        }
    }

    /// Returns the node's response, with the rules' patches. Passes on the head of a 202, and
    /// heartbeats, at once.
    async fn forward(&mut self, node: &mut BufReader<TcpStream>) -> Result<Message> {
        let mut response = Message::ok(&json!([]));
        if let Some(mut request) = self.operations.for_node() {
            if self.rule.cluster.is_some() {
                request.set_cluster("-");
            }
            if self.rule.role != Role::Real && !request.is_acquire() {
                request.set_header(PREFER, None);
            }
            node.write_all(&request.bytes("keep-alive")).await?;
            response = Message::read(node).await?;
        }
        if response.status() == Some(202) && response.is_stream() {
            let is_hidden = self.operations.request.is_acquire() && self.rule.hides_heartbeats();
            if !is_hidden {
                self.accept(response.clone()).await?;
            }
            while response.is_stream() {
                if response.read_chunk(node).await? == b" " && !is_hidden {
                    self.send_heartbeat().await?;
                }
            }
        }
        let journal = &self.shared.journal;
        for (index, mut result) in self.operations.node_results(&response) {
            journal.note(index, "response", result["body"].take());
            journal.note(index, "status", result["status"].take());
        }
        self.operations.rewrite(&mut response);
        Ok(response)
    }

    /// Sends the node's response, or the rule's substitute for it.
    async fn deliver(&mut self, of_node: Option<Message>) -> Result<()> {
        let rule = self.rule;
        // The node has already answered, so no later request can overtake the release.
        let request = &self.operations.request;
        let is_queued = rule.then == Some(Action::Queue) && request.is_acquire();
        let is_accepted = is_queued || rule.accept && !request.is_acquire();
        if is_accepted && !self.is_accepted && request.header(PREFER).is_some() {
            let head = Message::accepted(rule.accept_headers.clone());
            self.accept(head).await?;
        }
        if is_queued && self.is_accepted {
            loop {
                self.send_heartbeat().await?;
                sleep(Duration::from_secs(1)).await;
            }
        }
        sleep(Duration::from_millis(rule.delay_response)).await;
        match rule.then {
            Some(Action::Hang) => pending().await,
            Some(Action::Buffer) => self.shared.until_lifted(&rule.name).await?,
            _ => {}
        }
        let of_node = of_node.filter(|_| rule.then != Some(Action::DropResponse));
        match rule.reply.as_ref().map(Message::of_reply).or(of_node) {
            Some(response) => self.respond(response).await,
            None => bail!("dropped"),
        }
    }

    async fn accept(&mut self, mut head: Message) -> Result<()> {
        self.set_headers(&mut head);
        self.shared.hang_if_frozen(self.operations).await;
        self.shared.note_time(self.operations, "accepted");
        self.is_accepted = true;
        Ok(self.to_client.write_all(&head.bytes("keep-alive")).await?)
    }

    async fn send_heartbeat(&mut self) -> Result<()> {
        self.shared.hang_if_frozen(self.operations).await;
        Ok(self.to_client.write_all(b"1\r\n \r\n").await?)
    }

    async fn respond(&mut self, mut response: Message) -> Result<()> {
        self.set_headers(&mut response);
        self.shared.hang_if_frozen(self.operations).await;
        let journal = &self.shared.journal;
        for (index, mut result) in self.operations.client_results(&response) {
            journal.note(index, "status", result["status"].take());
        }
        self.shared.note_time(self.operations, "answered");
        let bytes = if self.is_accepted {
            response.chunks()
        } else if response.is_stream() {
            response.bytes("close")
        } else {
            response.bytes("keep-alive")
        };
        Ok(self.to_client.write_all(&bytes).await?)
    }

    fn set_headers(&self, response: &mut Message) {
        if let Some(cluster) = &self.rule.cluster {
            response.set_cluster(cluster);
            response.add_ancestors(&self.rule.ancestors);
        }
        match self.rule.role {
            Role::Leader => response.set_header(EVERMIND_PREFER, Some("this-node")),
            Role::Follower => response.set_header(EVERMIND_PREFER, None),
            Role::Real => {}
        }
    }
}
