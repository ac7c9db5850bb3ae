//! A single `evermind serve` process.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::until::until_or;

/// The binary under test: `EVERMIND_BIN`, or else the `evermind` that cargo built with this program.
pub static EVERMIND: LazyLock<PathBuf> = LazyLock::new(|| {
    // Cargo sets the second variable for a test. Other programs lie beside the binary.
    let variables = ["EVERMIND_BIN", "CARGO_BIN_EXE_evermind"];
    if let Some(path) = variables.into_iter().find_map(std::env::var_os) {
        return path.into();
    }
    let this = std::env::current_exe().expect("the current executable has a path");
    this.with_file_name("evermind")
});

/// Returns the warning that `dev` and `bench` must print. It is empty for an optimised binary.
pub fn build_warning() -> &'static str {
    if EVERMIND.ends_with("debug/evermind") {
        "warning: this is an unoptimised debug build, many times slower than a release build\n\
         hint: `cargo build --release -p evermind` builds target/release/evermind\n"
    } else {
        ""
    }
}

/// A node: its address, data and log, and its process while it runs.
#[derive(Debug)]
pub struct NodeProcess {
    pub id: u64,
    pub http: SocketAddr,
    pub data_dir: PathBuf,
    pub log: PathBuf,
    pub arguments: Vec<OsString>,
    child: Mutex<Option<Child>>,
}

impl NodeProcess {
    pub fn new(
        id: u64,
        http: SocketAddr,
        data_dir: PathBuf,
        log: PathBuf,
        arguments: Vec<OsString>,
    ) -> Self {
        Self {
            id,
            http,
            data_dir,
            log,
            arguments,
            child: Mutex::new(None),
        }
    }

    /// Starts the process. It appends to the existing log.
    pub fn start(&self) {
        self.start_as(evermind());
    }

    /// Starts the process with `flag` set to `value`.
    pub fn start_with(&self, flag: &str, value: &str) {
        let mut arguments = self.arguments.clone();
        let at = arguments.iter().position(|argument| argument == flag);
        arguments[at.expect("a flag of every node") + 1] = value.into();
        self.spawn(evermind(), &arguments);
    }

    /// Starts the process by appending the node's arguments to `command`.
    pub fn start_as(&self, command: Command) {
        self.spawn(command, &self.arguments);
    }

    /// Like [`Self::start_as`], but omits `flag` and its value.
    pub fn start_without(&self, flag: &str, command: Command) {
        let mut arguments = self.arguments.clone();
        let at = arguments.iter().position(|argument| argument == flag);
        let at = at.expect("a flag of every node");
        arguments.drain(at..at + 2);
        self.spawn(command, &arguments);
    }

    pub(crate) fn spawn(&self, mut command: Command, arguments: &[OsString]) {
        let mut child = self.child.lock().unwrap();
        assert!(child.is_none(), "node {} is already running", self.id);
        let log = open_log(&self.log);
        // The kernel closes this pipe when the test process exits, and then the node exits. `Child`
        // holds the other end.
        command
            .args(arguments)
            .arg("--stop-with-stdin")
            .stdin(Stdio::piped());
        command.stdout(log.try_clone().unwrap()).stderr(log);
        *child = Some(
            command
                .spawn()
                .unwrap_or_else(|e| panic!("starting {command:?}: {e}")),
        );
    }

