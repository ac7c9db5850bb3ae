//! Limits on the memory that decoding takes.

use evermind_storage::codec;
use peak_alloc::PeakAlloc;

/// Memory that decoding may take for any input. The decoder allocates a string by its length
/// prefix, up to the limit of [`codec::decode`], before it notices that the bytes are missing. It
/// then stops, so this happens once per value. For everything else serde limits the preallocation
/// to 1 MiB.
pub(crate) const LENGTH_PREFIX_BYTES: usize = 2 * codec::VALUE_BYTES_MAX + (1 << 20);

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
