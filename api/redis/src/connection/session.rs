//! The state of a connection, and the execution of its commands.
//!
//! A command takes one of two paths. If it uses keys, as `SET` and `EVAL` do,
//! [`Session::translate`] makes it a [`Call`], and [`Session::run`] decides consecutive calls
//! together. Any other command, such as `AUTH` or `PING`, goes to [`Session::control`].

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use evermind_admission::Priority;
use evermind_api::{Backend, GatewayClient, Intent, Problem, Socket};
use evermind_lock::command::{KeyId, LicenceId};
use evermind_lock::conditional::TargetState;
use evermind_lock::names::Owner;
use evermind_protocol::Code;
use tokio::time::{Instant, timeout_at};

use super::listener::Listener;
use super::output::{Close, Output};
use super::role::Role;
use super::subscriptions::{Kind, Subscriptions};
use crate::call::{Body, Call};
use crate::commands::Command;
use crate::data::Data;
use crate::error::{Error, quoted};
use crate::multi::{Queue, Watched};
use crate::names::{database, lock_key};
use crate::resp::{Frame, Protocol, Reply, integer, is};
use crate::rounds::{Progress, Rounds};
use crate::scripts::{SCRIPT_TIMEOUT, Script, Wait, parse_sha1, sha1_of};

/// A value of this many bytes is taken for a random token, which no second client has.
const TOKEN_BYTES_MIN: usize = 16;

/// The version of Redis whose lock commands this listener has. Clients choose commands by it.
const REDIS_VERSION: &str = "8.4.0";

