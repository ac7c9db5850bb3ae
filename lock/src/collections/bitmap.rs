//! A set of small indexes, whose iteration skips the absent ones.

/// A set of indexes below [`Self::BITS`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Bitmap(u128);

impl Bitmap {
    pub(super) const BITS: usize = u128::BITS as usize;

    pub(super) fn set(&mut self, index: usize, is_set: bool) {
        if is_set {
            self.0 |= 1 << index;
        } else {
            self.0 &= !(1 << index);
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the indexes that are set, in ascending order.
    pub(super) fn ones(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            if self.is_empty() {
                return None;
            }
            let lowest = self.0.trailing_zeros() as usize;
            self.set(lowest, false);
            Some(lowest)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iteration_returns_the_indexes_that_are_still_set() {
        let mut bitmap = Bitmap::default();
        for index in [127, 0, 64, 63, 64] {
            bitmap.set(index, true);
        }
        bitmap.set(63, false);
        bitmap.set(5, false);
        assert_eq!(bitmap.ones().collect::<Vec<_>>(), [0, 64, 127]);
    }
}
