//! Recognises the commands that use keys.

use evermind_api::{Backend, Socket};

use super::session::Session;
use crate::call::{Body, Call};
use crate::commands::Command;
use crate::error::Error;
use crate::resp::is;

impl<B: Backend, S: Socket> Session<B, S> {
    /// Returns the call for a command that uses keys. Returns `None` for other commands, and if the
    /// connection may not send such commands now.
    pub(super) async fn translate<'a>(
        &mut self,
        name: &[u8],
        args: &'a [&'a [u8]],
    ) -> Option<Call<'a>> {
        self.client.tenant()?;
        let body = if self.queue.is_some() {
            let queue = self
                .queue
                .take_if(|_| is(name, "EXEC") && args.is_empty())?;
            Ok(Body::Exec(queue, std::mem::take(&mut self.watched)))
        } else if is(name, "EVALSHA") {
            self.script_call("evalsha", args).await
        } else if is(name, "EVAL") {
            self.script_call("eval", args).await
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
        Some(Call::new(body.unwrap_or_else(Body::Invalid), self.database))
    }
}
