//! The commands that concern the connection or the node, and no lock.

use evermind_api::{Backend, Socket};
use evermind_lock::names::Owner;

use super::output::Close;
use super::session::{Session, close_if_unfit};
use super::subscriptions::Kind;
use crate::error::{Error, quoted};
use crate::multi::{Queue, Watched};
use crate::names::database;
use crate::resp::{Protocol, Reply, integer, is};

/// The version of Redis whose lock commands this listener has. Clients choose commands by it.
const REDIS_VERSION: &str = "8.4.0";

impl<B: Backend, S: Socket> Session<B, S> {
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
        match close_if_unfit(&problem) {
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
