//! The process of a driver.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;

use anyhow::{Context, Result};
use evermind_harness::process::stripped;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::journal::{FILLER, Journal, Log};

/// A running driver, whose lines go into the journal. Dropping it kills the process.
pub(crate) struct Driver {
    child: Child,
    /// The path of the driver's files, without an extension.
    files: PathBuf,
}

impl Driver {
    /// Starts `words`. With `fakes_clock`, its wall clock follows [`Driver::set_clock`].
    pub(crate) fn start(
        words: &[String],
        env: &BTreeMap<String, String>,
        files: PathBuf,
        fakes_clock: bool,
        journal: Arc<Journal>,
    ) -> Result<Self> {
        let mut command = stripped(Command::new(&words[0]));
        command
            .args(&words[1..])
            .envs(env)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(files.with_extension("stderr"))?);
        if fakes_clock {
            write_clock(&files, 0)?;
            command
                .env("LD_PRELOAD", libfaketime().context("no libfaketime")?)
                .env("FAKETIME_TIMESTAMP_FILE", files.with_extension("clock"))
                .env("FAKETIME_NO_CACHE", "1")
                .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                // With this workaround, timed waits return at once and threads spin.
                .env("FAKETIME_FORCE_MONOTONIC_FIX", "0");
        }
        let mut child = (command.spawn()).with_context(|| format!("starting {}", words[0]))?;
        let stdout = BufReader::new(child.stdout.take().expect("piped"));
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                let parsed = serde_json::from_str(&line).ok().filter(Value::is_object);
                let entry = parsed.unwrap_or_else(|| json!({ "unreadable": line }));
                if !entry["id"]
                    .as_str()
                    .is_some_and(|id| id.starts_with(FILLER))
                {
                    journal.add(Log::Reports, entry);
                }
            }
        });
        Ok(Self { child, files })
    }

    pub(crate) fn send(&mut self, command: &Value) -> Result<()> {
        let stdin = self.child.stdin.as_mut().context("stdin is closed")?;
        let line = format!("{command}\n");
        (stdin.write_all(line.as_bytes())).context("writing to the driver")
    }

    pub(crate) fn close_stdin(&mut self) {
        self.child.stdin = None;
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.child.id().try_into()?), signal)?)
    }

    /// Returns the exit status, or `None` while the driver runs.
    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Sets the offset of the driver's wall clock from the true time.
    pub(crate) fn set_clock(&self, offset_seconds: i64) -> Result<()> {
        write_clock(&self.files, offset_seconds)
    }

    pub(crate) fn stderr(&self) -> String {
        fs::read_to_string(self.files.with_extension("stderr")).unwrap_or_default()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        // libfaketime removes its shared memory only at a normal exit.
        if self.files.with_extension("clock").exists() {
            for name in ["faketime_shm", "sem.faketime_sem"] {
                let _ = fs::remove_file(format!("/dev/shm/{name}_{}", self.child.id()));
            }
        }
    }
}

fn write_clock(files: &Path, offset_seconds: i64) -> Result<()> {
    // Atomic, because the driver may read the file at any time.
    let new = files.with_extension("new");
    fs::write(&new, format!("{offset_seconds:+}\n"))?;
    Ok(fs::rename(new, files.with_extension("clock"))?)
}

/// Returns the path of libfaketime, if it is installed.
pub(crate) fn libfaketime() -> Option<PathBuf> {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    [debian.as_str(), "/usr/lib64", "/usr/lib"]
        .into_iter()
        .map(|directory| Path::new(directory).join("faketime/libfaketimeMT.so.1"))
        .find(|path| path.exists())
}
