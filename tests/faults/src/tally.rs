//! Counts injected faults whose effect was observed.

#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// Faults whose effect has not been checked yet.
    open: u64,
    observed: u64,
}

impl Tally {
    pub(crate) fn record_fault(&mut self) {
        self.open += 1;
    }

    /// Records that an effect was observed `times` times. Each confirms at most one open fault; 0
    /// means that one fault had no effect.
    pub(crate) fn record_effect(&mut self, times: u64) {
        let seen = times.min(self.open);
        self.observed += seen;
        self.open -= seen.max(u64::from(self.open > 0));
    }

    pub(crate) fn observed(&self) -> u64 {
        self.observed
    }
}

#[cfg(test)]
mod tests {
    use super::Tally;

    /// `None` is a fault, `Some` an effect.
    fn observed(events: &[Option<u64>]) -> u64 {
        let mut tally = Tally::default();
        for event in events {
            match event {
                None => tally.record_fault(),
                Some(times) => tally.record_effect(*times),
            }
        }
        tally.observed()
    }

    #[test]
    fn each_fault_counts_once_and_only_if_it_had_an_effect() {
        assert_eq!(observed(&[None, Some(1), None, Some(500)]), 2);
        assert_eq!(observed(&[None, None, None, Some(1), Some(1), Some(1)]), 3);
        assert_eq!(observed(&[None, Some(1), Some(1)]), 1);
        assert_eq!(observed(&[Some(9)]), 0);
    }

    #[test]
    fn a_fault_without_effect_is_not_confirmed_by_the_effect_of_the_next() {
        assert_eq!(observed(&[None, Some(0), None, Some(7)]), 1);
        assert_eq!(observed(&[None, None, None]), 0);
    }
}
