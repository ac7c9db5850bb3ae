//! The source of all random decisions.

use std::ops::RangeInclusive;

use fastrand::Rng;

/// Ranges of numbers, each with its weight.
pub(crate) type Distribution = [(u64, RangeInclusive<u64>)];

/// The random decisions of one step of a history.
#[derive(Debug)]
pub struct Choices<'a> {
    bytes: &'a [u8],
    rng: Rng,
    /// The share of numbers that [`Self::distort`] replaces.
    pub(crate) distorted_percent: u64,
}

impl<'a> Choices<'a> {
    /// Reads the first decisions from `bytes`, so that a fuzzer can change them one at a time.
    /// Derives the remaining decisions from `seed`.
    pub fn new(bytes: &'a [u8], seed: u64) -> Self {
        Self {
            bytes,
            rng: Rng::with_seed(seed),
            distorted_percent: 0,
        }
    }

    /// Returns a number that is never distorted.
    pub(crate) fn within(&mut self, range: RangeInclusive<u64>) -> u64 {
        let span = range.end() - range.start();
        let length = span.bit_width().div_ceil(8) as usize;
        let Some(bytes) = self.bytes.split_off(..length) else {
            return self.rng.u64(range);
        };
        let mut word = [0; 8];
        word[..length].copy_from_slice(bytes);
        range.start() + u64::from_le_bytes(word) % span.saturating_add(1)
    }

    pub(crate) fn percent(&mut self, percent: u64) -> bool {
        percent > 0 && self.within(1..=100) <= percent
    }

    pub(crate) fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        let index = self.within(0..=values.len() as u64 - 1);
        values[usize::try_from(index).expect("an index")].clone()
    }

    /// Picks one of the last `count` values.
    pub(crate) fn recent<T: Clone>(&mut self, values: &[T], count: usize) -> T {
        self.pick(&values[values.len().saturating_sub(count)..])
    }

    pub(crate) fn weighted<T: Clone>(&mut self, values: &[(u64, T)]) -> T {
        let total = values.iter().map(|(weight, _)| weight).sum();
        let mut left = self.within(1..=total);
        for (weight, value) in values {
            if left <= *weight {
                return value.clone();
            }
            left -= weight;
        }
        unreachable!("the weights add up to the total")
    }

    /// Returns `number`. In a hostile history, sometimes returns a number of any size instead.
    pub(crate) fn distort(&mut self, number: u64) -> u64 {
        if !self.percent(self.distorted_percent) {
            return number;
        }
        let range = self.pick(&[0..=7, 0..=65_535, 0..=u64::MAX, u64::MAX - 255..=u64::MAX]);
        self.within(range)
    }

    /// Returns a number that may be distorted, as do the functions below.
    pub(crate) fn number(&mut self, range: RangeInclusive<u64>) -> u64 {
        let number = self.within(range);
        self.distort(number)
    }

    pub(crate) fn maybe(&mut self, percent: u64, range: RangeInclusive<u64>) -> Option<u64> {
        self.percent(percent).then(|| self.number(range))
    }

    pub(crate) fn sample(&mut self, distribution: &Distribution) -> u64 {
        let range = self.weighted(distribution);
        self.number(range)
    }

    pub(crate) fn sample_u32(&mut self, distribution: &Distribution) -> u32 {
        u32::try_from(self.sample(distribution)).unwrap_or(u32::MAX)
    }
}
