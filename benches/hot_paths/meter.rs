//! Separates the measured part of a round from its preparation.

use std::hint::black_box;
use std::time::{Duration, Instant};

/// One round: it may set up and clean up, and passes the measured work to the meter.
pub(crate) type Round = Box<dyn FnMut(&mut Meter)>;

/// A benchmark case.
#[derive(Clone, Copy)]
pub(crate) struct Case {
    /// `group/name`, as in counts.toml.
    pub(crate) name: &'static str,
    /// Builds the state for the rounds. Not measured.
    pub(crate) prepare: fn() -> Round,
}

/// Measures parts of a round.
pub(crate) enum Meter {
    /// Measures nothing.
    Off,
    /// Counts the instructions within [`counted_by_callgrind`].
    Instructions,
    /// Adds up the elapsed time of the measured parts.
    Time(Duration),
}

impl Meter {
    pub(crate) fn time() -> Self {
        Meter::Time(Duration::ZERO)
    }

    pub(crate) fn elapsed(&self) -> Duration {
        match self {
            Meter::Time(elapsed) => *elapsed,
            Meter::Off | Meter::Instructions => Duration::ZERO,
        }
    }

    /// Runs the work. The caller drops the result, outside the measurement.
    pub(crate) fn measure<T>(&mut self, work: impl FnOnce() -> T) -> T {
        match self {
            Meter::Off => black_box(work()),
            Meter::Instructions => {
                let mut work = Some(work);
                let mut made = None;
                counted_by_callgrind(&mut || {
                    made = work.take().map(|work| work());
                });
                made.expect("it was called")
            }
            Meter::Time(elapsed) => {
                let start = Instant::now();
                let made = black_box(work());
                *elapsed += start.elapsed();
                made
            }
        }
    }
}

/// `xtask/src/counts.rs` passes this name to callgrind, which counts from the call to the return.
#[inline(never)]
fn counted_by_callgrind(work: &mut dyn FnMut()) {
    work();
    black_box(());
}
