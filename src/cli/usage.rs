//! Parses the command line, with aliases and tips for the names that other tools use.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, Error};

/// Unknown flags, a flag that the command must have for the tip to apply, and the tip.
const TIPS: [(&[&str], &str, &str); 4] = [
    (
        &["--ttl", "--expire"],
        "lease",
        "use '--lease TIME' for the time after which the lock expires",
    ),
    (
        &["--timeout", "-w"],
        "wait",
        "use '--wait TIME' for the maximum time to wait for the lock",
    ),
    (
        &["-n", "--nonblock", "--no-wait"],
        "wait",
        "use '--wait 0' to fail immediately if the lock is held",
    ),
    (
        &["--lease"],
        "ttl",
        "use '--ttl TIME' for the time after which the session expires",
    ),
];

/// Adds hidden aliases to `command` and its subcommands.
pub(crate) fn with_aliases(command: Command) -> Command {
    let command = match command.get_name() {
        "list" => command.alias("ls"),
        "licences" => command.alias("licenses"),
        "cluster" => command.alias("status"),
        _ => command,
    };
    command.mut_subcommands(with_aliases)
}

/// Parses `words`, which start with the name of the program.
pub(crate) fn parse(cli: &mut Command, words: &[OsString]) -> Result<ArgMatches, Error> {
    let mut error = match cli.try_get_matches_from_mut(words) {
        Ok(matches) => return Ok(matches),
        Err(error) => error,
    };
    let mut command = &*cli;
    let mut rest = words.iter().skip(1);
    while let Some(subcommand) = rest.next().and_then(|word| command.find_subcommand(word)) {
        command = subcommand;
    }
    if let Some(tip) = tip(command, &error) {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    } else if error.get(ContextKind::SuggestedArg).is_some() {
        // The word is a mistyped flag, so omit the tip to pass it as a value.
        error.remove(ContextKind::Suggested);
    }
    Err(error)
}

fn subcommand_tip(word: &str) -> Option<&'static str> {
    Some(match word {
        "ls" | "list" | "locks" => "'evermind lock list' lists the held locks",
        "run" => "'evermind lock run KEY -- COMMAND' runs a command under a lock",
        "acquire" => "'evermind lock acquire KEY' acquires a lock",
        "unlock" | "release" => {
            "'evermind lock release' releases your own lock, 'evermind lock unhold' ends a hold, and 'evermind lock break' releases the lock of another client"
        }
        "hold" | "freeze" => "'evermind lock hold KEY --reason TEXT' holds a lock",
        "unhold" | "unfreeze" => "'evermind lock unhold KEY' ends a hold",
        "history" => "'evermind lock history KEY' lists the past holders of a lock",
        _ => return None,
    })
}

fn tip(command: &Command, error: &Error) -> Option<&'static str> {
    if let Some(word) = error.get(ContextKind::InvalidSubcommand) {
        let is_about_locks = matches!(command.get_name(), "evermind" | "lock");
        return subcommand_tip(&word.to_string()).filter(|_| is_about_locks);
    }
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let word = error.get(ContextKind::InvalidArg)?.to_string();
    let has = |flag| {
        command
            .get_arguments()
            .any(|argument| argument.get_long() == Some(flag))
    };
    let mut tips = TIPS.into_iter();
    if let Some((_, _, tip)) = tips.find(|(words, flag, _)| words.contains(&&*word) && has(*flag)) {
        return Some(tip);
    }
    let runs_command = command.get_arguments().any(Arg::is_last_set);
    (runs_command && error.get(ContextKind::SuggestedArg).is_none())
        .then_some("the command to run and its arguments come last, after '--'")
}
