//! The state of a connection, and the execution of its commands.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use evermind_api::{Backend, GatewayClient, Operation, Problem, Socket};
use evermind_lock::conditional::{Compared, Effect, Expected, When};
use evermind_protocol::Code;

use super::listener::Listener;
use super::output::{Close, Output};
use super::subscriptions::Subscriptions;
use crate::commands;
use crate::error::Error;
use crate::lock_command::{LockCommand, Scope};
use crate::resp::{Reply, integer, is};
use crate::scripts::Script;

/// A value of this many bytes is taken for a random token, which no second client has.
const TOKEN_BYTES_MIN: usize = 16;

pub(super) struct Session<B, S> {
    pub(super) listener: Arc<Listener<B>>,
    pub(super) client: GatewayClient<B>,
    pub(super) output: Output<S>,
    pub(super) id: i64,
    pub(super) scope: Scope,
    pub(super) subscriptions: Subscriptions,
    /// True from `MULTI` until `EXEC` or `DISCARD`. Refusing `MULTI` itself would let the commands
    /// that are pipelined behind it run.
    pub(super) is_in_transaction: bool,
}

impl<B: Backend, S: Socket> Session<B, S> {
    pub(super) fn new(listener: Arc<Listener<B>>, client: GatewayClient<B>, socket: S) -> Self {
        Self {
            output: Output::new(socket, listener.gateway.limits().write_timeout),
            id: 1 + listener.last_id.fetch_add(1, Ordering::Relaxed),
            listener,
            client,
            scope: Scope::default(),
            subscriptions: Subscriptions::default(),
            is_in_transaction: false,
        }
    }

    /// Translates a command on keys or the call of a script. Returns `None` for other commands, and
    /// if the connection may not send such commands now.
    pub(super) fn translate(
        &self,
        name: &[u8],
        args: &[&[u8]],
    ) -> Option<Result<LockCommand, Error>> {
        if self.is_in_transaction || self.client.tenant().is_none() {
            None
        } else if is(name, "EVALSHA") {
            let find = |sha1| self.find_script(sha1).ok_or(Error::NoScript);
            Some(self.call_script("evalsha", args, find))
        } else if is(name, "EVAL") {
            Some(self.call_script("eval", args, |source| Ok(self.load_script(source)?.1)))
        } else {
            commands::translate(&self.scope, name, args)
        }
    }

    /// `EVAL script count key… arg…`
    fn call_script<'a>(
        &self,
        command: &'static str,
        args: &[&'a [u8]],
        find: impl FnOnce(&'a [u8]) -> Result<&'static Script, Error>,
    ) -> Result<LockCommand, Error> {
        let [script, count, rest @ ..] = args else {
            return Err(Error::Arity(command));
        };
        let count = usize::try_from(integer(count)?)
            .map_err(|_| Error::invalid("Number of keys can't be negative"))?;
        let (keys, args) = rest.split_at_checked(count).ok_or(Error::invalid(
            "Number of keys can't be greater than number of args",
        ))?;
        find(script)?.call(&self.scope, keys, args)
    }

    pub(super) fn find_script(&self, sha1: &[u8]) -> Option<&'static Script> {
        self.listener.scripts.find(self.client.tenant()?, sha1)
    }

    /// Recognises a script, and returns it with its SHA-1.
    pub(super) fn load_script(&self, source: &[u8]) -> Result<(String, &'static Script), Error> {
        let tenant = self.client.tenant().ok_or(Error::NoAuth)?;
        let listener = &self.listener;
        listener.scripts.load(tenant, source).map_err(|unknown| {
            listener.gateway.count_unknown_script();
            if let Some(times) = listener.warnings.due((tenant.clone(), "script")) {
                tracing::warn!(
                    %tenant,
                    client = %self.client.address(),
                    sha1 = unknown.sha1,
                    times,
                    "a Redis client sent a script that is not a known lock script; logged at most once a minute for each tenant"
                );
            }
            unknown.error
        })
    }

    /// Decides `commands`, which it empties, and sends their replies.
    pub(super) async fn run(&mut self, commands: &mut Vec<LockCommand>) -> Result<(), Close> {
        if commands.is_empty() {
            return Ok(());
        }
        let (operations, renderers): (Vec<_>, Vec<_>) = commands
            .drain(..)
            .map(|LockCommand { operation, render }| {
                let is_try = is_try_with_token(&operation);
                (operation, (render, is_try))
            })
            .unzip();
        let outcomes = match self.client.run(operations).await {
            Ok(outcomes) => outcomes,
            Err(problem) => {
                for _ in renderers {
                    self.output.send(Reply::Error((&problem).into())).await?;
                }
                return close_if_unfit(&problem);
            }
        };
        let mut after = Ok(());
        for (outcome, (render, is_try)) in outcomes.each.iter().zip(renderers) {
            let reply = match outcome {
                Ok(compared) => {
                    if is_try {
                        self.warn_if_own_lock(compared);
                    }
                    render(compared)
                }
                Err(problem)
                    if evermind_lock::mutant!(UnknownOutcomeAsNull)
                        && problem.code() == Code::OutcomeUnknown =>
                {
                    Reply::Null
                }
                // Any reply would be taken for a refusal. Clients know that a lost connection is not.
                Err(problem) if problem.code() == Code::OutcomeUnknown => return Err(Close),
                Err(problem) => {
                    after = after.and(close_if_unfit(problem));
                    Reply::Error(problem.into())
                }
            };
            self.output.send(reply).await?;
        }
        after
    }

    /// Logs the pattern of a Redlock client that takes the nodes for independent servers.
    fn warn_if_own_lock(&self, compared: &Compared) {
        if compared.equal > 0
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

fn is_try_with_token(operation: &Operation) -> bool {
    matches!(
        (&operation.expected, &operation.effect),
        (Expected::Value(value), Effect::Put(put))
            if put.when == When::Absent && value.as_bytes().len() >= TOKEN_BYTES_MIN
    )
}
