//! Compares a wrapper command's terminal and signal behaviour with `env` or `flock`.

mod job_rows;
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
const AT_ONCE: usize = 8;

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
    pub excuses: Excuses,
}

/// The names of the rows in which a runner cannot behave like the reference, with the reasons.
pub type Excuses = Vec<(&'static str, &'static str)>;

/// The wrapper whose behaviour is expected. Each has its own rows.
#[derive(Debug, Clone, Copy)]
pub enum Reference {
    Env,
    Flock,
}

impl Reference {
    fn runner(self) -> Runner {
        let prefix = match self {
            Self::Env => "env",
            Self::Flock => "flock {key}",
        };
        Runner {
            prefix: prefix.to_owned(),
            env: Vec::new(),
            excuses: Vec::new(),
        }
    }

    fn rows(self) -> Vec<Row> {
        match self {
            Self::Env => [terminal_rows::ROWS, script_rows::ROWS].concat(),
            Self::Flock => job_rows::ROWS.to_vec(),
        }
    }
}

impl Runner {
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
    /// The reason why this runner is expected to differ from the reference in this row.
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
    /// The rows that differ from the reference unexpectedly, or were expected to differ but do not.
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
                (true, _) => "same",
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

/// Runs the rows whose names contain `filter`, with the reference and with each runner.
pub fn measure<const N: usize>(
    reference: Reference,
    runners: &[Runner; N],
    filter: &str,
) -> [Table; N] {
    let rows = reference.rows();
    for (name, _) in runners.iter().flat_map(|runner| &runner.excuses) {
        assert!(
            rows.iter().any(|row| row.name == *name),
            "an expected difference names an unknown row: {name}"
        );
    }
    let rows: Vec<(usize, &Row)> = rows
        .iter()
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
                    let expected = play(row, &reference.runner(), &key);
                    let measured = runners.each_ref().map(|runner| {
                        let excuse = runner.excuses.iter().find(|(name, _)| *name == row.name);
                        Measured {
                            name: row.name,
                            expected: expected.clone(),
                            observed: play(row, runner, &key),
                            excuse: excuse.map(|(_, why)| *why),
                        }
                    });
                    done.lock().unwrap().push((*index, measured));
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap();
    done.sort_by_key(|(index, _)| *index);
    std::array::from_fn(|runner| Table(done.iter().map(|(_, row)| row[runner].clone()).collect()))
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
