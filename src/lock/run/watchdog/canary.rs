//! `evermind lock canary`: a helper in the process group of the guard that records every signal. A
//! signal that reaches both processes was sent to the whole group.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::CStr;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use evermind_process::exit::Failure;
use nix::sys::signal::{SigSet, Signal};
use signal_hook::consts::FORBIDDEN;

use super::helper::Helper;
use crate::lock::run::platform::{self, Platform};

/// The process name. If `pkill evermind` matched it, that signal would not be forwarded.
const NAME: &CStr = c"signal-canary";
/// Time for a signal to reach all processes of a group. systemd signals them one by one.
const DELIVERY_TIME: Duration = Duration::from_millis(25);

/// A signal that the guard has received.
#[derive(Debug, Clone, Copy)]
pub(in crate::lock) struct Received {
    pub(in crate::lock) signal: Signal,
    /// True if the signal was sent to the guard's whole process group.
    pub(in crate::lock) is_for_group: bool,
    /// True if the signal arrived before the command had started.
    pub(in crate::lock) is_early: bool,
}

/// The guard's handle to the canary. Dropping it kills that process.
pub(in crate::lock) struct Canary {
    pub(super) helper: Helper,
    /// Each signal at most once, in the order of their last arrivals.
    pending: VecDeque<Received>,
    /// The signals in `pending` that await an answer, in the order of their queries.
    unanswered: VecDeque<Signal>,
}

impl Canary {
    pub(in crate::lock) fn start(platform: Platform) -> io::Result<Self> {
        let mut command = platform.this_program(NAME, "canary")?;
        command.stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self {
            helper: Helper::start(command)?,
            pending: VecDeque::new(),
            unanswered: VecDeque::new(),
        })
    }

    /// Asks whether the canary has received `signal` too. As in the kernel, a signal is merged with
    /// an equal signal that is still pending. It moves to the end, because the last of SIGTSTP and
    /// SIGCONT decides whether the job runs.
    pub(in crate::lock) fn ask(&mut self, signal: Signal, is_early: bool) {
        let index = self.pending.iter().position(|it| it.signal == signal);
        if let Some(earlier) = index.and_then(|index| self.pending.remove(index)) {
            self.pending.push_back(earlier);
            return;
        }
        let _ = self.helper.socket().write_all(&[signal as u8]);
        self.unanswered.push_back(signal);
        self.pending.push_back(Received {
            signal,
            is_for_group: false,
            is_early,
        });
    }

    /// Waits for the next answer. If the canary has died, no signal is for the group. Cancel safe.
    pub(in crate::lock) async fn next(&mut self) -> Received {
        let Some(first) = self.pending.front().map(|received| received.signal) else {
            return std::future::pending().await;
        };
        while self.unanswered.contains(&first) {
            let mut answer = [0];
            self.helper.read(&mut answer).await;
            let signal = self.unanswered.pop_front();
            if let Some(received) = self.pending.iter_mut().find(|it| Some(it.signal) == signal) {
                received.is_for_group = answer == [1];
            }
        }
        self.pending.pop_front().expect("a signal is pending")
    }
}

pub(super) fn run() -> Result<ExitCode, Failure> {
    platform::set_name(NAME);
    answer_queries().map_err(|error| Failure::new(format!("cannot record signals: {error}")))?;
    Ok(ExitCode::SUCCESS)
}

fn answer_queries() -> io::Result<()> {
    let mut flags = BTreeMap::new();
    for signal in Signal::iterator().filter(|signal| !FORBIDDEN.contains(&(*signal as i32))) {
        let flag = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(signal as i32, Arc::clone(&flag))?;
        flags.insert(signal as u8, flag);
        // The guard's mask has kept the signal pending until now.
        SigSet::from(signal).thread_unblock()?;
    }
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut query = [0];
    while socket.read_exact(&mut query).is_ok() {
        std::thread::sleep(DELIVERY_TIME);
        let flag = flags.get(&query[0]);
        let was_received = flag.is_some_and(|flag| flag.swap(false, Ordering::SeqCst));
        socket.write_all(&[was_received.into()])?;
    }
    Ok(())
}
