//! Signal handling for `lock run`. Signals are blocked and read with sigwait(3), so that a signal
//! that the caller ignores stays ignored in this process and in the command.

use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigSet, Signal, killpg, raise};
use nix::unistd::getpgrp;
use tokio::sync::mpsc;

/// The signals whose default action is to do nothing.
const HARMLESS: &[Signal] = &[
    Signal::SIGCHLD,
    Signal::SIGCONT,
    Signal::SIGURG,
    Signal::SIGWINCH,
    #[cfg(target_os = "macos")]
    Signal::SIGINFO,
    #[cfg(target_os = "macos")]
    Signal::SIGIO,
];

/// Returns `true` if the default action is to stop the process.
pub(super) fn stops(signal: Signal) -> bool {
    matches!(signal, Signal::SIGTSTP | Signal::SIGTTIN | Signal::SIGTTOU)
}

/// Returns `true` if the default action is to terminate the process.
pub(super) fn terminates(signal: Signal) -> bool {
    !stops(signal) && !HARMLESS.contains(&signal)
}

/// Returns `true` if the signal usually asks a job to end.
pub(super) fn interrupts(signal: Signal) -> bool {
    use Signal::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
    matches!(signal, SIGHUP | SIGINT | SIGQUIT | SIGTERM)
}

pub(super) struct Signals {
    received: mpsc::Receiver<Signal>,
    /// Signals that were blocked at startup. The command inherits this mask.
    blocked_before: Vec<i32>,
    /// Set as soon as SIGCONT arrives, even while the main thread is busy.
    pub(super) has_sigcont: Arc<AtomicBool>,
}

impl Signals {
    /// Blocks all signals in this thread, and starts a thread that reads them. Call this before
    /// starting any other thread, because a new thread inherits the signal mask of its creator.
    pub(super) fn new() -> io::Result<Self> {
        let before = SigSet::thread_get_mask()?;
        let blocked_before = before.iter().map(|signal| signal as i32).collect();
        // Without a handler, macOS discards these signals even if they are blocked. The handler
        // also replaces an ignored SIGCHLD, with which the kernel discards exit statuses.
        for signal in HARMLESS {
            signal_hook::flag::register(*signal as i32, Arc::default())?;
        }
        let set = all_but_ignored();
        set.thread_block()?;
        let (sender, received) = mpsc::channel(Signal::iterator().count());
        let has_sigcont = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&has_sigcont);
        std::thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || {
                while let Some(signal) = wait(&set) {
                    flag.fetch_or(signal == Signal::SIGCONT, Ordering::SeqCst);
                    let _ = sender.blocking_send(signal);
                }
            })?;
        Ok(Self {
            received,
            blocked_before,
            has_sigcont,
        })
    }

    pub(super) fn blocked_before(&self) -> Vec<i32> {
        self.blocked_before.clone()
    }

    pub(super) async fn next(&mut self) -> Signal {
        match self.received.recv().await {
            Some(received) => received,
            None => std::future::pending().await,
        }
    }
}

fn wait(set: &SigSet) -> Option<Signal> {
    loop {
        match set.wait() {
            Err(Errno::EINTR) => {}
            outcome => return outcome.ok(),
        }
    }
}

/// Returns the catchable signals, except for any that were ignored at startup.
///
/// SIGPIPE is excluded, because it results from this process's own writes. So are real-time
/// signals, which `Signal` cannot represent; they kill this process and, with it, the command.
fn all_but_ignored() -> SigSet {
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

/// Returns the bit mask of ignored signals: see `SigIgn` in proc(5). Only Linux needs it: macOS
/// discards an ignored signal even if it is blocked.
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
    #[cfg(target_os = "linux")]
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
    let _ = raise(signal);
    deliver(signal);
}

/// Stops this process and the rest of its group, as the terminal does. Returns after SIGCONT.
pub(super) fn stop_with_group(signal: Signal) {
    if signal == Signal::SIGSTOP {
        let _ = killpg(getpgrp(), Signal::SIGTSTP);
        let _ = raise(signal);
        return;
    }
    // The signal is pending before the shell sees a stopped job, so an early SIGCONT cancels it.
    let _ = raise(signal);
    let _ = killpg(getpgrp(), signal);
    deliver(signal);
}

/// Unblocks a pending signal for a moment.
fn deliver(signal: Signal) {
    let set = SigSet::from(signal);
    let was_blocked = SigSet::thread_get_mask().is_ok_and(|mask| mask.contains(signal));
    let _ = set.thread_unblock();
    if was_blocked {
        let _ = set.thread_block();
    }
}
