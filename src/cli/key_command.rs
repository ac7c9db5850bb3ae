//! Runs the command of `--api-key-command`, which prints an API key or a JWT.

use std::ffi::CString;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_client::{Client, Error, Moment};
use evermind_process::file::has_form_of_secret;
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, PosixSpawnFlags, posix_spawnp};
use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::pipe::read_until;

pub(super) const API_KEY_COMMAND: &str = "EVERMIND_API_KEY_COMMAND";
/// Shorter than the client's limit for a token provider, so that two runs never overlap.
const TIMEOUT: Duration = Duration::from_secs(25);
const OUTPUT_BYTES_MAX: usize = 32 << 10;
/// The first run is repeated for only this long, because the command may be mistyped.
const FIRST_RETRY_FOR: Duration = Duration::from_secs(5);
/// The pause before a failed first run is repeated, so that the command does not run in a tight
/// loop.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The shell's exit codes for a program that is not executable, or not found.
const NOT_STARTED: [&str; 2] = ["exited with code 126", "exited with code 127"];

/// Runs `$1`, and prints its exit code on a last line: `lock run` reaps every child, so a wait
/// could not get the code. Kills its process group when its stdin closes, as when `evermind` dies.
const SCRIPT: &str = r#"exec 3<&0
{ read -r line <&3; kill -s KILL 0; } >/dev/null 2>&1 &
sh -c "$1" </dev/null 3<&-
printf '\n%s\004' $?"#;
/// Ends the script's output. A background process of the command may keep the pipe open.
const END: u8 = 4;

/// Returns the output of `command` without surrounding white space, or the reason for a failure.
/// Repeats a command that fails for a few seconds.
pub(super) fn run_first(command: &str) -> Result<String, String> {
    // The shell would have the key among its arguments, and print it as an unknown command.
    if has_form_of_secret(command) && !command.trim().contains(['/', ' ']) {
        return Err("it is a key or a token, and not a command".to_owned());
    }
    let has_failed = AtomicBool::new(false);
    let until = Moment::now().plus(FIRST_RETRY_FOR);
    loop {
        match run(command, &has_failed) {
            Err(why) if NOT_STARTED.iter().any(|end| why.ends_with(end)) => return Err(why),
            Err(_) if until.left() > FIRST_RETRY_PAUSE => std::thread::sleep(FIRST_RETRY_PAUSE),
            outcome => return outcome,
        }
    }
}

/// Returns a client that starts with `key`, the first output of `command`.
pub(super) fn client(urls: &[String], key: String, command: String) -> Result<Client, Error> {
    let first = Mutex::new(Some(key));
    let has_failed = Arc::default();
    Client::from_token_provider(urls, move || {
        let key = first.lock().take();
        let later = run_in_background(command.clone(), Arc::clone(&has_failed));
        async move {
            match key {
                Some(key) => Ok(key),
                None => later.await,
            }
        }
    })
}

/// Works like [`run`], on a thread that does not delay the exit of this process.
async fn run_in_background(command: String, has_failed: Arc<AtomicBool>) -> Result<String, String> {
    let (sender, outcome) = oneshot::channel();
    let thread = std::thread::Builder::new().spawn(move || sender.send(run(&command, &has_failed)));
    thread.map_err(|error| format!("cannot start a thread: {error}"))?;
    outcome.await.map_err(|error| error.to_string())?
}

/// Discards the stderr of a run that follows a failure: an outage would repeat it every second.
fn run(command: &str, has_failed: &AtomicBool) -> Result<String, String> {
    let outcome = if has_failed.load(Ordering::SeqCst) {
        run_within(&format!("exec 2>/dev/null\n{command}"), TIMEOUT)
    } else {
        run_within(command, TIMEOUT)
    };
    has_failed.store(outcome.is_err(), Ordering::SeqCst);
    outcome.map_err(|why| format!("--api-key-command {why}"))
}

