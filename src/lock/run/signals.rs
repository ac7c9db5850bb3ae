//! Signal handling for `lock run`. Signals are read from a signalfd, with no handlers installed, so
//! that a signal that the caller ignores stays ignored in this process and in the command.

use std::io;
use std::process::ExitCode;

use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigSet, Signal, raise};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use tokio::sync::mpsc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Received {
    pub(super) signal: Signal,
    /// True if a process sent the signal. Otherwise the kernel sent it (Ctrl-C, Ctrl-Z, hang-up) to
    /// the whole process group, including the command.
    pub(super) from_process: bool,
    pub(super) sender: u32,
}

impl Received {
    /// Returns `true` if the default action is to stop the process.
    pub(super) fn stops(self) -> bool {
        use Signal::{SIGTSTP, SIGTTIN, SIGTTOU};
        matches!(self.signal, SIGTSTP | SIGTTIN | SIGTTOU)
    }

    pub(super) fn is_ignored_by_default(self) -> bool {
        use Signal::{SIGCHLD, SIGCONT, SIGURG, SIGWINCH};
        matches!(self.signal, SIGCHLD | SIGCONT | SIGURG | SIGWINCH)
    }
}

pub(super) struct Signals {
    received: mpsc::UnboundedReceiver<Received>,
    /// Signals that were blocked at startup. The command inherits this mask.
    blocked_before: Vec<i32>,
}

impl Signals {
    /// Blocks all signals in this thread, and starts a thread that reads them. Call this before
    /// starting any other thread, because a new thread inherits the signal mask of its creator.
    pub(super) fn new() -> io::Result<Self> {
        let before = SigSet::thread_get_mask()?;
        let blocked_before = before.iter().map(|signal| signal as i32).collect();
        let descriptor = block(&all_but_ignored(), SfdFlags::empty())?;
        let (sender, received) = mpsc::unbounded_channel();
        std::thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || while read(&descriptor).is_some_and(|it| sender.send(it).is_ok()) {})?;
        Ok(Self {
            received,
            blocked_before,
        })
    }

    pub(super) fn blocked_before(&self) -> Vec<i32> {
        self.blocked_before.clone()
    }

    pub(super) async fn next(&mut self) -> Received {
        match self.received.recv().await {
            Some(received) => received,
            None => std::future::pending().await,
        }
    }
}

/// Blocks signals and returns the descriptor to read them from.
pub(super) fn block(set: &SigSet, flags: SfdFlags) -> io::Result<SignalFd> {
    set.thread_block()?;
    Ok(SignalFd::with_flags(set, flags | SfdFlags::SFD_CLOEXEC)?)
}

/// Reads the next signal. Returns `None` on error, or if a non-blocking descriptor has none.
pub(super) fn read(descriptor: &SignalFd) -> Option<Received> {
    loop {
        let info = match descriptor.read_signal() {
            Err(nix::errno::Errno::EINTR) => continue,
            Ok(Some(info)) => info,
            Ok(None) | Err(_) => return None,
        };
        let number = i32::try_from(info.ssi_signo).unwrap_or(0);
        if let Ok(signal) = Signal::try_from(number) {
            // sigaction(2): a signal from a process has SI_USER, which is 0, or a negative code.
            let from_process = info.ssi_code <= 0;
            return Some(Received {
                signal,
                from_process,
                sender: info.ssi_pid,
            });
        }
    }
}

/// Returns the catchable signals, except for any that were ignored at startup.
///
/// SIGPIPE is excluded, because it results from this process's own writes. So are real-time
/// signals, which `Signal` cannot represent; they kill this process and, with it, the command.
pub(super) fn all_but_ignored() -> SigSet {
    let ignored = ignored();
    let mut set = SigSet::empty();
    for signal in Signal::iterator() {
        let unreadable = matches!(signal, Signal::SIGKILL | Signal::SIGSTOP | Signal::SIGPIPE);
        if !unreadable && ignored & (1 << (signal as u32 - 1)) == 0 {
            set.add(signal);
        }
    }
    set
}

pub(super) fn from_numbers(numbers: impl Iterator<Item = i32>) -> SigSet {
    numbers
        .filter_map(|number| Signal::try_from(number).ok())
        .collect()
}

/// Returns the bit mask of ignored signals: see `SigIgn` in proc(5).
fn ignored() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    line.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok())
        .unwrap_or(0)
}

/// Terminates this process with the signal that killed the command, so that the parent sees the
/// signal. For example, a shell ends a loop on Ctrl-C only if its child died of SIGINT.
///
/// Returns an exit code only if this process survives the signal, as PID 1 of a container does.
pub(super) fn die_of(signal: Signal) -> ExitCode {
    // The command may have dumped core. A second dump, of this process, is of no use.
    let _ = setrlimit(Resource::RLIMIT_CORE, 0, 0);
    let _ = nix::sys::prctl::set_dumpable(false);
    // Rust's own handler for SIGSEGV uninstalls itself at the first signal.
    for _ in 0..2 {
        take_default_action(signal);
    }
    ExitCode::from(128_u8.saturating_add(u8::try_from(signal as i32).unwrap_or(0)))
}

/// Raises a signal with its default action, which terminates or stops this process. If the same
/// signal is already pending, it is delivered only once.
pub(super) fn take_default_action(signal: Signal) {
    let mut set = SigSet::empty();
    set.add(signal);
    let was_blocked = SigSet::thread_get_mask().is_ok_and(|mask| mask.contains(signal));
    let _ = raise(signal);
    let _ = set.thread_unblock();
    if was_blocked {
        let _ = set.thread_block();
    }
}
