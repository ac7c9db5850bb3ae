//! Data on stdout.

use std::io::Write as _;
use std::process::ExitCode;

use evermind_client::Error;

use super::escape;
use super::exit::Failure;

/// Writes lines of text, escaped for a terminal.
pub(crate) fn write(text: &str) -> Result<(), Failure> {
    unescaped(escape::lines(text).as_bytes())
}

/// Writes bytes and flushes them. If the reader has exited (`| head`), the command fails;
/// `println!` would panic.
pub(crate) fn unescaped(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    stdout
        .write_all(bytes)
        .and_then(|()| stdout.flush())
        .map_err(|error| {
            Failure::new(format!("cannot write to stdout: {error}"))
                .hint("the program that reads this output may have exited")
        })
}

/// Writes one line, escaped for a terminal.
pub(crate) fn line(text: &str) -> Result<(), Failure> {
    unescaped((escape::line(text) + "\n").as_bytes())
}

/// Writes a server's JSON as one line. Whitespace between its tokens must not be escaped.
fn json_line(json: &str) -> Result<(), Failure> {
    line(json.replace(['\t', '\r', '\n'], " ").trim_end())
}

/// The result of a command in both forms.
pub(crate) struct Output {
    /// The server's response.
    pub(crate) json: String,
    /// The same for people, with its line ends.
    pub(crate) text: String,
}

/// Prints the result of a command, as JSON if `json` is set. A refused request then prints the
/// server's problem document as well. `failure` adds the hint for an error.
pub(crate) fn print(
    json: bool,
    outcome: Result<Output, Error>,
    failure: impl FnOnce(Error) -> Failure,
) -> Result<ExitCode, Failure> {
    match outcome {
        Ok(output) if json => json_line(&output.json)?,
        Ok(output) => write(&output.text)?,
        Err(error) => {
            if let (true, Error::Refused(problem)) = (json, &error) {
                json_line(&problem.body)?;
            }
            return Err(failure(error));
        }
    }
    Ok(ExitCode::SUCCESS)
}