pub(super) struct Session<B, S> {
    pub(super) listener: Arc<Listener<B>>,
    pub(super) client: GatewayClient<B>,
    pub(super) output: Output<S>,
    id: i64,
    /// The database from `SELECT`.
    database: u16,
    /// The name from `CLIENT SETNAME`.
    owner: Option<Owner>,
    pub(super) subscriptions: Subscriptions,
    watched: Watched,
    /// The transaction, from `MULTI` until `EXEC` or `DISCARD`.
    queue: Option<Queue>,
    /// The time for which the current quantum may still wait to compile and run its scripts.
    pub(super) script_timeout: Duration,
    /// The time from which the current quantum no longer waits for the peers to find or share a
    /// script.
    pub(super) peers_deadline: Instant,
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
            peers_deadline: Instant::now(),
        }
    }

    /// Returns the role of a command that has yet to run; `None` if it uses no keys.
    pub(super) fn role(&self, frame: &Frame<'_>) -> Option<Role> {
        Role::of(&frame.words, |name| {
            let key = lock_key(self.database, name).ok()?;
            self.client.state_of(&key).ok()
        })
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.queue.is_some()
    }

    /// Refuses a try that has `waited` without a run. Its reply follows those of the earlier `calls`.
    pub(super) async fn refuse_try(
        &mut self,
        calls: &mut Vec<Call<'_>>,
        problem: &Problem,
        waited: Duration,
    ) -> Result<(), Close> {
        self.client
            .count(Intent::Acquire, Some(problem.code()), waited);
        if calls.is_empty() {
            return self.output.send(Reply::Error(problem.into())).await;
        }
        let body = Body::Invalid(problem.into());
        calls.push(Call::new(body, self.database, Priority::Normal));
        Ok(())
    }

    /// Decides `calls`, which it empties, and sends their replies.
    pub(super) async fn run(&mut self, calls: &mut Vec<Call<'_>>) -> Result<(), Close> {
        if calls.is_empty() {
            return Ok(());
        }
        let began = std::time::Instant::now();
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
                // The command may have taken effect, but a Redis client reads any error as a
                // refusal. Only a lost connection tells it that the outcome is unknown.
                Err(problem) if problem.code() == Code::OutcomeUnknown => return Err(Close),
                Err(problem) => {
                    after = after.and(close_if_unavailable(&problem));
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
            self.watched.mark_dirty();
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

    /// Returns the call for a command that uses keys. Returns `None` for other commands, and if the
    /// connection may not send such commands now.
    pub(super) async fn translate<'a>(
        &mut self,
        name: &[u8],
        args: &'a [&'a [u8]],
        role: Option<Role>,
    ) -> Option<Call<'a>> {
        self.client.tenant()?;
        let priority = match role {
            Some(Role::Holder) => Priority::High,
            Some(Role::Poller) | None => Priority::Normal,
        };
        let body = if self.queue.is_some() {
            let queue = self
                .queue
                .take_if(|_| is(name, "EXEC") && args.is_empty())?;
            Ok(Body::Exec(queue, std::mem::take(&mut self.watched)))
        } else if is(name, "EVALSHA") {
            self.script_call("evalsha", args, priority).await
        } else if is(name, "EVAL") {
            self.script_call("eval", args, priority).await
        } else if is(name, "WATCH") {
            (!args.is_empty())
                .then_some(Body::Watch(args))
                .ok_or(Error::Arity("watch"))
        } else {
            match Command::find(name, args.len()) {
                Err(Error::UnknownCommand(_)) => return None,
                command => command.map(|command| Body::Command(command, args)),
            }
        };
        Some(Call::new(
            body.unwrap_or_else(Body::Invalid),
            self.database,
            priority,
        ))
    }

    /// Executes a command that [`Session::translate`] has not taken, and sends its replies.
    pub(super) async fn control(&mut self, name: &[u8], args: &[&[u8]]) -> Result<(), Close> {
        let one = |reply: Result<Reply, Error>| reply.map(|reply| vec![reply]);
        let replies = match name.to_ascii_lowercase().as_slice() {
            b"quit" => return Err(self.output.close_with(&Reply::OK)),
            name if self.queue.is_some() => one(self.answer_in_transaction(name, args)),
            b"auth" => one(self.auth(args).await?),
            b"hello" => one(self.hello(args).await?),
            _ if self.client.tenant().is_none() => Err(Error::NoAuth),
            b"subscribe" => self.subscribe(Kind::Channel, args),
            b"psubscribe" => self.subscribe(Kind::Pattern, args),
            b"unsubscribe" => Ok(self.subscriptions.remove(Kind::Channel, args)),
            b"punsubscribe" => Ok(self.subscriptions.remove(Kind::Pattern, args)),
            b"script" => one(self.script_command(args).await),
            name => one(self.answer(name, args)),
        };
        for reply in replies.unwrap_or_else(|error| vec![Reply::Error(error)]) {
            self.output.send(reply).await?;
        }
        Ok(())
    }

    fn subscribe(&mut self, kind: Kind, names: &[&[u8]]) -> Result<Vec<Reply>, Error> {
        let subscriptions = &mut self.subscriptions;
        subscriptions.add(&self.listener, &self.client, self.database, kind, names)
    }

    /// Answers a command between `MULTI` and `EXEC`. `name` is in lower case.
    fn answer_in_transaction(&mut self, name: &[u8], args: &[&[u8]]) -> Result<Reply, Error> {
        match name {
            b"discard" => {
                self.queue = None;
                self.watched = Watched::default();
                Ok(Reply::OK)
            }
            b"multi" => Err(Error::invalid("MULTI calls can not be nested")),
            b"watch" => Err(Error::invalid("WATCH inside MULTI is not allowed")),
            _ => self.queue.get_or_insert_default().push(name, args),
        }
    }

    /// Answers a command that needs no waiting. `name` is in lower case.
    fn answer(&mut self, name: &[u8], args: &[&[u8]]) -> Result<Reply, Error> {
        let is_subscriber =
            self.output.protocol == Protocol::Resp2 && !self.subscriptions.is_empty();
        Ok(match (name, args) {
            (b"ping", [] | [_]) if is_subscriber => {
                Reply::Array(vec![Reply::text("pong"), Reply::Bulk(args.concat())])
            }
            (b"ping", []) => Reply::status("PONG"),
            (b"ping" | b"echo", [text]) => Reply::Bulk(text.to_vec()),
            (b"ping", _) => return Err(Error::Arity("ping")),
            (b"echo", _) => return Err(Error::Arity("echo")),
            (b"select", [number]) => {
                self.database = database(number)?;
                Reply::OK
            }
            (b"select", _) => return Err(Error::Arity("select")),
            (b"client", [subcommand, args @ ..]) => self.client_command(subcommand, args)?,
            (b"client", []) => return Err(Error::Arity("client")),
            (b"sentinel", _) => self.listener.topology().answer(args)?,
            (b"info", _) => Reply::text(info(self.listener.port)),
            (b"role", _) => Reply::Array(vec![
                Reply::text("master"),
                Reply::Integer(0),
                Reply::Array(Vec::new()),
            ]),
            // A reply is on the disks of a majority anyway, and `INFO` reports no replicas.
            (b"wait", [_, _]) => Reply::Integer(0),
            (b"wait", _) => return Err(Error::Arity("wait")),
            (b"multi", _) => {
                self.queue = Some(Queue::default());
                Reply::OK
            }
            (b"unwatch", _) => {
                self.watched = Watched::default();
                Reply::OK
            }
            (b"exec", _) => return Err(Error::invalid("EXEC without MULTI")),
            (b"discard", _) => return Err(Error::invalid("DISCARD without MULTI")),
            (b"cluster", _) => {
                return Err(Error::invalid("This instance has cluster support disabled"));
            }
            _ => return Err(Error::UnknownCommand(quoted(name))),
        })
    }

    /// `AUTH [username] password`. The user name is ignored.
    async fn auth(&mut self, args: &[&[u8]]) -> Result<Result<Reply, Error>, Close> {
        let ([api_key] | [_, api_key]) = args else {
            return Ok(Err(Error::Arity("auth")));
        };
        let Err(problem) = self.client.log_in(api_key).await else {
            return Ok(Ok(Reply::OK));
        };
        let error = Error::before_login(&problem);
        match close_if_unavailable(&problem) {
            Ok(()) => Ok(Err(error)),
            Err(Close) => Err(self.output.close_with(&Reply::Error(error))),
        }
    }

    /// `HELLO [version [AUTH username password] [SETNAME name]]`
    async fn hello(&mut self, args: &[&[u8]]) -> Result<Result<Reply, Error>, Close> {
        let protocol = match args.first().map(|version| integer(version)) {
            None => self.output.protocol,
            Some(Ok(2)) => Protocol::Resp2,
            Some(Ok(3)) => Protocol::Resp3,
            Some(_) => return Ok(Err(Error::NoProtocol)),
        };
        let mut login = None;
        let mut owner = Ok(self.owner.clone());
        let mut options = args.get(1..).unwrap_or_default();
        loop {
            options = match options {
                [] => break,
                [option, _, api_key, rest @ ..] if is(option, "AUTH") => {
                    login = Some(*api_key);
                    rest
                }
                [option, name, rest @ ..] if is(option, "SETNAME") => {
                    owner = owner_of(name);
                    rest
                }
                _ => return Ok(Err(Error::Syntax)),
            };
        }
        let owner = match owner {
            Ok(owner) => owner,
            Err(error) => return Ok(Err(error)),
        };
        if let Some(api_key) = login
            && let Err(error) = self.auth(&[api_key]).await?
        {
            return Ok(Err(error));
        }
        if self.client.tenant().is_none() {
            return Ok(Err(Error::NoAuth));
        }
        self.owner = owner;
        self.output.protocol = protocol;
        Ok(Ok(Reply::map(vec![
            ("server", Reply::text("redis")),
            ("version", Reply::text(REDIS_VERSION)),
            ("proto", Reply::Integer(protocol as i64)),
            ("id", Reply::Integer(self.id)),
            ("mode", Reply::text("standalone")),
            ("role", Reply::text("master")),
            ("modules", Reply::Array(Vec::new())),
        ])))
    }

    fn client_command(&mut self, subcommand: &[u8], args: &[&[u8]]) -> Result<Reply, Error> {
        Ok(match (subcommand.to_ascii_lowercase().as_slice(), args) {
            (b"setinfo", [_, _]) => Reply::OK,
            (b"setname", [name]) => {
                self.owner = owner_of(name)?;
                Reply::OK
            }
            (b"getname", []) => self.owner.as_ref().map_or(Reply::Null, Reply::text),
            (b"id", []) => Reply::Integer(self.id),
            (b"setinfo" | b"setname" | b"getname" | b"id", _) => {
                return Err(Error::Arity("client"));
            }
            _ => return Err(Error::UnknownSubcommand(quoted(subcommand))),
        })
    }

    /// `EVAL source count key… arg…` and `EVALSHA sha1 count key… arg…`
    async fn script_call<'a>(
        &mut self,
        command: &'static str,
        words: &'a [&'a [u8]],
        priority: Priority,
    ) -> Result<Body<'a>, Error> {
        let [script, count, rest @ ..] = words else {
            return Err(Error::Arity(command));
        };
        let count = usize::try_from(integer(count)?)
            .map_err(|_| Error::invalid("Number of keys can't be negative"))?;
        let (keys, args) = rest.split_at_checked(count).ok_or(Error::invalid(
            "Number of keys can't be greater than number of args",
        ))?;
        let script = if command == "eval" {
            self.load(script, priority).await?
        } else {
            self.find(script).await?.ok_or(Error::NoScript)?
        };
        Ok(Body::Script { script, keys, args })
    }

    /// `SCRIPT LOAD source` and `SCRIPT EXISTS sha1…`
    async fn script_command(&mut self, words: &[&[u8]]) -> Result<Reply, Error> {
        let (subcommand, args) = words.split_first().ok_or(Error::Arity("script"))?;
        match (subcommand.to_ascii_lowercase().as_slice(), args) {
            (b"load", [source]) => {
                let script = self.load(source, Priority::Normal).await?;
                let reply = Reply::text(script.name());
                let gateway = &self.listener.gateway;
                let (licence, _) = self.payer()?;
                let sharing = gateway.share_script(licence, script.sha1, script.source);
                let _ = timeout_at(self.peers_deadline, sharing).await;
                Ok(reply)
            }
            (b"exists", [_, ..]) => {
                let mut found = Vec::new();
                for sha1 in args {
                    found.push(Reply::Integer(self.find(sha1).await?.is_some().into()));
                }
                Ok(Reply::Array(found))
            }
            (b"load" | b"exists", _) => Err(Error::Arity("script")),
            _ => Err(Error::UnknownSubcommand(quoted(subcommand))),
        }
    }

    /// Returns the API key that pays for the connection's scripts. Fails if it cannot hold locks.
    fn payer(&self) -> Result<(LicenceId, KeyId), Error> {
        self.client
            .check_acquire()
            .map_err(|problem| Error::from(&problem))?;
        self.client.key().ok_or(Error::NoAuth)
    }

    async fn find(&mut self, sha1: &[u8]) -> Result<Option<Script>, Error> {
        let (licence, _) = self.payer()?;
        let Some(sha1) = parse_sha1(sha1) else {
            return Ok(None);
        };
        let finding = self.listener.gateway.find_script(licence, sha1);
        let source = timeout_at(self.peers_deadline, finding)
            .await
            .ok()
            .flatten();
        Ok(source.map(|source| Script { sha1, source }))
    }

    /// Keeps a script at this node, if it compiles.
    async fn load(&mut self, source: &[u8], priority: Priority) -> Result<Script, Error> {
        let payer @ (licence, _) = self.payer()?;
        let gateway = &self.listener.gateway;
        let sha1 = sha1_of(source);
        if let Some(source) = gateway.script(licence, sha1) {
            return Ok(Script { sha1, source });
        }
        let script = Script {
            sha1,
            source: source.into(),
        };
        let copy = script.clone();
        let scripts = &self.listener.scripts;
        let began = Instant::now();
        let compiled = scripts
            .run(
                payer,
                Wait::to_begin(priority, self.script_timeout),
                move |lua| lua.compile(&copy).map(drop),
            )
            .await;
        self.script_timeout = self.script_timeout.saturating_sub(began.elapsed());
        compiled?.inspect_err(|error| {
            self.listener
                .report_if_refused(&self.client, &script, error);
        })?;
        gateway.keep_script(licence, sha1, script.source.clone());
        Ok(script)
    }
}

/// Closes the connection to a node that cannot decide, so that the client looks for another.
fn close_if_unavailable(problem: &Problem) -> Result<(), Close> {
    if problem.is_node_unavailable() {
        return Err(Close);
    }
    Ok(())
}

/// Returns the owner label for a connection's name; `None` for the empty name, which removes it.
fn owner_of(name: &[u8]) -> Result<Option<Owner>, Error> {
    let owner = (!name.is_empty()).then(|| Owner::new(&String::from_utf8_lossy(name)));
    owner
        .transpose()
        .map_err(|error| Error::invalid(format!("the name of a client {error}")))
}

/// Returns the fields of `INFO` that clients read when they connect.
fn info(port: u16) -> String {
    let version = env!("CARGO_PKG_VERSION");
    format!(
        "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\n\
         evermind_version:{version}\r\ntcp_port:{port}\r\n\r\n\
         # Memory\r\nmaxmemory_policy:noeviction\r\n\r\n\
         # Persistence\r\nloading:0\r\n\r\n\
         # Replication\r\nrole:master\r\nconnected_slaves:0\r\n\r\n\
         # Cluster\r\ncluster_enabled:0\r\n"
    )
}
