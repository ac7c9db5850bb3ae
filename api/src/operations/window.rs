//! Computes the maximum time that an acquire waits for its lock.

use evermind_lock::mutant;
use fastrand::Rng;

/// Returns the maximum time that an acquire waits for its lock, in ms. Each of the `attempts` adds
/// `delay_ms`, plus a random value from 0 to `jitter_ms`.
pub(crate) fn draw(attempts: u32, delay_ms: u64, jitter_ms: u64) -> u64 {
    mutant!(WindowOneShort: let attempts = attempts.saturating_sub(1));
    let fixed = u64::from(attempts) * delay_ms;
    if attempts == 0 || jitter_ms == 0 {
        return fixed;
    }
    // Jitter only spreads out clients, so fall back to its mean if the kernel has no randomness.
    let Ok(seed) = getrandom::u64() else {
        return fixed + u64::from(attempts) * jitter_ms / 2;
    };
    let mut random = Rng::with_seed(seed);
    fixed
        + (0..attempts)
            .map(|_| random.u64(0..=jitter_ms))
            .sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_jitter_nothing_is_random() {
        assert_eq!(draw(10, 500, 0), 5_000);
        assert_eq!(draw(0, 60_000, 60_000), 0);
    }

    #[test]
    fn jitter_takes_every_value_in_its_range() {
        let mut seen = [false; 4];
        for _ in 0..1_000 {
            let window = draw(1, 100, 3);
            seen[usize::try_from(window - 100).unwrap_or(usize::MAX)] = true;
        }
        assert_eq!(seen, [true; 4]);
        for _ in 0..100 {
            assert!((1_000..=1_300).contains(&draw(10, 100, 30)));
        }
    }
}
