//! Writes command results to stdout.

use std::io::{ErrorKind, Write as _};
use std::os::fd::AsFd as _;
use std::process::ExitCode;

use evermind_client::Error;
use evermind_process::escape;
use evermind_process::exit::Failure;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::sync::oneshot;

/// Writes lines of text, escaped for a terminal.
pub(crate) fn write(text: &str) -> Result<(), Failure> {
    unescaped(escape::lines(text).as_bytes())
}

/// Writes and flushes bytes. Fails on a closed pipe (`| head`), where `println!` would panic.
pub(crate) fn unescaped(bytes: &[u8]) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    stdout
        .write_all(bytes)
        .and_then(|()| stdout.flush())
        .map_err(|error| {
            let hint = match error.kind() {
                ErrorKind::BrokenPipe => "the process reading this output may have exited",
                _ => "check the file that the output is redirected to, and its free space",
            };
            Failure::new(format!("cannot write to stdout: {error}")).hint(hint)
        })
}

/// Writes one line, escaped for a terminal.
pub(crate) fn line(text: &str) -> Result<(), Failure> {
    unescaped((escape::line(text) + "\n").as_bytes())
}

/// Runs a command that prints a stream. Ends it with success as soon as the reader of stdout has
/// exited (`| head -1`), even if there is nothing to print.
pub(crate) async fn stream(
    print: impl Future<Output = Result<(), Failure>>,
) -> Result<ExitCode, Failure> {
    let (sender, closed) = oneshot::channel();
    // Not `spawn_blocking`: the runtime would wait for the thread when it shuts down.
    std::thread::spawn(move || is_closed(PollTimeout::NONE).then(|| sender.send(())));
    let outcome = tokio::select! {
        Ok(()) = closed => Ok(()),
        outcome = print => outcome,
    };
    match outcome {
        Err(failure) if !is_closed(PollTimeout::ZERO) => Err(failure),
        _ => Ok(ExitCode::SUCCESS),
    }
}

/// Waits up to `timeout` for the reader of stdout to exit. A file never counts as closed.
fn is_closed(timeout: PollTimeout) -> bool {
    let stdout = std::io::stdout();
    // POLLERR and POLLHUP are reported without being requested.
    let mut fds = [PollFd::new(stdout.as_fd(), PollFlags::empty())];
    loop {
        match poll(&mut fds, timeout) {
            Err(Errno::EINTR) => {}
            ready => return ready == Ok(1),
        }
    }
}

/// Writes a server's JSON response as one line.
pub(crate) fn json_line(json: &str) -> Result<(), Failure> {
    line(json.replace(['\t', '\r', '\n'], " ").trim_end())
}

/// The result of a command, as JSON and as text.
pub(crate) struct Output {
    pub(crate) json: String,
    /// Human-readable text, including the final newline.
    pub(crate) text: String,
}

/// Converts the error of a request with `failure`. With `json`, first prints the server's response.
pub(crate) fn refusal(json: bool, error: Error, failure: impl FnOnce(Error) -> Failure) -> Failure {
    if let (true, Error::Refused(problem)) = (json, &error)
        && let Err(unwritten) = json_line(&problem.body)
    {
        return unwritten;
    }
    failure(error)
}

/// Prints the result of a command as text or, with `json`, as the server's response body (even for
/// a rejected request). `failure` converts an error to a message, a hint and an exit code.
pub(crate) fn print(
    json: bool,
    outcome: Result<Output, Error>,
    failure: impl FnOnce(Error) -> Failure,
) -> Result<ExitCode, Failure> {
    match outcome {
        Ok(output) if json => json_line(&output.json)?,
        Ok(output) => write(&output.text)?,
        Err(error) => return Err(refusal(json, error, failure)),
    }
    Ok(ExitCode::SUCCESS)
}
