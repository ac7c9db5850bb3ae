//! Keeps a secret out of the errors about a command line on which it has the wrong place.

use std::path::Path;

use clap::builder::ValueParser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgMatches, Command, Error};
use evermind_process::file::{has_form_of_secret, refuse_secret};
use evermind_text::path::{REDACTED, may_be_secret};

fn takes_path(argument: &Arg) -> bool {
    argument.get_value_parser().type_id() == ValueParser::path_buf().type_id()
}

/// Fails if a path among the arguments or their variables has the form of a secret.
pub(super) fn check(command: &Command, matches: &ArgMatches) -> Result<(), Error> {
    for argument in command.get_arguments().filter(|it| takes_path(it)) {
        for path in matches
            .get_raw(argument.get_id().as_str())
            .into_iter()
            .flatten()
        {
            refuse_secret(&argument.to_string(), Path::new(path)).map_err(|failure| {
                let hint = failure.hint.unwrap_or_default();
                let text = format!("{}\nhint: {hint}\n", failure.message);
                Error::raw(ErrorKind::ValueValidation, text)
            })?;
        }
    }
    let inner = matches.subcommand();
    match inner.and_then(|(name, inner)| Some((command.find_subcommand(name)?, inner))) {
        Some((command, matches)) => check(command, matches),
        None => Ok(()),
    }
}

/// Replaces the word that `error` quotes if it may be a secret. For example, clap takes PEM text for
/// an unknown flag, and the second word of `--admin-token-file $(cat FILE)` for an extra argument.
pub(super) fn redact(command: &Command, error: &mut Error) {
    let text = |kind| error.get(kind).map_or_default(ToString::to_string);
    let (kind, may_be_anything) = match error.kind() {
        ErrorKind::UnknownArgument => (ContextKind::InvalidArg, true),
        ErrorKind::InvalidSubcommand => (ContextKind::InvalidSubcommand, true),
        _ => {
            let name = text(ContextKind::InvalidArg);
            let mut paths = command.get_arguments().filter(|it| takes_path(it));
            (
                ContextKind::InvalidValue,
                paths.any(|it| it.to_string() == name),
            )
        }
    };
    let word = text(kind);
    let is_flag =
        word.starts_with("--") && word.bytes().all(|b| b.is_ascii_lowercase() || b == b'-');
    if has_form_of_secret(&word) || may_be_anything && !is_flag && may_be_secret(Path::new(&word)) {
        error.insert(kind, ContextValue::String(REDACTED.to_owned()));
        // The tip to pass a word after `--` quotes it too.
        let tips = error.get(ContextKind::Suggested).map(ToString::to_string);
        if tips.is_some_and(|tips| tips.contains(&word)) {
            error.remove(ContextKind::Suggested);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path_names(command: &Command) -> Vec<String> {
        let paths = command.get_arguments().filter(|it| takes_path(it));
        let names = paths.filter_map(Arg::get_value_names).flatten();
        let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
        names
            .map(ToString::to_string)
            .chain(visible.flat_map(path_names))
            .collect()
    }

    /// The end-to-end test of all paths finds them in the help by these names.
    #[test]
    fn the_help_shows_which_values_are_paths() {
        let mut names = path_names(&crate::definition());
        names.sort();
        names.dedup();
        assert_eq!(names, ["BACKUP", "DIR", "DIRECTORY", "FILE", "FILE.svg"]);
    }
}
