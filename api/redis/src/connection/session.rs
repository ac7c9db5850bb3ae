//! The state of a connection, and the execution of its calls.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use evermind_api::{Backend, GatewayClient, Intent, Problem, Socket};
use evermind_lock::conditional::TargetState;
use evermind_lock::names::Owner;
use evermind_protocol::Code;

use super::listener::Listener;
use super::output::{Close, Output};
use super::subscriptions::Subscriptions;
use crate::call::{Body, Call};
use crate::data::Data;
use crate::multi::{Queue, Watched};
use crate::resp::Reply;
use crate::rounds::{Progress, Rounds};
use crate::scripts::SCRIPT_TIMEOUT;

/// A value of this many bytes is taken for a random token, which no second client has.
const TOKEN_BYTES_MIN: usize = 16;

pub(super) struct Session<B, S> {
    pub(super) listener: Arc<Listener<B>>,
    pub(super) client: GatewayClient<B>,
    pub(super) output: Output<S>,
    pub(super) id: i64,
    /// The database from `SELECT`.
    pub(super) database: u16,
    /// The name from `CLIENT SETNAME`.
    pub(super) owner: Option<Owner>,
    pub(super) subscriptions: Subscriptions,
    pub(super) watched: Watched,
    /// The transaction, from `MULTI` until `EXEC` or `DISCARD`.
    pub(super) queue: Option<Queue>,
    /// The time for which the current turn may still wait to compile and run its scripts.
    pub(super) script_timeout: Duration,
    /// The time from which the current turn no longer waits for the peers to find or share a script.
    pub(super) peers_deadline: tokio::time::Instant,
}

impl<B: Backend, S: Socket> Session<B, S> {
    pub(super) fn new(listener: Arc<Listener<B>>, client: GatewayClient<B>, socket: S) -> Self {
        Self {
            output: Output::new(socket, listener.gateway.limits().write_timeout),
            id: 1 + listener.last_id.fetch_add(1, Ordering::Relaxed),
            listener,
            client,
            database: 0,
            owner: None,
            subscriptions: Subscriptions::default(),
            watched: Watched::default(),
            queue: None,
            script_timeout: SCRIPT_TIMEOUT,
            peers_deadline: tokio::time::Instant::now(),
        }
    }

    /// Decides `calls`, which it empties, and sends their replies.
    pub(super) async fn run(&mut self, calls: &mut Vec<Call<'_>>) -> Result<(), Close> {
        if calls.is_empty() {
            return Ok(());
        }
        let began = Instant::now();
        let mut calls: Vec<_> = calls.drain(..).map(Progress::new).collect();
        let _permits = match self.client.begin(calls.len()).await {
            Ok(mut pipeline) => {
                let mut rounds = Rounds {
                    pipeline: &mut pipeline,
                    scripts: &self.listener.scripts,
                    owner: self.owner.as_ref(),
                    script_timeout: &mut self.script_timeout,
                };
                rounds.run(&mut calls).await;
                Some(pipeline.finish())
            }
            Err(problem) => {
                for progress in &mut calls {
                    progress.intent = Some(progress.call.intent(None));
                    progress.reply = Some(Err(problem.clone()));
                }
                None
            }
        };
        let duration = began.elapsed();
        for progress in &calls {
            self.count(progress, duration);
        }
        let mut after = Ok(());
        for mut progress in calls {
            let reply = match progress.reply.take().expect("every call is finished") {
                Ok(reply) => reply,
                Err(problem)
                    if evermind_lock::mutant!(UnknownOutcomeAsNull)
                        && problem.code() == Code::OutcomeUnknown =>
                {
                    Reply::Null
                }
                // Any reply would be taken for a refusal. Clients know that a lost connection is not.
                Err(problem) if problem.code() == Code::OutcomeUnknown => return Err(Close),
                Err(problem) => {
                    after = after.and(close_if_unfit(&problem));
                    Reply::Error((&problem).into())
                }
            };
            let reply = self.note_states(&progress, reply);
            self.output.send(reply).await?;
        }
        after
    }

    /// Updates the watched keys after a call, and returns its reply.
    fn note_states(&mut self, progress: &Progress<'_>, reply: Reply) -> Reply {
        let is_watch = matches!(progress.call.body, Body::Watch(_));
        let found = progress.call.targets().keys().zip(&progress.states);
        let observed = self.watched.observe(found, is_watch);
        let reply = observed.map_or_else(Reply::Error, |()| reply);
        if is_watch && reply != Reply::OK {
            self.watched.spoil();
        }
        reply
    }

    /// Counts a finished call with the outcome that the same request has over HTTP.
    fn count(&self, progress: &Progress<'_>, duration: Duration) {
        if let (Body::Script { script, .. }, Some(Ok(Reply::Error(error)))) =
            (&progress.call.body, &progress.reply)
        {
            self.listener.report_if_refused(&self.client, script, error);
        }
        let Some(intent) = progress.intent else {
            return;
        };
        let is_watch = matches!(progress.call.body, Body::Watch(_));
        let intent = if is_watch { Intent::Read } else { intent };
        let failure = match (&progress.reply, intent) {
            (Some(Err(problem)), _) => Some(problem.code()),
            _ if progress.has_written => None,
            (_, Intent::Read) => None,
            (_, Intent::Acquire) => {
                self.warn_if_own_lock(progress);
                Some(Code::LockHeld)
            }
            _ if progress.states.contains(&TargetState::Free) => Some(Code::LockNotFound),
            _ => Some(Code::NotOwner),
        };
        self.client.count(intent, failure, duration);
    }

    /// Logs the pattern of a Redlock client that takes the nodes for independent servers.
    fn warn_if_own_lock(&self, failed: &Progress<'_>) {
        let mut found = failed.call.targets().values().zip(&failed.states);
        let is_own = found.any(|pair| match pair {
            (Some(tried), TargetState::Stored { value, .. }) => {
                tried.value == *value && Data::decode(value).holder().len() >= TOKEN_BYTES_MIN
            }
            _ => false,
        });
        if is_own
            && let Some(tenant) = self.client.tenant()
            && let Some(times) = self.listener.warnings.due((tenant.clone(), "redlock"))
        {
            tracing::warn!(
                %tenant,
                client = %self.client.address(),
                times,
                "a Redis client failed to acquire a lock that has its own value, perhaps because it repeated a command; hint: give a Redlock library one client, not one for each node; logged at most once a minute for each tenant"
            );
        }
    }
}

/// Closes the connection to a node that cannot decide, so that the client looks for another.
pub(super) fn close_if_unfit(problem: &Problem) -> Result<(), Close> {
    if problem.is_node_unfit() {
        return Err(Close);
    }
    Ok(())
}
