//! Compares a wrapper command's terminal and signal behaviour with the behaviour of `env`.

mod pty;
mod script;
mod script_rows;
mod terminal_rows;

use std::fmt;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

use super::process::stripped;

/// The number of parallel rows. They mostly wait.
const AT_ONCE: usize = 4;

/// The actions of a row: input for an interactive shell, or a script without a terminal.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Play {
    Terminal(&'static [Step]),
    Script(&'static str),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    /// Types a line.
    Type(&'static str),
    /// Presses a key.
    Key(u8),
    /// Waits for a line that `say` printed.
    See(&'static str),
    /// Waits until the process with the id in the file `pid` is in this state. `-`: it has exited.
    State(char),
    /// Runs a shell command without the terminal.
    Elsewhere(&'static str),
    /// Changes the size of the terminal.
    Resize,
    /// Closes the terminal, like its window.
    HangUp,
}

/// One test case: a row of the comparison table.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub name: &'static str,
    pub(crate) play: Play,
}

/// A wrapper command under test. `{key}` in its prefix is replaced by a unique word in each row.
#[derive(Debug, Clone)]
pub struct Runner {
    pub prefix: String,
    /// The environment variables that the command needs.
    pub env: Vec<(String, String)>,
}

impl Runner {
    /// The reference: `env`.
    pub fn env_command() -> Self {
        Self {
            prefix: "env".to_owned(),
            env: Vec::new(),
        }
    }

    /// A shell in this directory, with the prefix in `$RUN`.
    fn command(&self, program: &str, arguments: &[&str], dir: &Path, key: &str) -> Command {
        let mut command = stripped(Command::new(program));
        command
            .args(arguments)
            .current_dir(dir)
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .env("RUN", self.prefix.replace("{key}", key))
            .env("PS1", "")
            .env("TERM", "dumb")
            .env("HISTFILE", "/dev/null");
        command
    }
}

/// The results of one row.
#[derive(Debug, Clone)]
pub struct Measured {
    pub name: &'static str,
    pub expected: String,
    pub observed: String,
    /// The reason why this runner is expected to differ from `env` in this row.
    pub excuse: Option<&'static str>,
}

impl Measured {
    pub fn holds(&self) -> bool {
        self.expected == self.observed
    }
}

/// The results of all rows.
#[derive(Debug)]
pub struct Table(pub Vec<Measured>);

impl Table {
    /// The rows that differ from `env` unexpectedly, or were expected to differ but do not.
    pub fn surprises(&self) -> Vec<&Measured> {
        let rows = self.0.iter();
        rows.filter(|row| row.holds() == row.excuse.is_some())
            .collect()
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for row in &self.0 {
            let mark = match (row.holds(), row.excuse) {
                (true, _) => "as env",
                (false, Some(_)) => "cannot",
                (false, None) => "DIFFERS",
            };
            writeln!(f, "{mark:<8} {:<58} {}", row.name, row.expected)?;
            if !row.holds() {
                writeln!(f, "{:<8} {:<58} {}", "", "  observed", row.observed)?;
            }
            if let Some(excuse) = row.excuse {
                writeln!(f, "{:<8} {:<58} {excuse}", "", "  reason")?;
            }
        }
        Ok(())
    }
}

fn all_rows() -> impl Iterator<Item = &'static Row> {
    terminal_rows::ROWS.iter().chain(script_rows::ROWS)
}

/// The names of all rows.
pub fn names() -> Vec<&'static str> {
    all_rows().map(|row| row.name).collect()
}

/// Runs the rows whose names contain `filter`, once with `env` and once with the runner. `excuses`
/// lists the rows in which the runner cannot behave like `env`, with reasons.
pub fn measure(runner: &Runner, filter: &str, excuses: &[(&str, &'static str)]) -> Table {
    for (name, _) in excuses {
        assert!(
            names().contains(name),
            "an expected difference names an unknown row: {name}"
        );
    }
    let rows: Vec<(usize, &Row)> = all_rows()
        .enumerate()
        .filter(|(_, row)| row.name.contains(filter))
        .collect();
    let (next, done) = (Mutex::new(rows.iter()), Mutex::new(Vec::new()));
    thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                loop {
                    let Some((index, row)) = next.lock().unwrap().next() else {
                        return;
                    };
                    let key = format!("row-{index}");
                    let excuse = excuses.iter().find(|(name, _)| *name == row.name);
                    let measured = Measured {
                        name: row.name,
                        expected: play(row, &Runner::env_command(), &key),
                        observed: play(row, runner, &key),
                        excuse: excuse.map(|(_, why)| *why),
                    };
                    done.lock().unwrap().push((*index, measured));
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap();
    done.sort_by_key(|(index, _)| *index);
    Table(done.into_iter().map(|(_, measured)| measured).collect())
}

/// Runs a row and returns its output as one line.
fn play(row: &Row, runner: &Runner, key: &str) -> String {
    let dir = tempfile::tempdir().expect("a folder for the row");
    fs::write(dir.path().join("lib.sh"), script::LIBRARY).unwrap();
    mkfifo(&dir.path().join("never"), Mode::S_IRWXU).unwrap();
    let seen = match row.play {
        Play::Terminal(steps) => pty::play(steps, runner, dir.path(), key),
        Play::Script(text) => script::play(text, runner, dir.path(), key),
    };
    script::end_leftovers(dir.path());
    seen.join(", ")
}

/// The output of `say`, in order.
fn said(text: &str) -> Vec<String> {
    text.lines()
        .filter_map(|line| Some(line.split_once("@@")?.1.trim().to_owned()))
        .collect()
}
