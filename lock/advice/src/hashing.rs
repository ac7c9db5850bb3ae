//! Maps that identify a lock by a 64-bit hash of its name.

use std::hash::{BuildHasher, Hasher, RandomState};

/// Returns a hasher with random keys, so that no client can make two names collide.
pub(crate) fn random_hasher() -> ahash::RandomState {
    let [a, b, c, d] = [0, 1, 2, 3].map(|part| RandomState::new().hash_one(part));
    ahash::RandomState::with_seeds(a, b, c, d)
}

/// A pass-through hasher, for map keys that are already hashes.
#[derive(Default)]
pub(crate) struct HashedAlready(u64);

impl Hasher for HashedAlready {
    fn write(&mut self, _: &[u8]) {
        unreachable!("this hasher is used only for `u64` keys");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
