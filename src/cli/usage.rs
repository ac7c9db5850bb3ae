//! Parses the command line, with aliases and tips for the names that other tools use.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, Error};
use evermind_process::list;

use super::{help, secret_arguments};

/// Unknown flags, a flag that the command must have for the tip to apply, and the tip.
const TIPS: &[(&[&str], &str, &str)] = &[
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
    (
        &["-m", "--message", "--comment"],
        "reason",
        "use '--reason TEXT' for the reason that other clients see",
    ),
    (
        &["--force", "-f"],
        "outcome",
        "'evermind lock break KEY' releases the lock of another client",
    ),
    (
        &["--force", "-f"],
        "keep",
        "to pass a freeze, queue with '--wait TIME' and run 'evermind lock admit'; 'evermind lock break KEY' releases the lock of another client",
    ),
    (
        &["--cooldown", "--cool-down"],
        "min-hold",
        "use '--min-hold TIME' to keep the lock for at least this long",
    ),
    (
        URL_FLAGS,
        "url",
        "use '--url URL,…' for the addresses of the nodes",
    ),
    (
        &["-o", "--output", "--format", "--write-out"],
        "json",
        "use '--json' to print JSON",
    ),
    (
        &["--identity", "--namespace"],
        "tenant",
        "use '--tenant TENANT' to select the tenant",
    ),
    (
        &["--limit"],
        "page-size",
        "use '--page-size N' for the number of rows",
    ),
    (
        &["--limit"],
        "quota",
        "use '--quota N' for the number of acquire attempts per period",
    ),
];

/// The flags with which other tools select their servers.
const URL_FLAGS: &[&str] = &["--endpoints", "--endpoint", "--server", "--addr", "--host"];

const RUN: &str = "'evermind lock run KEY -- COMMAND' runs a command under a lock";
const MEMBERS: &str = "'evermind cluster' lists the members of the cluster";
const FAILED: &str = "'evermind lock history --failed' lists the locks whose last run failed";
const COMMAND_LAST: &str = "the command to run and its arguments come last, after '--'";
const OBSERVE: &str =
    "a candidate's command comes last, after '--'; '--observe' only prints the leader";
const TENANT: &str = "'--tenant default' shares the locks and freezes of the first API key, and a new name gives the licence locks of its own";
const RESTORE: &str = "'evermind cluster bootstrap --from FILE' restores a backup to empty nodes that are running, and needs no --data-dir";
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
    *cli = with_variables(std::mem::take(cli), words.get(1..).unwrap_or_default());
    let tidied = with_tidy_lists(subcommand(cli, words), words);
    let mut error = match cli.try_get_matches_from_mut(tidied) {
        Ok(matches) => return secret_arguments::check(cli, &matches).map(|()| matches),
        Err(error) => error,
    };
    let command = subcommand(cli, words);
    let tip = tip(command, &error, words).map(str::to_owned);
    if let Some(tip) = tip.or_else(|| choices(command, &error)) {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    } else if is_long_flag(&error)
        || has_separator(words)
        || error.get(ContextKind::SuggestedArg).is_some()
    {
        // The word is meant as a flag, so omit the tip to pass it as a value.
        error.remove(ContextKind::Suggested);
    }
    secret_arguments::redact(command, &mut error);
    Err(error)
}

/// Returns the innermost command that `words` name.
fn subcommand<'a>(mut command: &'a Command, words: &[OsString]) -> &'a Command {
    let mut rest = words.iter().skip(1);
    while let Some(subcommand) = rest.next().and_then(|word| command.find_subcommand(word)) {
        command = subcommand;
    }
    command
}

/// Makes the command that `words` name ignore its empty variables, as a template or a pipeline sets
/// them. Also keeps the values of its variables out of the help, because they may be secrets.
fn with_variables(command: Command, words: &[OsString]) -> Command {
    if let [word, rest @ ..] = words {
        if word == "help" && command.has_subcommands() {
            return with_variables(command, rest);
        }
        if let Some(name) = command
            .find_subcommand(word)
            .map(|it| it.get_name().to_owned())
        {
            return command.mut_subcommands(|it| {
                if it.get_name() == name {
                    with_variables(it, rest)
                } else {
                    it
                }
            });
        }
    }
    command.mut_args(|argument| match argument.get_env().map(std::env::var_os) {
        Some(Some(value)) if value.is_empty() => argument.env(None),
        Some(_) => argument.hide_env_values(true),
        None => argument,
    })
}

/// Removes the spaces and the empty items from the lists in `words`, which clap would keep.
fn with_tidy_lists(command: &Command, words: &[OsString]) -> Vec<OsString> {
    let is_list = |word: &str| {
        let mut lists = command
            .get_arguments()
            .filter(|it| it.get_value_delimiter().is_some());
        word.strip_prefix("--")
            .is_some_and(|flag| lists.any(|it| it.get_long() == Some(flag)))
    };
    let tidy = |text| list::items(text).join(",");
    let mut tidied = words.to_vec();
    let texts = words.iter().map(|word| word.to_str().unwrap_or_default());
    let mut previous = "";
    for (word, text) in tidied
        .iter_mut()
        .zip(texts.take_while(|text| *text != "--"))
    {
        if is_list(previous) {
            *word = tidy(text).into();
        } else if let Some((flag, items)) = text.split_once('=').filter(|it| is_list(it.0)) {
            *word = format!("{flag}={}", tidy(items)).into();
        }
        previous = text;
    }
    tidied
}

