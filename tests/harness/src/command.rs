//! Runs commands with a deadline.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::until::until_or;

/// A running process, whose output is read in the background. Dropping it kills the process.
#[derive(Debug)]
pub struct Running {
    child: Child,
    lines: Receiver<String>,
    stderr: Option<JoinHandle<String>>,
}

/// The exit status and output of a process.
#[derive(Debug)]
pub struct Ended {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl Ended {
    /// Parses the standard output as JSON, or panics.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|e| panic!("{e}: {self:?}"))
    }

    /// Asserts that the process exited with `code`, and printed `what` and a hint to stderr.
    #[track_caller]
    pub fn failed(&self, code: i32, what: &str) {
        assert_eq!(self.status.code(), Some(code), "{self:?}");
        assert!(self.stderr.contains(what), "{self:?}");
        assert!(self.stderr.contains("hint: "), "{self:?}");
    }
}

impl Running {
    #[track_caller]
    pub fn start(mut command: Command) -> Self {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().expect("the command starts");
        let stdout = child.stdout.take().expect("piped");
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let mut pipe = child.stderr.take().expect("piped");
        let stderr = thread::spawn(move || {
            let mut bytes = Vec::new();
            let _ = pipe.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        });
        Self {
            child,
            lines,
            stderr: Some(stderr),
        }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.pid().cast_signed()), signal).expect("the process exists");
    }

    /// Waits for the next line of standard output. Returns `None` after the timeout.
    pub fn line(&self, within: Duration) -> Option<String> {
        self.lines.recv_timeout(within).ok()
    }

    /// Waits for the exit status. Returns `None` after the timeout.
    pub fn exit(&mut self, within: Duration) -> Option<ExitStatus> {
        until_or(within, || self.child.try_wait().expect("its own child"))
    }

    /// Waits for the process to exit. After the timeout, kills it and panics with its stderr.
    #[track_caller]
    pub fn end(mut self, within: Duration) -> Ended {
        let Some(status) = self.exit(within) else {
            self.child
                .kill()
                .expect("SIGKILL can be sent to one's own child");
            panic!(
                "still running after {within:?}; stderr: {}",
                self.stderr_text()
            );
        };
        // Processes that the command left running may keep the pipe open.
        let mut stdout = String::new();
        while let Some(line) = self.line(Duration::from_secs(5)) {
            stdout.push_str(&line);
            stdout.push('\n');
        }
        Ended {
            status,
            stdout,
            stderr: self.stderr_text(),
        }
    }

    fn stderr_text(&mut self) -> String {
        self.stderr
            .take()
            .and_then(|reader| reader.join().ok())
            .unwrap_or_default()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a command to completion. Panics if it takes longer than `within`.
#[track_caller]
pub fn run(command: Command, within: Duration) -> Ended {
    Running::start(command).end(within)
}
