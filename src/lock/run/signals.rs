//! The kinds of signals, and their default actions.

use std::process::ExitCode;

use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SigSet, Signal, raise};

/// The signals whose default action is to do nothing.
pub(super) const HARMLESS: &[Signal] = &[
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
pub(crate) fn die_of(signal: Signal) -> ExitCode {
    // The command may have dumped core. A second dump, of this process, is of no use.
    let _ = setrlimit(Resource::RLIMIT_CORE, 0, 0);
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_dumpable(false);
    // Rust's own handler for SIGSEGV uninstalls itself at the first signal.
    for _ in 0..2 {
        let _ = raise(signal);
        deliver(signal);
    }
    ExitCode::from(128_u8.saturating_add(u8::try_from(signal as i32).unwrap_or(0)))
}

/// Unblocks a pending signal for a moment.
pub(super) fn deliver(signal: Signal) {
    let set = SigSet::from(signal);
    let was_blocked = SigSet::thread_get_mask().is_ok_and(|mask| mask.contains(signal));
    let _ = set.thread_unblock();
    if was_blocked {
        let _ = set.thread_block();
    }
}
