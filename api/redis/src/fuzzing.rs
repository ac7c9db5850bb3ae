//! The pure parts of the listener, for the targets in `tests/fuzz/`.

use evermind_api::Operation;
use evermind_lock::conditional::Compared;
use evermind_lock::names::TenantId;

use crate::commands;
use crate::error::Error;
use crate::lock_command::{LockCommand, Scope};
use crate::resp::{self, Protocol, Reply};
use crate::scripts::Scripts;
pub use crate::scripts::fuzzing::{canonical, meaning};

/// The words of a command, and the number of its bytes.
pub type Parsed<'a> = (Vec<&'a [u8]>, usize);

/// Parses the first command of `input`. Returns `None` if more bytes are needed.
pub fn parse(input: &[u8]) -> Result<Option<Parsed<'_>>, String> {
    let frame = resp::parse(input).map_err(|error| error.to_string())?;
    Ok(frame.map(|frame| (frame.words, frame.len)))
}

/// The operation of a command, or none if it is refused, and the encoded reply.
pub type Translated = (Option<Operation>, Vec<u8>);

/// Translates a command on keys, whose outcome is `compared`. Returns `None` for other commands.
pub fn command(name: &[u8], args: &[&[u8]], compared: &Compared) -> Option<Translated> {
    let command = commands::translate(&Scope::default(), name, args)?;
    Some(answer(command, compared))
}

/// Translates the call of a script, by its SHA-1 or its source, whose outcome is `compared`.
pub fn script(script: &[u8], keys: &[&[u8]], args: &[&[u8]], compared: &Compared) -> Translated {
    let scripts = Scripts::default();
    let tenant = TenantId::new("tenant").expect("a valid name");
    let script = match scripts.find(&tenant, script) {
        Some(script) => Ok(script),
        None => (scripts.load(&tenant, script))
            .map(|(_, script)| script)
            .map_err(|unknown| unknown.error),
    };
    let command = script.and_then(|script| script.call(&Scope::default(), keys, args));
    answer(command, compared)
}

fn answer(command: Result<LockCommand, Error>, compared: &Compared) -> Translated {
    let (operation, reply) = match command {
        Ok(LockCommand { operation, render }) => (Some(operation), render(compared)),
        Err(error) => (None, Reply::Error(error)),
    };
    let mut bytes = Vec::new();
    reply.encode(Protocol::Resp2, &mut bytes);
    (operation, bytes)
}
