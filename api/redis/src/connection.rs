//! Serves one connection: reads the commands that have arrived, executes them, and writes their
//! replies in order.
//!
//! Nothing is read while commands run or replies are blocked, so a connection buffers at most one
//! read and one incomplete command.

mod lanes;
mod listener;
mod output;
mod quantum;
mod role;
mod session;
mod subscriptions;

use std::future::Future;
use std::io;
use std::sync::Arc;

use evermind_admission::limits::REDIS_COMMANDS;
use evermind_api::{Backend, GatewayClient, Problem, Socket};
use futures_util::FutureExt as _;
use tokio::io::AsyncReadExt as _;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::lanes::{Admission, Demand};
pub(crate) use self::listener::Listener;
use self::output::Close;
use self::quantum::Quantum;
use self::role::Role;
use self::session::Session;
use self::subscriptions::Notice;
use crate::error::Error;
use crate::resp::{self, Frame, Reply};
use crate::scripts::SCRIPT_TIMEOUT;

/// The most bytes that one read takes from the socket.
const READ_BYTES_MAX: usize = 16 * 1024;

pub(crate) async fn serve<B: Backend, S: Socket>(
    opening: impl Future<Output = io::Result<S>>,
    client: GatewayClient<B>,
    listener: Arc<Listener<B>>,
) {
    let evicted = client.evicted();
    let serving = async {
        let opening = timeout(listener.gateway.limits().head_timeout, opening);
        // A handshake that fails is as normal as a malformed command.
        let Some(Ok(Ok(socket))) = listener.stopping.run_until_cancelled(opening).await else {
            return;
        };
        let mut session = Session::new(Arc::clone(&listener), client, socket);
        let Err(Close) = serve_commands(&mut session).await;
        session.output.close().await;
    };
    tokio::select! {
        biased;
        () = serving => {}
        () = evicted => {}
    }
}

async fn serve_commands<B: Backend, S: Socket>(
    session: &mut Session<B, S>,
) -> Result<std::convert::Infallible, Close> {
    if let Err(problem) = session.client.check_room() {
        return Err(refuse(session, &problem));
    }
    let mut input = Vec::new();
    loop {
        receive(session, &mut input).await?;
        let quantum = Quantum::split(&input, session.client.tenant().is_some());
        let roles: Vec<_> = quantum
            .frames
            .iter()
            .map(|frame| session.role(frame))
            .collect();
        let admission = wait_until_ready(session, quantum.cost, &roles).await?;
        session.script_timeout = SCRIPT_TIMEOUT.saturating_sub(admission.waited);
        session.peers_deadline = Instant::now() + SCRIPT_TIMEOUT;
        execute(session, &quantum.frames, &roles, admission).await?;
        // `execute` checks the token before each command except a login. If the quantum had only
        // failed logins or empty lines, the token has not been checked yet.
        recheck_token(session).await?;
        if let Some(error) = quantum.error {
            let reply = Reply::Error(Error::invalid(error.to_string()));
            return Err(session.output.close_with(&reply));
        }
        session.output.flush().await?;
        input.drain(..quantum.len);
        if input.is_empty() {
            input.shrink_to(READ_BYTES_MAX);
        }
        if session.listener.stopping.is_cancelled() {
            return Err(Close);
        }
    }
}

/// Waits until the node has a leader, then in the lanes of the commands with these `roles`, and then
/// in the fair queue. Fails if the connection's API key is no longer valid, or the node cannot serve.
async fn wait_until_ready<B: Backend, S: Socket>(
    session: &mut Session<B, S>,
    cost: usize,
    roles: &[Option<Role>],
) -> Result<Admission, Close> {
    let waiting = async {
        let listener = &*session.listener;
        loop {
            listener.gateway.ready().await?;
            let mut admission = match Demand::of(&session.client, &listener.gateway, roles) {
                Some(demand) => listener.lanes.admit(demand).await,
                None => Admission::default(),
            };
            session.client.wait_to_start(cost).await?;
            drop(std::mem::take(&mut admission.turn));
            // A quantum that kept its lane during an election would make the next quanta wait for
            // the leader one after another.
            if let Some(ready) = listener.gateway.ready().now_or_never() {
                return ready.map(|()| admission);
            }
        }
    };
    let result = waiting.await;
    result.map_err(|problem| refuse(session, &problem))
}

/// Fails if the connection has a token that is no longer accepted.
async fn recheck_token<B: Backend, S: Socket>(session: &mut Session<B, S>) -> Result<(), Close> {
    let checked = session.client.recheck_token().await;
    checked.map_err(|problem| refuse(session, &problem))
}