/// Lists the visible commands or flags that could replace an unknown word.
///
/// For commands, this replaces clap's suggestions, which include hidden and unrelated commands.
fn choices(command: &Command, error: &Error) -> Option<String> {
    if error.kind() == ErrorKind::InvalidSubcommand {
        let visible = command.get_subcommands().filter(|one| !one.is_hide_set());
        let names: Vec<_> = visible.map(Command::get_name).collect();
        return Some(format!("the commands are '{}'", names.join("', '")));
    }
    let is_unknown_flag = error.kind() == ErrorKind::UnknownArgument && is_long_flag(error);
    if !is_unknown_flag || error.get(ContextKind::SuggestedArg).is_some() {
        return None;
    }
    let names: Vec<_> = command
        .get_arguments()
        .filter(|flag| !flag.is_hide_set() && flag.get_help_heading() != Some(help::CONNECTION))
        .filter_map(Arg::get_long)
        .collect();
    Some(format!("the flags include '--{}'", names.join("', '--")))
}

fn is_long_flag(error: &Error) -> bool {
    let word = error.get(ContextKind::InvalidArg);
    word.is_some_and(|word| word.to_string().starts_with("--"))
}

fn has_separator(words: &[OsString]) -> bool {
    words.iter().any(|word| word == "--")
}

fn subcommand_tip(word: &str) -> Option<&'static str> {
    Some(match word {
        "ls" | "list" | "locks" => "'evermind lock list' lists the held locks",
        "run" | "exec" => RUN,
        "acquire" => "'evermind lock acquire KEY' acquires a lock",
        "unlock" | "release" => {
            "'evermind lock release' releases your own lock, 'evermind freeze remove' ends a freeze, and 'evermind lock break' releases the lock of another client"
        }
        "hold" | "freeze" => ADD_FREEZE,
        "unhold" | "unfreeze" => "'evermind freeze remove KEY' ends a freeze",
        "history" => "'evermind lock history KEY' lists the past holders of a lock",
        "jobs" | "runs" | "failed" => FAILED,
        "get" | "status" | "info" | "describe" => {
            "'evermind lock show KEY' shows the holders and the queue of a lock"
        }
        "ui" | "web" | "dashboard" => "'evermind console' opens the web console",
        "login" => {
            "'evermind context add NAME --url URL --api-key-file FILE' saves the address of a cluster and your API key"
        }
        "member" | "members" | "nodes" => MEMBERS,
        "restore" | "snapshot" => {
            "'evermind backup save' saves a backup, and 'evermind backup restore' restores it"
        }
        _ => return None,
    })
}

fn tip(command: &Command, error: &Error, words: &[OsString]) -> Option<&'static str> {
    if let Some(word) = error.get(ContextKind::InvalidSubcommand) {
        let word = word.to_string();
        let starts_command =
            |word: &OsString| word == "--" || word.as_encoded_bytes().starts_with(b"./");
        let is_key = word.contains(['/', ':']) || words.iter().any(starts_command);
        return match (command.get_name(), word.as_str()) {
            ("evermind", word) => subcommand_tip(word),
            ("lock", word) => subcommand_tip(word).or(is_key.then_some(RUN)),
            ("freeze", _) => is_key.then_some(ADD_FREEZE),
            ("cluster", "member" | "members" | "nodes" | "list" | "ls") => Some(MEMBERS),
            _ => None,
        };
    }
    let word = error.get(ContextKind::InvalidArg)?.to_string();
    match error.kind() {
        ErrorKind::UnknownArgument => {}
        ErrorKind::MissingRequiredArgument => return missing_argument_tip(command, &word),
        _ => return None,
    }
    let has = |flag| {
        command
            .get_arguments()
            .any(|argument| argument.get_long() == Some(flag))
    };
    let mut tips = TIPS.iter().copied();
    if let Some((_, _, tip)) = tips.find(|(words, flag, _)| words.contains(&&*word) && has(*flag)) {
        return Some(tip);
    }
    let name = command.get_name();
    if word == "--failed" && has("prefix") {
        return Some(FAILED);
    }
    if name == "evermind" && (word == "--url" || URL_FLAGS.contains(&&*word)) {
        return Some("use '--url URL,…' after the command, as in 'evermind lock list --url URL'");
    }
    if matches!(name, "list" | "top") && has("prefix") && !word.starts_with('-') {
        return Some("use '--prefix TEXT' for the locks whose names start with this text");
    }
    if name == "create" && has("name") && !word.starts_with('-') {
        return Some("use '--name TEXT' for the display name");
    }
    if name == "restore" && has("from") && !word.starts_with('-') {
        return Some("use '--from FILE' for the backup");
    }
    let runs_command = command.get_arguments().any(Arg::is_last_set);
    let is_misspelt = error.get(ContextKind::SuggestedArg).is_some();
    (runs_command && !is_misspelt && !has_separator(words)).then_some(COMMAND_LAST)
}

/// `missing` lists the required arguments that were not given.
fn missing_argument_tip(command: &Command, missing: &str) -> Option<&'static str> {
    let name = command.get_name();
    if missing.contains("<COMMAND>") {
        return Some(if name == "elect" {
            OBSERVE
        } else {
            COMMAND_LAST
        });
    }
    if name == "restore" && missing.contains("--data-dir") {
        return Some(RESTORE);
    }
    if name == "create" && missing.contains("--tenant") {
        return Some(TENANT);
    }
    if missing.contains("--ticket") {
        return Some("'evermind lock waiters KEY' shows the ticket of each waiting request");
    }
    missing.contains("--uuid").then_some(
        "'evermind lock acquire' prints the uuid; without it, 'evermind lock break KEY --now' frees the lock",
    )
}
