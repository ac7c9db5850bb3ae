//! The trace of a run: a digest of all events, and their text if it is wanted.

use std::fmt;
use std::io::Write as _;
use std::sync::{Arc, Mutex, PoisonError};

use twox_hash::XxHash3_128;

/// The event trace of a run. Clones share their state. Equal seeds must give equal digests.
#[derive(Clone)]
pub struct Trace {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    now_us: u64,
    digest: XxHash3_128,
    lines: u64,
    /// Receives each line.
    out: Option<Box<dyn std::io::Write + Send>>,
}

impl fmt::Debug for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trace").finish_non_exhaustive()
    }
}

impl Trace {
    /// A trace that writes its lines to `out`, if there is one.
    pub fn new(out: Option<Box<dyn std::io::Write + Send>>) -> Self {
        Self {
            inner: Arc::new(Mutex::new(Inner {
                now_us: 0,
                digest: XxHash3_128::new(),
                lines: 0,
                out,
            })),
        }
    }

    /// Sets the time of the next events.
    pub fn at(&self, now_us: u64) {
        self.inner
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .now_us = now_us;
    }

    /// Records an event.
    pub fn line(&self, what: fmt::Arguments<'_>) {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        let line = format!("{:>10} us  {what}\n", inner.now_us);
        inner.digest.write(line.as_bytes());
        inner.lines += 1;
        if let Some(out) = &mut inner.out {
            // A trace is optional: if it cannot be written, the run continues.
            let _ = out.write_all(line.as_bytes());
        }
    }

    /// The number of lines so far, and their digest.
    pub fn digest(&self) -> (u64, u128) {
        let mut inner = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(out) = &mut inner.out {
            let _ = out.flush();
        }
        (inner.lines, inner.digest.finish_128())
    }
}

/// Records a line in the trace. Takes the trace, then arguments as for `println!`.
#[macro_export]
macro_rules! trace {
    ($trace:expr, $($what:tt)*) => { $trace.line(format_args!($($what)*)) };
}
