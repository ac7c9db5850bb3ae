//! Limits on the memory that decoding takes.

use peak_alloc::PeakAlloc;

/// Memory that decoding may take for any input. serde trusts the length prefix of a collection for
/// up to 1 MiB, and collections can be nested.
pub(crate) const LENGTH_PREFIX_BYTES: usize = 8 << 20;

/// Measures the peak memory of this process.
pub(crate) struct Memory {
    before: usize,
}

impl Memory {
    /// Starts measuring.
    pub(crate) fn watch() -> Self {
        PeakAlloc.reset_peak_usage();
        Self {
            before: PeakAlloc.current_usage(),
        }
    }

    /// Panics if the peak since the start exceeds `bytes`.
    pub(crate) fn at_most(&self, bytes: usize) {
        let most = PeakAlloc.peak_usage().saturating_sub(self.before);
        assert!(most <= bytes, "peak of {most} bytes, {bytes} allowed");
    }
}
