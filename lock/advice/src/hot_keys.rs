//! Finds the most frequently used locks in constant memory.
//!
//! Space-saving (Metwally et al., "Efficient computation of frequent and top-k elements in data
//! streams", 2005), with the counters in groups of 8: a lock without a counter takes over the
//! lowest counter of its group, including its count.

const GROUP: usize = 8;
const GROUPS: usize = 1_024;

#[derive(Debug, Clone, Copy, Default)]
struct Counter {
    hash: u64,
    count: u32,
    /// Maximum overestimate in `count`, inherited from the lock that last used this counter.
    error: u32,
}

#[derive(Debug)]
pub(super) struct HotKeys(Box<[[Counter; GROUP]]>);

impl HotKeys {
    pub(super) fn new() -> Self {
        Self(vec![[Counter::default(); GROUP]; GROUPS].into())
    }

    /// Counts one use of a lock. Returns a lower bound on its number of uses.
    pub(super) fn count(&mut self, hash: u64) -> u32 {
        let group = usize::try_from(hash % GROUPS as u64).unwrap_or(0);
        let group = &mut self.0[group];
        let known = group.iter().position(|counter| counter.hash == hash);
        let place = known.unwrap_or_else(|| {
            let counts = group.iter().enumerate();
            let lowest = counts.min_by_key(|(_, counter)| counter.count);
            let lowest = lowest.map_or(0, |(place, _)| place);
            let error = group[lowest].count;
            group[lowest] = Counter {
                hash,
                count: error,
                error,
            };
            lowest
        });
        let counter = &mut group[place];
        counter.count = counter.count.saturating_add(1);
        counter.count - counter.error
    }

    pub(super) fn age(&mut self) {
        for counter in self.0.iter_mut().flatten() {
            counter.count /= 2;
            counter.error /= 2;
        }
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.0)
    }
}
