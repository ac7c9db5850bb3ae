//! Runs rows without a terminal. Also has the shell functions for all rows.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::super::until::until_or;
use super::{Runner, said};

/// A row takes 2 s, but up to eight starts of Node.js take far longer on a busy machine.
const EXIT_TIMEOUT: Duration = Duration::from_mins(2);

/// Shell functions for all rows. `say` prints the output that is compared.
pub(super) const LIBRARY: &str = r#"
say() { echo "@@$*"; }
# Waits until a file has something in it.
ready() { local i=0; until [ -s "$1" ]; do sleep 0.02; i=$((i+1)); [ $i -gt 1000 ] && { say "no $1"; return 1; }; done; return 0; }
state() { sed 's/.*) //; s/ .*//' /proc/$1/stat 2>/dev/null; }
# Says whether a process ends within 20 s.
fate() { local i=0 s; while s=$(state $1); [ -n "$s" ] && [ "$s" != Z ]; do sleep 0.02; i=$((i+1)); [ $i -gt 1000 ] && { say "the command lives"; return; }; done; say "the command is gone"; }
# Waits until a process is in a state.
becomes() { local i=0; until [ "$(state $1)" = $2 ]; do sleep 0.02; i=$((i+1)); [ $i -gt 1000 ] && { say "not $2 but $(state $1)"; return 1; }; done; return 0; }
# Starts a command with the dispositions of a shell's foreground.
start() { env --default-signal=INT,QUIT "$@" & run=$!; }
# Waits until the shell has seen that its job was stopped.
stopped() { until [ -n "$(jobs -s)" ]; do sleep 0.05; done; }
# Sleeps for 50 ms without starting a process: a shell can lose a signal while it forks.
nap() { read -t 0.05 <>never; }
# Runs a bash script under the wrapper, and says its exit code.
job() { $RUN bash -c ". ./lib.sh; $1"; say rc=$?; }
# Says the output of the next holder of the lock.
next() { say $($RUN "$@"); }
# A program that records its signals, and needs a while to clean up after the first one.
tool() { trap 'echo signal >>out' INT TERM; echo $BASHPID >pid; until [ -s out ]; do nap; done; nap; nap; nap; nap; echo clean >>out; }
# A command that writes its number and sleeps. It is not in the state S before it runs `sleep`.
SLEEPER='echo $$ >pid; exec sleep 200'
"#;

pub(super) fn play(text: &str, runner: &Runner, dir: &Path, key: &str) -> Vec<String> {
    fs::write(
        dir.join("row.sh"),
        format!(". ./lib.sh 2>/dev/null\n{text}\n"),
    )
    .unwrap();
    let output = dir.join("output");
    // A new session, so that the script does not have the terminal of the test run.
    let mut command = runner.command("setsid", &["bash", "row.sh"], dir, key);
    let file = File::create(&output).unwrap();
    command
        .stdin(std::process::Stdio::null())
        .stdout(file.try_clone().unwrap())
        .stderr(file);
    let mut child = command.spawn().expect("setsid and bash are installed");
    let ended = until_or(EXIT_TIMEOUT, || child.try_wait().unwrap());
    let mut seen = said(&fs::read_to_string(&output).unwrap_or_default());
    if ended.is_none() {
        let _ = child.kill();
        let _ = child.wait();
        seen.push("(the script does not exit)".to_owned());
    }
    seen
}

/// Kills the processes that a row left running. Their ids are in files named `*pid`.
pub(super) fn end_leftovers(dir: &Path) {
    for entry in fs::read_dir(dir).unwrap().flatten() {
        if entry.file_name().to_string_lossy().ends_with("pid")
            && let Ok(text) = fs::read_to_string(entry.path())
            && let Ok(pid) = text.trim().parse::<i32>()
            // The id may have been reused by an unrelated process.
            && fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == *dir)
        {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }
}
