//! Reports `EVERMIND_` variables that no command reads, such as `EVERMIND_URL`.

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command};
use evermind_process::exit::Failure;
use evermind_process::say;

use super::target::{CONTEXT_VARIABLE, URL_VARIABLE};

/// Parts of a name that suggest that the variable is meant to select the cluster.
const ADDRESS_WORDS: [&str; 6] = ["URL", "ENDPOINT", "ADDR", "HOST", "SERVER", "CONTEXT"];

/// Adds the variable that only the SDKs read, the path of the server for their test helpers, so
/// that a check accepts it. The result is not meant for parsing.
pub(crate) fn with_sdk_variables(cli: Command) -> Command {
    cli.arg(Arg::new("sdk_binary").env("EVERMIND_BIN"))
}

/// Checks the variables of a command that connects to a cluster. An unknown variable is only a
/// warning, because it may be meant for the command of `lock run`. It is an error if it looks like
/// an address and nothing else selects the cluster: the command would use another cluster.
pub(crate) fn check(cli: Command, matches: &ArgMatches) -> Result<(), Failure> {
    let mut command = &cli;
    let mut flags = matches;
    while let Some((name, inner)) = flags.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        (command, flags) = (subcommand, inner);
    }
    if !command
        .get_arguments()
        .any(|argument| argument.get_id() == "cluster_context")
    {
        return Ok(());
    }
    let is_selected = flags.contains_id("cluster_context")
        || flags.contains_id("cluster_url")
        || [URL_VARIABLE, CONTEXT_VARIABLE]
            .into_iter()
            .any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
    let known = with_sdk_variables(cli);
    // Each check collects the variables of all commands, so the usual case gets only one.
    if evermind_server::check_variables(std::env::vars_os(), &known).is_ok() {
        return Ok(());
    }
    let is_ours = |(name, _): &(OsString, _)| name.as_encoded_bytes().starts_with(b"EVERMIND_");
    for variable in std::env::vars_os().filter(is_ours) {
        let name = variable.0.to_string_lossy().into_owned();
        let Err(failure) = evermind_server::check_variables([variable].into_iter(), &known) else {
            continue;
        };
        if !is_selected && ADDRESS_WORDS.iter().any(|word| name.contains(word)) {
            return Err(failure.hint(format!(
                "set {URL_VARIABLE} or --url to the nodes' addresses, or {CONTEXT_VARIABLE} to a context"
            )));
        }
        let meant = evermind_server::suggest_variable(&name, &known);
        let meant = meant.map_or_default(|meant| format!("; did you mean {meant}?"));
        say!("warning: {}{meant}", failure.message);
    }
    Ok(())
}
