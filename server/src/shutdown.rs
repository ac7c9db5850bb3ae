//! Signals and timeouts that stop a node.

use std::io::Read as _;
use std::time::Duration;

use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The longest graceful shutdown. Supervisors commonly send SIGKILL after 10 s.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(9_500);

/// Signals that must not stop the node, such as SIGHUP from log rotation or a closed terminal.
const IGNORED: [fn() -> SignalKind; 4] = [
    SignalKind::hangup,
    SignalKind::user_defined1,
    SignalKind::user_defined2,
    SignalKind::alarm,
];

pub(crate) fn listen(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::caused_by("cannot listen for signals", &error))
}

/// Keeps the [`IGNORED`] signals from terminating the process. The handlers outlive their runtime.
pub(crate) fn ignore_signals() -> Result<(), Failure> {
    let runtime = single_threaded()?;
    let _entered = runtime.enter();
    IGNORED
        .into_iter()
        .try_for_each(|kind| listen(kind()).map(drop))
}

/// The signals that stop a node: SIGTERM and SIGINT.
pub(crate) struct StopSignals {
    term: Signal,
    int: Signal,
    received: u32,
}

impl StopSignals {
    pub(crate) fn new() -> Result<Self, Failure> {
        Ok(Self {
            term: listen(SignalKind::terminate())?,
            int: listen(SignalKind::interrupt())?,
            received: 0,
        })
    }

    pub(crate) async fn next(&mut self) {
        tokio::select! {
            _ = self.term.recv() => {}
            _ = self.int.recv() => {}
        }
        self.received += 1;
    }

    /// Returns how often [`Self::next`] has completed.
    pub(crate) fn received(&self) -> u32 {
        self.received
    }
}

/// Starts a watchdog thread that exits the process after the shutdown timeout, even if tokio hangs.
pub(crate) fn exit_after_timeout() {
    // Without this thread, the shutdown still has its own timeout.
    let _ = std::thread::Builder::new().spawn(|| {
        std::thread::sleep(TIMEOUT + Duration::from_millis(250));
        say!("error: the node did not stop in time, exiting");
        std::process::exit(1);
    });
}

/// Exits the process when stdin closes, which means that the parent process has died. No data is
/// lost: every acknowledged write is on disk.
pub(crate) fn exit_when_stdin_closes() {
    std::thread::spawn(|| {
        let mut bytes = [0; 64];
        // Input is ignored, and an error counts as end of file.
        while matches!(std::io::stdin().read(&mut bytes), Ok(1..)) {}
        say!("error: the process that started this node has exited, stopping");
        std::process::exit(1);
    });
}
