//! The processes that a command leaves running.

use evermind_process::say;
use serde::{Deserialize, Serialize};

use super::processes::{self, Process};

#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::lock) struct Leftovers {
    /// Processes that the command left running, and that were then terminated.
    pub(super) terminated: Vec<Process>,
    /// Processes that were still running after the grace period.
    pub(super) killed: Vec<Process>,
    /// Daemons in their own sessions, which keep running.
    pub(super) daemons: Vec<Process>,
    /// Processes that could not be terminated.
    pub(super) stuck: Vec<Process>,
}

impl Leftovers {
    pub(super) fn set_stuck(&mut self, stuck: Vec<Process>) {
        self.terminated.retain(|process| !stuck.contains(process));
        self.killed.retain(|process| !stuck.contains(process));
        self.stuck = stuck;
    }

    pub(super) fn warn(&self) {
        let warn = |processes: &[Process], what: &str| {
            if !processes.is_empty() {
                say!("warning: {what}: {}", processes::list(processes));
            }
        };
        warn(
            &self.terminated,
            "terminated processes that the command left running",
        );
        warn(
            &self.killed,
            "killed processes that did not exit within the grace period",
        );
        warn(
            &self.daemons,
            "daemons started by the command keep running without the lock",
        );
        warn(
            &self.stuck,
            "cannot terminate processes; they keep running without the lock",
        );
        if !self.stuck.is_empty() {
            say!(
                "hint: only root can terminate a process that `sudo` started: use `sudo evermind lock run` instead",
            );
        }
    }
}
