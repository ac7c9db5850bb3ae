//! A connection to Postgres through `psql`, so that this crate needs no database driver.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

/// A running `psql`, which exits when this is dropped. Its calls block.
pub(crate) struct Psql {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Psql {
    /// Connects to the database in the `PG*` variables.
    pub(crate) fn start() -> io::Result<Self> {
        let child = Command::new("psql")
            .args(["-XqAt", "--set=ON_ERROR_STOP=1"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let (input, output) = child.stdin.zip(child.stdout).expect("both are piped");
        let output = BufReader::new(output);
        Ok(Self { input, output })
    }

    /// Runs a statement that returns one number or no row.
    pub(crate) fn number(&mut self, statement: &str) -> io::Result<Option<i64>> {
        // The outer query prints an empty line if there is no row.
        let query = format!("WITH result AS ({statement}) SELECT (TABLE result);\n");
        self.input.write_all(query.as_bytes())?;
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            return Err(io::Error::other("psql has exited"));
        }
        let number = Some(line.trim()).filter(|text| !text.is_empty());
        number.map(str::parse).transpose().map_err(io::Error::other)
    }
}
