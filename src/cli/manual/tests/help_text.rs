//! Converts clap's help texts to Markdown. It reads the definitions, because the output of `--help`
//! depends on the terminal and shows the values of variables.

use clap::builder::PossibleValue;
use clap::{Arg, ArgAction, Command};

use super::markdown::{code, fenced, prose, sentence};

/// The documentation of a flag or a positional argument, as Markdown.
pub(super) struct Flag {
    pub(super) usage: String,
    pub(super) meaning: String,
    pub(super) default: Option<String>,
    pub(super) variable: Option<String>,
}

impl Flag {
    pub(super) fn of(arg: &Arg) -> Self {
        let help = arg.get_long_help().or(arg.get_help());
        let mut help = help.unwrap().to_string();
        let default = take_tag(&mut help, "[default: ").map(|text| {
            let is_value = (!text.contains(' ') && text.starts_with(char::is_numeric))
                || (arg.get_possible_values().iter()).any(|value| value.get_name() == text);
            if is_value { code(&text) } else { prose(&text) }
        });
        let variable = take_tag(&mut help, "[env: ").map(|name| code(name.trim_end_matches('=')));

        let paragraphs = help.trim().split("\n\n");
        let mut meaning: Vec<_> = paragraphs.map(|text| sentence(&prose(text))).collect();
        meaning.extend(values(arg));
        let names = arg.get_short().map(|short| format!("-{short}"));
        let aliases = arg.get_visible_aliases().into_iter().flatten();
        let names = (names.into_iter().chain([arg.to_string()]))
            .chain(aliases.map(|alias| format!("--{alias}")));
        let has_default = arg.get_action().takes_values() && !arg.is_hide_default_value_set();
        let value = arg.get_default_values().first().filter(|_| has_default);
        let env = arg.get_env().filter(|_| !arg.is_hide_env_set());
        Self {
            usage: names.map(|name| code(&name)).collect::<Vec<_>>().join(", "),
            meaning: meaning.join(" "),
            default: default.or(value.map(|value| code(&value.to_string_lossy()))),
            variable: variable.or(env.map(|name| code(&name.to_string_lossy()))),
        }
    }
}

/// Returns the visible arguments of `command`, without `--help` and `--version`.
pub(super) fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| {
        !arg.is_hide_set() && !matches!(arg.get_action(), ArgAction::Help | ArgAction::Version)
    })
}

/// Removes a tag such as `[default: 5s]` from `help`, and returns its value.
fn take_tag(help: &mut String, opening: &str) -> Option<String> {
    let (before, rest) = help.split_once(opening)?;
    let (value, after) = rest.split_once(']')?;
    let value = value.to_owned();
    *help = format!("{}{after}", before.trim_end());
    Some(value)
}

fn values(arg: &Arg) -> Option<String> {
    let mut values = arg.get_possible_values();
    values.retain(|value| !value.is_hide_set());
    let explained = values.iter().any(|value| value.get_help().is_some());
    let describe = |value: &PossibleValue| match value.get_help() {
        Some(help) => format!("\n- `{}`: {}", value.get_name(), prose(&help.to_string())),
        None => code(value.get_name()),
    };
    let values: Vec<_> = values.iter().map(describe).collect();
    if explained {
        Some(format!("Values:\n{}", values.concat()))
    } else {
        (!values.is_empty()).then(|| format!("Values: {}.", values.join(", ")))
    }
}

/// Converts the description of a command to blocks. Indented lines become a code block.
pub(super) fn blocks(help: &str) -> Vec<String> {
    let lines: Vec<_> = help.lines().collect();
    let kind = |line: &str| (line.is_empty(), line.starts_with("  "));
    let runs = lines.chunk_by(|a, b| kind(a) == kind(b));
    let blocks = runs.filter(|run| !run[0].is_empty()).map(|run| {
        let unindented = run.iter().map(|line| line.strip_prefix("  "));
        match unindented.collect::<Option<Vec<_>>>() {
            Some(lines) if lines[0].contains("evermind ") => fenced("sh", &lines.join("\n")),
            Some(lines) => fenced("text", &lines.join("\n")),
            None => sentence(&prose(&run.join(" "))),
        }
    });
    blocks.collect()
}
