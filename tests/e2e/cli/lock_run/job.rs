//! A bash script under `evermind lock run`. Needs nothing that macOS lacks.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::thread;
use std::time::UNIX_EPOCH;

use nix::unistd::Pid;
use tempfile::TempDir;

use super::EXIT_TIMEOUT;
use crate::harness::command::Running;
use crate::harness::process::evermind;
use crate::harness::scripted_node::{Answers, Node};
use crate::harness::until;

/// `work NAME` writes its process id to `NAME.pid`, and then appends to `NAME` for at most a minute
/// or until the file `stop` exists. It survives SIGTERM, and records it in `NAME.term`.
const LIBRARY: &str = r#"
work() {
  bash -c 'trap "echo >>$0.term" TERM; echo >>$0; echo $$ >$0.pid
    until [ -e stop ] || ((SECONDS > 60)); do echo >>$0; sleep 0.05; done' $1 2>/dev/null
}
ready() { until [ -s $1.pid ]; do sleep 0.02; done; }
echo $PPID >watchdog.pid
echo $$ >command.pid
"#;

pub(super) struct Job {
    pub(super) node: Node,
    dir: TempDir,
}

impl Job {
    /// Runs `script` and `check` twice at once: with and without the features of Linux. `lock run`
    /// leads a process group.
    pub(super) fn test(
        answers: Answers,
        flags: &str,
        script: &str,
        check: impl Fn(&Self, Running) + Sync,
    ) {
        thread::scope(|scope| {
            for platform in [None, Some("--posix-only")] {
                let flags = flags.split(' ').chain(platform);
                let (job, guard) = Self::start(evermind(), answers, flags, script);
                let check = &check;
                thread::Builder::new()
                    .name(platform.unwrap_or("default").to_owned())
                    .spawn_scoped(scope, move || check(&job, guard))
                    .unwrap();
            }
        });
    }

    /// Starts `script`. `command` runs the binary with the arguments that are added to it.
    pub(super) fn start<'a>(
        mut command: Command,
        answers: Answers,
        flags: impl IntoIterator<Item = &'a str>,
        script: &str,
    ) -> (Self, Running) {
        let (node, dir) = (Node::new(answers), tempfile::tempdir().unwrap());
        command
            .args(["lock", "run", "k", "--api-key", "evk", "--url", &node.url])
            .args(flags)
            .args(["--", "bash", "-c", &format!("{LIBRARY}{script}")])
            .current_dir(&dir)
            .process_group(0);
        (Self { node, dir }, Running::start(command))
    }

    /// Waits for the process to start.
    pub(super) fn pid(&self, name: &str) -> Pid {
        let read = || self.read(&format!("{name}.pid")).trim().parse().ok();
        Pid::from_raw(until(name, EXIT_TIMEOUT, read))
    }

    pub(super) fn has_exited(&self, name: &str) -> bool {
        matches!(self.state(name), None | Some(b'Z'))
    }

    pub(super) fn state(&self, name: &str) -> Option<u8> {
        let pid = self.pid(name).to_string();
        let ps = Command::new("ps")
            .args(["-o", "stat=", "-p", &pid])
            .output();
        ps.unwrap().stdout.trim_ascii().first().copied()
    }

    pub(super) fn await_exit(&self, name: &str) {
        until(name, EXIT_TIMEOUT, || self.has_exited(name).then_some(()));
    }

    pub(super) fn sigterm_count(&self, name: &str) -> usize {
        self.read(&format!("{name}.term")).len()
    }

    pub(super) fn stop_work(&self) {
        self.create("stop");
    }

    pub(super) fn create(&self, file: &str) {
        fs::write(self.dir.path().join(file), "").unwrap();
    }

    /// Returns the time from the acquire to the last write of a file.
    pub(super) fn last_write_ms(&self, file: &str) -> u128 {
        let metadata = fs::metadata(self.dir.path().join(file)).unwrap();
        let written = metadata.modified().unwrap().duration_since(UNIX_EPOCH);
        written.unwrap().as_millis() - self.node.first_ms.lock().unwrap().unwrap()
    }

    pub(super) fn count(&self, path: &str) -> usize {
        self.node
            .paths()
            .iter()
            .filter(|seen| *seen == path)
            .count()
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }
}
