//! The commands that load, find and call scripts.

use evermind_api::{Backend, Socket};
use evermind_lock::command::{KeyId, LicenceId};
use tokio::time::{Instant, timeout_at};

use super::session::Session;
use crate::call::Body;
use crate::error::{Error, quoted};
use crate::resp::{Reply, integer};
use crate::scripts::{Script, parse_sha1, sha1_of};

impl<B: Backend, S: Socket> Session<B, S> {
    /// `EVAL source count key… arg…` and `EVALSHA sha1 count key… arg…`
    pub(super) async fn script_call<'a>(
        &mut self,
        command: &'static str,
        words: &'a [&'a [u8]],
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
            self.load(script).await?
        } else {
            self.find(script).await?.ok_or(Error::NoScript)?
        };
        Ok(Body::Script { script, keys, args })
    }

    /// `SCRIPT LOAD source` and `SCRIPT EXISTS sha1…`
    pub(super) async fn script_command(&mut self, words: &[&[u8]]) -> Result<Reply, Error> {
        let (subcommand, args) = words.split_first().ok_or(Error::Arity("script"))?;
        match (subcommand.to_ascii_lowercase().as_slice(), args) {
            (b"load", [source]) => {
                let script = self.load(source).await?;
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
    async fn load(&mut self, source: &[u8]) -> Result<Script, Error> {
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
            .run(payer, self.script_timeout, move |lua| {
                lua.compile(&copy).map(drop)
            })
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
