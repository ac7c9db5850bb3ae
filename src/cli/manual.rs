//! `evermind completions` and `evermind man`: both are generated from the definitions of the flags.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Command;
use clap_complete::Shell;
use evermind_process::exit::Failure;

use super::output;

/// Print the completion script for a shell
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  evermind completions bash \\
    > ~/.local/share/bash-completion/completions/evermind
  evermind completions zsh > ~/.zfunc/_evermind
  evermind completions fish > ~/.config/fish/completions/evermind.fish")]
pub(crate) struct Completions {
    /// Shell that will read the script
    shell: Shell,
}

/// Write a man page for each command
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  evermind man ~/.local/share/man/man1")]
pub(crate) struct Man {
    /// Directory for the pages; it is created if necessary
    directory: PathBuf,
}

pub(crate) fn completions(args: &Completions, cli: &Command) -> Result<ExitCode, Failure> {
    output::unescaped(&script(args.shell, cli))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the script as bytes, because the generator would panic on a closed pipe.
fn script(shell: Shell, cli: &Command) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut without_hidden(cli), "evermind", &mut script);
    script
}

/// Copies a command without its hidden subcommands. The generator would offer them, and clap has
/// no way to remove them.
fn without_hidden(command: &Command) -> Command {
    // clap needs static names, and the program ends after it has printed the script.
    let leak = |text: &str| -> &'static str { text.to_owned().leak() };
    let subcommands = command.get_subcommands().filter(|it| !it.is_hide_set());
    Command::new(leak(command.get_name()))
        .visible_aliases(command.get_visible_aliases().map(leak))
        .version(command.get_version().map(leak))
        .about(command.get_about().cloned().unwrap_or_default())
        .args(command.get_arguments())
        .groups(command.get_groups())
        .subcommands(subcommands.map(without_hidden))
}

pub(crate) fn man(args: &Man, cli: Command) -> Result<ExitCode, Failure> {
    write_pages(&args.directory, cli)?;
    Ok(ExitCode::SUCCESS)
}

fn write_pages(directory: &Path, cli: Command) -> Result<(), Failure> {
    let written =
        fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(cli, directory));
    written.map_err(|error| {
        Failure::new(format!("cannot write to {}: {error}", directory.display()))
            .hint("name a directory that this user can write to")
    })
}

#[cfg(test)]
mod tests;