    /// Sends a signal to the running process.
    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.pid().cast_signed()), signal).expect("the process exists");
    }

    /// Kills the process with SIGKILL and waits for it to exit. Does nothing if it is not running.
    pub fn kill(&self) {
        if let Some(mut child) = self.child.lock().unwrap().take() {
            child
                .kill()
                .expect("SIGKILL can be sent to one's own child");
            child.wait().expect("a killed child exits");
        }
    }

    /// Kills the process, and deletes its data directory.
    pub fn wipe(&self) {
        self.kill();
        fs::remove_dir_all(&self.data_dir).unwrap();
    }

    /// Waits for the process to exit by itself. Returns `None` after the timeout.
    pub fn exit(&self, within: Duration) -> Option<ExitStatus> {
        let status = until_or(within, || {
            let mut child = self.child.lock().unwrap();
            child
                .as_mut()
                .expect("the node was started")
                .try_wait()
                .expect("its own child")
        })?;
        self.child.lock().unwrap().take();
        Some(status)
    }

    pub fn is_running(&self) -> bool {
        let mut child = self.child.lock().unwrap();
        child
            .as_mut()
            .is_some_and(|child| child.try_wait().is_ok_and(|status| status.is_none()))
    }

    /// Returns `true` if the process exists and all its threads are stopped.
    pub fn is_stopped(&self) -> bool {
        let pid = self.child.lock().unwrap().as_ref().map(Child::id);
        // Another thread may kill the process meanwhile.
        let Some(Ok(threads)) = pid.map(|pid| fs::read_dir(format!("/proc/{pid}/task"))) else {
            return false;
        };
        threads.flatten().all(|thread| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.rsplit_once(") ")
                .is_some_and(|(_, rest)| rest.starts_with('T'))
        })
    }

    /// Returns the last log index and the path of the newest snapshot with this extension: `built`
    /// by this node, or `installed` from the leader.
    pub fn snapshot(&self, extension: &str) -> Option<(u64, PathBuf)> {
        let files = fs::read_dir(self.data_dir.join("snapshot")).ok()?.flatten();
        let snapshots = files.filter_map(|file| {
            let name = file.file_name().into_string().ok()?;
            let index = name
                .strip_suffix(extension)?
                .split('-')
                .next()?
                .parse()
                .ok()?;
            Some((index, file.path()))
        });
        snapshots.max()
    }

    pub fn pid(&self) -> u32 {
        // Release the lock before the possible panic, which would poison it.
        let pid = self.child.lock().unwrap().as_ref().map(Child::id);
        pid.expect("the node runs")
    }

    /// The resident memory of the running process.
    pub fn rss_kib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("it runs");
        let rss = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let rss = rss.expect("VmRSS").trim().trim_end_matches(" kB");
        rss.parse().expect("a number")
    }

    /// The whole log so far.
    pub fn log_text(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A command for the binary under test, with all `EVERMIND_*` variables removed.
pub fn evermind() -> Command {
    stripped(Command::new(&*EVERMIND))
}

/// A command for the earlier binary in `EVERMIND_PREVIOUS`. Panics if the variable is unset, or
/// names the binary under test or a copy of it: such an upgrade could not fail.
pub fn previous() -> Command {
    static PREVIOUS: LazyLock<OsString> = LazyLock::new(|| {
        let path = std::env::var_os("EVERMIND_PREVIOUS");
        let path = path.expect("EVERMIND_PREVIOUS must name the earlier binary");
        let is_same = fs::read(&path).unwrap() == fs::read(&*EVERMIND).unwrap();
        assert!(!is_same, "EVERMIND_PREVIOUS is the binary under test");
        path
    });
    stripped(Command::new(&*PREVIOUS))
}

/// Removes the variables that Evermind reads from a command's environment, and hides the user's
/// contexts and development clusters. A test that needs them sets `EVERMIND_CONTEXTS_FILE` or
/// `XDG_RUNTIME_DIR`.
pub fn stripped(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("EVERMIND_") {
            command.env_remove(name);
        }
    }
    command.env("XDG_CONFIG_HOME", "/dev/null");
    command.env("XDG_RUNTIME_DIR", "/dev/null");
    command
}

/// Returns `true` if the process has exited or is a zombie. It need not be a child process.
pub fn has_ended(pid: u32) -> bool {
    match fs::read_to_string(format!("/proc/{pid}/stat")) {
        // The state follows the name, which is in parentheses and may contain any character.
        Ok(stat) => stat
            .rsplit_once(") ")
            .is_none_or(|(_, rest)| rest.starts_with(['Z', 'X'])),
        Err(_) => true,
    }
}

fn open_log(path: &PathBuf) -> File {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .expect("a log file")
}
