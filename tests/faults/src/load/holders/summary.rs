//! The holders in the report.

use std::fmt;

use serde::Serialize;

#[derive(Debug, Default, Clone, Copy, Serialize)]
pub(crate) struct Summary {
    pub(super) holders: u64,
    pub(super) lost: u64,
    /// The losses that an injected fault explains.
    pub(super) explained: u64,
    /// The shortest time until its deadline that a library has reported.
    least_left_ms: Option<u64>,
}

impl Summary {
    pub(super) fn note_left(&mut self, left_ms: Option<u64>) {
        self.least_left_ms = self.least_left_ms.into_iter().chain(left_ms).min();
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.holders += other.holders;
        self.lost += other.lost;
        self.explained += other.explained;
        self.note_left(other.least_left_ms);
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} lost", self.lost, self.holders)?;
        if self.explained > 0 {
            write!(f, " ({} explained)", self.explained)?;
        }
        if let Some(left_ms) = self.least_left_ms {
            write!(f, ", at least {left_ms} ms left")?;
        }
        Ok(())
    }
}