fn run_within(command: &str, timeout: Duration) -> Result<String, String> {
    let output = output(command, timeout).map_err(|error| match error.kind() {
        io::ErrorKind::TimedOut => format!("did not finish within {} s", timeout.as_secs()),
        _ => format!("failed: {error}"),
    })?;
    // The errors omit the command and its output, which may contain secrets.
    let mut parts = output.rsplitn(2, |byte| *byte == b'\n');
    let code = String::from_utf8_lossy(parts.next().unwrap_or_default()).parse::<u8>();
    let key = parts.next().map(evermind_text::read_from).transpose();
    let key = key.map_err(|error| format!("printed no key: {error}"))?;
    match key.as_deref().map(|key| (key.trim(), code)) {
        Some(("", Ok(0))) => Err("printed nothing".to_owned()),
        Some((key, Ok(0))) if key.contains('\n') => Err("printed several lines".to_owned()),
        Some((key, Ok(0))) => Ok(key.to_owned()),
        Some((_, Ok(code))) => Err(format!("exited with code {code}")),
        _ => Err("was killed".to_owned()),
    }
}

fn output(command: &str, timeout: Duration) -> io::Result<Vec<u8>> {
    let (stdin, _lifeline) = io::pipe()?;
    let (reader, stdout) = io::pipe()?;
    let group = spawn(command, &stdin, &stdout)?;
    drop(stdout);
    let mut output = Vec::new();
    let until = Moment::now().plus(timeout);
    let outcome = read_until(&reader, Some(END), &mut output, OUTPUT_BYTES_MAX, until);
    let _ = killpg(group, Signal::SIGKILL);
    // A subreaper, or PID 1 of a container, also inherits the other members of the group.
    while waitpid(Pid::from_raw(-group.as_raw()), None).is_ok() {}
    outcome.map(|()| output)
}

/// Starts the script in a new process group, which a Ctrl-C for the job does not reach.
/// `std::process::Command` would pass on the signal mask of `lock run`, which blocks all signals.
fn spawn(command: &str, stdin: &PipeReader, stdout: &PipeWriter) -> io::Result<Pid> {
    let mut files = PosixSpawnFileActions::init()?;
    files.add_dup2(stdin.as_raw_fd(), 0)?;
    files.add_dup2(stdout.as_raw_fd(), 1)?;
    let mut attributes = PosixSpawnAttr::init()?;
    attributes.set_sigmask(&SigSet::empty())?;
    attributes.set_sigdefault(&Signal::SIGPIPE.into())?;
    attributes.set_flags(
        PosixSpawnFlags::POSIX_SPAWN_SETPGROUP
            | PosixSpawnFlags::POSIX_SPAWN_SETSIGMASK
            | PosixSpawnFlags::POSIX_SPAWN_SETSIGDEF,
    )?;
    let words = ["sh", "-c", SCRIPT, "sh", command].map(CString::new);
    let words = words.into_iter().collect::<Result<Vec<_>, _>>()?;
    // With the variable, an `evermind` in the command would run the command again.
    let variables = std::env::vars_os()
        .filter(|(name, _)| name != API_KEY_COMMAND)
        .map(|(name, value)| [name.as_encoded_bytes(), value.as_encoded_bytes()].join(&b'='))
        .map(CString::new)
        .collect::<Result<Vec<_>, _>>()?;
    Ok(posix_spawnp(
        c"sh",
        &files,
        &attributes,
        &words,
        &variables,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_line_of_a_successful_command_is_a_key() {
        for (command, expected) in [
            ("cat; echo ' key '; echo", Ok("key")),
            ("printf key # a comment", Ok("key")),
            (r"printf '\357\273\277key\r\n'", Ok("key")),
            ("sleep 600 & echo key", Ok("key")),
            ("echo key; exit 3", Err("exited with code 3")),
            ("true", Err("printed nothing")),
            ("echo a; echo b", Err("printed several lines")),
            ("echo key; kill -s KILL 0", Err("was killed")),
            ("yes", Err("failed: the output is too long")),
        ] {
            let outcome = run_within(command, TIMEOUT);
            let outcome = outcome.as_deref().map_err(String::as_str);
            assert_eq!(outcome, expected, "{command}");
        }
    }

    #[test]
    fn a_command_that_hangs_is_killed() {
        let start = Moment::now();
        let outcome = run_within("sleep 600", Duration::from_secs(1));
        assert_eq!(outcome.unwrap_err(), "did not finish within 1 s");
        assert!(Moment::now().since(start) < Duration::from_mins(5));
    }
}
