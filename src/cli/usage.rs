//! Parses the command line, with aliases and tips for the names that other tools use.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, Error};

/// Unknown flags, a flag that the command must have for the tip to apply, and the tip.
const TIPS: [(&[&str], &str, &str); 5] = [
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
    (
        &["--for", "--ttl", "--lease"],
        "until",
        "use '--until TIME' for the end of the freeze",
    ),
];

const ADD_FREEZE: &str = "'evermind freeze add KEY --reason TEXT' stops new grants on a lock";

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
            "'evermind lock release' releases your own lock, 'evermind freeze remove' ends a freeze, and 'evermind lock break' releases the lock of another client"
        }
        "hold" | "freeze" => ADD_FREEZE,
        "unhold" | "unfreeze" => "'evermind freeze remove KEY' ends a freeze",
        "history" => "'evermind lock history KEY' lists the past holders of a lock",
        _ => return None,
    })
}

fn tip(command: &Command, error: &Error) -> Option<&'static str> {
    if let Some(word) = error.get(ContextKind::InvalidSubcommand) {
        return match command.get_name() {
            "evermind" | "lock" => subcommand_tip(&word.to_string()),
            // Unless the word is a mistyped subcommand, it is probably a key.
            "freeze" if error.get(ContextKind::SuggestedSubcommand).is_none() => Some(ADD_FREEZE),
            _ => None,
        };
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