fn refuse<B: Backend, S: Socket>(session: &mut Session<B, S>, problem: &Problem) -> Close {
    let error = match session.client.tenant() {
        Some(_) => problem.into(),
        None => Error::before_login(problem),
    };
    session.output.close_with(&Reply::Error(error))
}

/// Reads until `input` has a whole command or an error. Meanwhile, sends the messages of
/// subscriptions.
///
/// A client with a key may be idle for ever: many libraries fail a release on a pooled connection
/// that was closed. At the connection limit, idle connections are evicted. A client with a
/// token is disconnected when the token expires.
async fn receive<B: Backend, S: Socket>(
    session: &mut Session<B, S>,
    input: &mut Vec<u8>,
) -> Result<(), Close> {
    let limits = session.listener.gateway.limits();
    let body_timeout = limits.body_timeout;
    let idle_timeout = limits.idle_timeout;
    let has_key = session.client.tenant().is_some();
    let mut deadline = (!has_key).then(|| Instant::now() + limits.unauthenticated_idle_timeout);
    let expires_in = session.client.expires_in();
    let expiry = expires_in.and_then(|left| Instant::now().checked_add(left));
    while matches!(resp::parse(input), Ok(None)) {
        if !input.is_empty() {
            deadline.get_or_insert_with(|| Instant::now() + body_timeout);
        }
        input.reserve(READ_BYTES_MAX);
        let mut socket = (&mut session.output.socket).take(READ_BYTES_MAX as u64);
        let timed_out = async {
            match deadline.into_iter().chain(expiry).min() {
                Some(deadline) => sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        let listener = &*session.listener;
        tokio::select! {
            // Notices are last, because a busy lock always has one.
            biased;
            read = socket.read_buf(input) => if !matches!(read, Ok(1..)) {
                return Err(Close);
            },
            () = timed_out => return Err(Close),
            () = listener.stopping.cancelled() => return Err(Close),
            // A revoked licence would otherwise keep its share of the connections.
            () = sleep(idle_timeout) => if session.client.is_revoked() || session.client.recheck_token().await.is_err() {
                return Err(Close);
            },
            notice = session.subscriptions.next_notice(listener) => publish(session, notice).await?,
        }
    }
    Ok(())
}

/// Sends the messages of a notice.
async fn publish<B: Backend, S: Socket>(
    session: &mut Session<B, S>,
    notice: Notice,
) -> Result<(), Close> {
    let messages = match notice {
        Notice::Leader(messages) => messages,
        Notice::Locks(due_count) => {
            wait_until_ready(session, due_count.max(1), &[]).await?;
            recheck_token(session).await?;
            let wake_ups = session.subscriptions.take_wake_ups(&session.client);
            wake_ups.map_err(|error| session.output.close_with(&Reply::Error(error)))?
        }
    };
    for message in messages {
        session.output.send(message).await?;
    }
    session.output.flush().await
}

/// Executes commands in order. Lock commands that follow each other are decided together.
async fn execute<B: Backend, S: Socket>(
    session: &mut Session<B, S>,
    frames: &[Frame<'_>],
    roles: &[Option<Role>],
    admission: Admission,
) -> Result<(), Close> {
    let overload = admission
        .refuses_tries
        .then(|| Problem::from(REDIS_COMMANDS.refusal));
    if let Some(problem) = &overload {
        session.client.note_refusal(problem);
    }
    let mut pipeline = Vec::new();
    for (frame, &role) in frames.iter().zip(roles) {
        let Some((name, args)) = frame.words.split_first() else {
            continue;
        };
        // A client must be able to replace a token that is no longer accepted.
        let is_login = name.eq_ignore_ascii_case(b"AUTH") || name.eq_ignore_ascii_case(b"HELLO");
        if !is_login && let Err(problem) = session.client.recheck_token().await {
            session.run(&mut pipeline).await?;
            return Err(refuse(session, &problem));
        }
        if let Some(problem) = &overload
            && role == Some(Role::Poller)
            && !session.is_in_transaction()
        {
            session
                .refuse_try(&mut pipeline, problem, admission.waited)
                .await?;
        } else if let Some(call) = session.translate(name, args, role).await {
            pipeline.push(call);
        } else {
            session.run(&mut pipeline).await?;
            session.control(name, args).await?;
        }
    }
    session.run(&mut pipeline).await
}
