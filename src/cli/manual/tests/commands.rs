//! The command reference: one section for each visible command.

use clap::{Arg, Args as _, Command};

use super::help_text::{Flag, arguments, blocks};
use super::markdown::{code, fenced, link, prose, table};
use crate::cli::help::{KEYS_TABLE, LOCK_TABLE};
use crate::cli::status_connection::StatusConnection;

pub(super) fn page(cli: &Command) -> Vec<String> {
    let mut connection = StatusConnection::augment_args(Command::new("connection"));
    connection.build();
    let mut page = vec![
        "## Connection options".to_owned(),
        "Commands that connect to a cluster share these options.".to_owned(),
        options(arguments(&connection)),
        "## Commands".to_owned(),
        index(cli),
    ];
    for command in subcommands(cli) {
        page.extend(section(command, &connection, "##"));
    }
    page
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    (command.get_subcommands()).filter(|inner| !inner.is_hide_set() && inner.get_name() != "help")
}

fn index(command: &Command) -> String {
    let rows = subcommands(command).map(|inner| {
        let name = inner.get_bin_name().unwrap();
        let purpose = prose(&inner.get_about().unwrap().to_string());
        [link(&code(name), "", name), purpose]
    });
    table(["command", "purpose"], rows)
}

fn section(command: &Command, connection: &Command, level: &str) -> Vec<String> {
    let mut page = vec![format!("{level} `{}`", command.get_bin_name().unwrap())];
    let usage = command.clone().render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").lines().map(str::trim);
    let about = command.get_long_about().or(command.get_about());
    page.extend(blocks(&about.unwrap().to_string()));
    page.push(fenced("text", &usage.collect::<Vec<_>>().join("\n")));
    page.extend((command.get_visible_aliases()).map(|alias| format!("Alias: `{alias}`.")));

    let is_shared = |arg: &&Arg| {
        arguments(connection)
            .any(|other| other.get_id() == arg.get_id() && other.get_help() == arg.get_help())
    };
    let (shared, mut own): (Vec<_>, Vec<_>) = arguments(command).partition(is_shared);
    own.sort_by_key(|arg| !arg.is_positional());
    let is_serve = command.get_name() == "serve";
    own.retain(|arg| !is_serve || ["config", "check"].contains(&arg.get_id().as_str()));
    if !own.is_empty() {
        page.push(options(own.into_iter()));
    }
    if is_serve {
        let settings = link("Settings", "settings", "settings");
        page.push(format!("{settings} lists the other flags."));
    }
    if !shared.is_empty() {
        let has = |flag| shared.iter().any(|arg| arg.get_long() == Some(flag));
        let credential = match (has("api-key"), has("admin-token")) {
            (true, true) => ", with an API key or the admin token",
            (true, false) => ", with an API key",
            (false, true) => ", with the admin token",
            (false, false) => "",
        };
        let options = link("connection options", "", "Connection options");
        page.push(format!("Takes the {options}{credential}."));
    }

    // The introduction of the page has these exit codes.
    let after = command.get_after_long_help().or(command.get_after_help());
    let after = after.map_or_default(ToString::to_string);
    let after = after.replace(LOCK_TABLE, "").replace(KEYS_TABLE, "");
    page.extend(blocks(&after));

    if subcommands(command).next().is_some() {
        page.push(index(command));
    }
    for inner in subcommands(command) {
        page.extend(section(inner, connection, &format!("{level}#")));
    }
    page
}

fn options<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows = arguments.map(Flag::of).map(|flag| {
        let default = flag.default.map(|value| format!("Default: {value}."));
        let variable = flag.variable.map(|name| format!("Variable: {name}."));
        let lines = [flag.meaning].into_iter().chain(default).chain(variable);
        [flag.usage, lines.collect::<Vec<_>>().join("<br>")]
    });
    table(["argument", "meaning"], rows)
}
