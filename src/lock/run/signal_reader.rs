//! The thread that reads the signals of `lock run`. Signals are blocked and read with sigwait(3),
//! so that a signal that the caller ignores stays ignored in this process and in the command.
//!
//! This thread also stops the process. No other thread can know whether SIGCONT has just arrived,
//! and a process that stops after its SIGCONT is never resumed.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill, killpg, raise};
use nix::unistd::{Pid, getpgrp};
use tokio::sync::Notify;

use super::signals;

/// The processes that a stop applies to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Process,
    /// This process and the rest of its group, as for a stop by the terminal.
    Group,
}

/// A handle to the thread.
#[derive(Clone)]
pub(crate) struct Signals {
    unread: Arc<Unread>,
    stops: mpsc::SyncSender<Stop>,
    /// Signals that were blocked at startup. The command inherits this mask.
    blocked_before: Vec<i32>,
}

impl Signals {
    /// Blocks all signals in this thread, and starts a thread that reads them. Call this before
    /// starting any other thread, because a new thread inherits the signal mask of its creator.
    pub(crate) fn new() -> io::Result<Self> {
        let before = SigSet::thread_get_mask()?;
        // Without a handler, macOS discards these signals even if they are blocked. The handler
        // also replaces an ignored SIGCHLD, with which the kernel discards exit statuses.
        for signal in signals::HARMLESS {
            signal_hook::flag::register(*signal as i32, Arc::default())?;
        }
        let reader = Reader::default();
        signal_hook::flag::register(Signal::SIGCONT as i32, Arc::clone(&reader.is_continued))?;
        let set = signals::all_but_ignored();
        set.thread_block()?;
        let unread = Arc::clone(&reader.unread);
        let (stops, requests) = mpsc::sync_channel(1);
        std::thread::Builder::new()
            .name("signals".to_owned())
            .spawn(move || reader.run(&set, &requests))?;
        Ok(Self {
            unread,
            stops,
            blocked_before: before.iter().map(|signal| signal as i32).collect(),
        })
    }

    pub(super) fn blocked_before(&self) -> Vec<i32> {
        self.blocked_before.clone()
    }

    /// Waits for the next signal. Cancel safe.
    pub(super) async fn next(&mut self) -> Signal {
        loop {
            if let Some(signal) = self.unread.queue().pop_front() {
                return signal;
            }
            self.unread.arrival.notified().await;
        }
    }

    pub(super) fn has_unread_sigcont(&self) -> bool {
        self.unread.has_sigcont()
    }

    /// Stops with `signal` until SIGCONT arrives. Returns `false` at once if SIGCONT is unread.
    pub(super) fn stop(&self, signal: Signal, scope: Scope) -> bool {
        let (reply, has_stopped) = mpsc::sync_channel(1);
        let _ = self.stops.send(Stop {
            signal,
            scope,
            reply,
        });
        // Only a signal wakes the thread, and SIGCHLD is never forwarded.
        let _ = kill(Pid::this(), Signal::SIGCHLD);
        has_stopped.recv().unwrap_or(false)
    }
}

struct Stop {
    signal: Signal,
    scope: Scope,
    reply: mpsc::SyncSender<bool>,
}

#[derive(Default)]
struct Unread {
    /// Each signal at most once, in the order of their last arrivals.
    queue: Mutex<VecDeque<Signal>>,
    arrival: Notify,
}

impl Unread {
    fn queue(&self) -> MutexGuard<'_, VecDeque<Signal>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_sigcont(&self) -> bool {
        self.queue().contains(&Signal::SIGCONT)
    }

    fn push(&self, signal: Signal) {
        let mut queue = self.queue();
        queue.retain(|earlier| *earlier != signal);
        queue.push_back(signal);
        self.arrival.notify_one();
    }
}

#[derive(Default)]
struct Reader {
    unread: Arc<Unread>,
    /// Set by the handler of SIGCONT, which runs only during `stop`.
    is_continued: Arc<AtomicBool>,
}

impl Reader {
    fn run(&self, set: &SigSet, stops: &mpsc::Receiver<Stop>) {
        loop {
            match set.wait() {
                Ok(signal) => self.unread.push(signal),
                Err(Errno::EINTR) => {}
                Err(_) => return,
            }
            if let Ok(stop) = stops.try_recv() {
                let _ = stop.reply.send(self.stop(stop.signal, stop.scope));
            }
        }
    }

    fn stop(&self, signal: Signal, scope: Scope) -> bool {
        // Sending a stop signal discards a pending SIGCONT, so a handler must take SIGCONT at once.
        // A SIGCONT during that very system call is still lost: POSIX has no atomic form.
        let sigcont = SigSet::from(Signal::SIGCONT);
        let _ = sigcont.thread_unblock();
        let may_stop = !self.unread.has_sigcont() && !self.is_continued.load(Ordering::SeqCst);
        if may_stop {
            self.stop_unless_continued(signal, scope);
        }
        let _ = sigcont.thread_block();
        if self.is_continued.swap(false, Ordering::SeqCst) {
            self.unread.push(Signal::SIGCONT);
        }
        may_stop
    }

    fn stop_unless_continued(&self, signal: Signal, scope: Scope) {
        // 1. Make a blocked stop signal pending. From now on, SIGCONT cancels it in the kernel.
        let blocked = match signal {
            Signal::SIGSTOP => Signal::SIGTSTP,
            signal => signal,
        };
        let _ = raise(blocked);
        if scope == Scope::Group {
            let _ = killpg(getpgrp(), blocked);
        }
        // 2. Cancel it if SIGCONT came first, and otherwise stop.
        if self.is_continued.load(Ordering::SeqCst) {
            let _ = raise(Signal::SIGCONT);
        } else if signal == Signal::SIGSTOP {
            let _ = raise(signal);
        } else {
            signals::deliver(signal);
        }
    }
}
