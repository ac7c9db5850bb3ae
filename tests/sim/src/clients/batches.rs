//! `POST /v1/batch`. The concurrent operations of all clients with one API key share a request.
//!
//! The first client opens a batch, waits briefly for others, and sends it on its own connection.
//! Each client records its own operation, as it records a single request.

pub(super) mod malformed;
mod transport;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use evermind_checker::history::numbering::numbered;
use evermind_checker::history::{NoReply, Op, Reply};
use tokio::time::sleep;

use self::malformed::Malformed;
use self::transport::Member;
use super::exchange::Exchange;
use super::request::ClientRequest;
use crate::net::HostId;
use crate::rng::Rng;

/// The longest time for which an open batch waits for more operations, in ms.
const GATHER_MS_MAX: u64 = 30;

/// The batches that are open, and the counters of all batches.
pub struct Batches {
    rng: Rng,
    /// Share of the operations that go into a batch, in parts per thousand.
    per_mille: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The operations of each open batch, by the secret of its API key.
    open: BTreeMap<String, Vec<Member>>,
    /// The malformed operations; empty until their single responses are known.
    malformed: Vec<Malformed>,
    reached: BTreeMap<String, u64>,
}

impl Batches {
    /// Draws the share of the operations that are batched.
    pub fn new(rng: Rng) -> Self {
        Self {
            per_mille: rng.pick(&[200, 400, 700]),
            rng,
            state: Mutex::default(),
        }
    }

    /// The coverage counters of batching.
    pub fn reached(&self) -> BTreeMap<String, u64> {
        self.state().reached.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count(&self, name: &str) {
        let name = format!("batch {name}");
        *self.state().reached.entry(name).or_default() += 1;
    }

    /// Counts the features of an operation that succeeded in a batch with other operations.
    fn count_success(&self, request: &ClientRequest, reply: &Reply) {
        self.count(match reply {
            Reply::Granted { .. } => "acquire",
            Reply::Extended { .. } => "extend",
            Reply::Released => "release",
            Reply::SessionOpen(_) => "keep-alive",
            _ => return,
        });
        match request.idempotency.as_deref().map(numbered) {
            Some(Some(_)) => self.count("numbered operation"),
            Some(None) => self.count("Idempotency-Key"),
            None => {}
        }
        if !request.options.keys.is_empty() {
            self.count("operation on several keys");
        }
    }
}

impl Exchange<'_> {
    /// Sends an operation in a batch or as a single request, at random.
    pub(super) async fn invoke_either_way(
        &mut self,
        node: HostId,
        request: &mut ClientRequest,
        within: Duration,
    ) -> Option<Reply> {
        let Batches { rng, per_mille, .. } = &*self.clients.batches;
        if rng.chance(*per_mille) {
            self.invoke_in_batch(node, request, within).await
        } else {
            Some(self.invoke(node, request, within).await)
        }
    }

    /// Sends operations of the first API key as a batch of their own, and repeats none.
    pub(super) async fn invoke_as_batch(
        &mut self,
        node: HostId,
        requests: &mut [ClientRequest],
        within: Duration,
    ) -> Vec<Reply> {
        let clients = self.clients;
        let member = |request: &ClientRequest| {
            let operation = request.batch_operation(&clients.numbering);
            let operation = operation.expect("a batch can hold this operation");
            Member::new(operation, request.prefers_async, within)
        };
        let (members, results): (_, Vec<_>) = requests.iter().map(member).unzip();
        let api_key = clients.issued.api_key_of(false, clients.now());
        self.send_batch(node, &api_key.secret, members).await;
        let mut replies = Vec::new();
        for (request, result) in requests.iter_mut().zip(results) {
            let result = result.await.expect("every member is answered");
            let answer = result.read(request);
            replies.push(self.record(result.sent, request, api_key.clone(), answer));
        }
        replies
    }

    /// Sends an operation in the open batch of its API key, or in a new batch to `node`. An
    /// operation that cannot be batched is sent alone. Repeats a queued acquire as a single request,
    /// or returns `None` to abandon it.
    pub(super) async fn invoke_in_batch(
        &mut self,
        node: HostId,
        request: &mut ClientRequest,
        within: Duration,
    ) -> Option<Reply> {
        let (clients, batches) = (self.clients, &*self.clients.batches);
        let Some(operation) = request.batch_operation(&clients.numbering) else {
            return Some(self.invoke(node, request, within).await);
        };
        let api_key = clients.issued.api_key_of(request.tenant, clients.now());
        let (member, result) = Member::new(operation, request.prefers_async, within);
        if batches.join(&api_key.secret, member) {
            sleep(Duration::from_millis(batches.rng.between(1, GATHER_MS_MAX))).await;
            let members = batches.state().open.remove(&api_key.secret);
            let members = members.expect("only its opener sends a batch");
            self.send_batch(node, &api_key.secret, members).await;
        }
        let result = result.await.expect("the opener answers every member");
        let (sent, answer) = (result.sent, result.read(request));
        if result.members > 1 {
            batches.count_success(request, &answer.reply);
        }
        let is_queued = answer.no_reply == Some(NoReply::Queued);
        let reply = self.record(sent, request, api_key, answer);
        if !is_queued || !matches!(request.op, Op::Acquire { .. }) {
            return Some(reply);
        }
        match batches.rng.between(0, 99) {
            0..6 => {
                batches.count("queued and never repeated");
                return None;
            }
            // The repeat races with the end of the kept position.
            6..10 => sleep(Duration::from_millis(batches.rng.between(950, 1_050))).await,
            10..25 => sleep(Duration::from_millis(batches.rng.between(1, 300))).await,
            _ => {}
        }
        let node = if batches.rng.chance(800) {
            sent.node
        } else {
            clients.any_node(&batches.rng)
        };
        let reply = self.invoke(node, request, within).await;
        if matches!(reply, Reply::Granted { .. }) {
            batches.count("queued, repeated and granted");
        }
        Some(reply)
    }
}

impl Batches {
    /// Adds an operation to the open batch of an API key. Returns `true` if that opens the batch.
    fn join(&self, secret: &str, member: Member) -> bool {
        let mut state = self.state();
        let members = state.open.entry(secret.to_owned()).or_default();
        members.push(member);
        members.len() == 1
    }
}
