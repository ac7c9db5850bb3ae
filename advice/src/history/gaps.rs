//! Remembers which keys of a tenant have lost their whole history, and when.
//!
//! A gap covers one key, or all keys with a prefix. If there are too many gaps, the two most
//! similar ones are merged into their common prefix. A gap may therefore cover too many keys, but
//! never too few.

const GAPS_MAX: usize = 32;
const PREFIX_BYTES_MAX: usize = 55;

#[derive(Debug, Clone, Copy)]
struct Gap {
    bytes: [u8; PREFIX_BYTES_MAX],
    len: u8,
    /// The cluster time from which no record of the covered keys is missing, in ms.
    complete_ms: u64,
}

impl Gap {
    /// Creates a gap for one key. The prefix ends with a zero byte, which no key contains, unless
    /// the key is too long.
    fn of(key: &str, complete_ms: u64) -> Self {
        let text = shortened(key);
        let mut bytes = [0; PREFIX_BYTES_MAX];
        bytes[..text.len()].copy_from_slice(text);
        let mut gap = Self {
            bytes,
            len: 0,
            complete_ms,
        };
        gap.set_len(PREFIX_BYTES_MAX.min(text.len() + 1));
        gap
    }

    fn set_len(&mut self, len: usize) {
        self.len = u8::try_from(len).expect("a prefix has at most 55 bytes");
    }

    fn prefix(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }

    fn common_len(&self, other: &Self) -> usize {
        let pairs = self.prefix().iter().zip(other.prefix());
        pairs.take_while(|(own, other)| own == other).count()
    }
}

fn shortened(text: &str) -> &[u8] {
    &text.as_bytes()[..text.len().min(PREFIX_BYTES_MAX)]
}

/// The gaps of one tenant, sorted by prefix. No gap covers another.
#[derive(Debug, Default)]
pub(super) struct Gaps(Vec<Gap>);

impl Gaps {
    /// Returns the index of the gap that covers `gap`, or else the index at which to insert it.
    fn find(&self, gap: &Gap) -> Result<usize, usize> {
        let after = self
            .0
            .partition_point(|other| other.prefix() <= gap.prefix());
        let before = after.checked_sub(1);
        let covering = before.filter(|at| gap.prefix().starts_with(self.0[*at].prefix()));
        covering.ok_or(after)
    }

    /// Records that `key` has lost its records from before the cluster time `complete_ms`.
    pub(super) fn add(&mut self, key: &str, complete_ms: u64) {
        let gap = Gap::of(key, complete_ms);
        match self.find(&gap) {
            Ok(at) => self.0[at].complete_ms = self.0[at].complete_ms.max(complete_ms),
            Err(at) => {
                self.0.reserve_exact(1);
                self.0.insert(at, gap);
            }
        }
        if self.0.len() > GAPS_MAX {
            self.merge();
        }
    }

    /// Replaces the gaps with the longest common prefix by one gap for that prefix.
    fn merge(&mut self) {
        let pairs = self.0.windows(2).enumerate();
        let lengths = pairs.map(|(at, pair)| (pair[0].common_len(&pair[1]), at));
        let Some((len, at)) = lengths.max() else {
            return;
        };
        let mut merged = self.0[at];
        merged.set_len(len);
        self.0.retain(|gap| {
            let is_covered = gap.prefix().starts_with(merged.prefix());
            if is_covered {
                merged.complete_ms = merged.complete_ms.max(gap.complete_ms);
            }
            !is_covered
        });
        let (Ok(at) | Err(at)) = self.find(&merged);
        self.0.insert(at, merged);
    }

    /// Returns the cluster time from which no gap affects `key`, in ms.
    pub(super) fn key_complete_ms(&self, key: &str) -> u64 {
        let found = self.find(&Gap::of(key, 0));
        found.map_or(0, |at| self.0[at].complete_ms)
    }

    /// Returns the cluster time from which no gap affects a key that starts with `prefix`, in ms.
    pub(super) fn prefix_complete_ms(&self, prefix: &str) -> u64 {
        let prefix = shortened(prefix);
        let overlaps =
            |gap: &&Gap| gap.prefix().starts_with(prefix) || prefix.starts_with(gap.prefix());
        let times = self.0.iter().filter(overlaps).map(|gap| gap.complete_ms);
        times.max().unwrap_or(0)
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Gap>()
    }
}
