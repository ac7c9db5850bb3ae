//! Several keys of one request.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{KEY_SET_BYTES_MAX, KEYS_PER_REQUEST_MAX};
use crate::names::{IdentityId, Key, NameError, Resource};

/// 2 to [`KEYS_PER_REQUEST_MAX`] different keys with at most [`KEY_SET_BYTES_MAX`] bytes in all, in byte order. Clones
/// share them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Vec<Key>", into = "Vec<Key>")]
pub struct KeySet(Arc<[Key]>);

impl TryFrom<Vec<Key>> for KeySet {
    type Error = NameError;

    fn try_from(mut keys: Vec<Key>) -> Result<Self, NameError> {
        keys.sort_unstable();
        let is_repeated = keys.windows(2).any(|pair| pair[0] == pair[1]);
        let bytes: usize = keys.iter().map(|key| key.as_str().len()).sum();
        if (2..=KEYS_PER_REQUEST_MAX).contains(&keys.len())
            && bytes <= KEY_SET_BYTES_MAX
            && !is_repeated
        {
            Ok(Self(keys.into()))
        } else {
            Err(NameError::KeySet)
        }
    }
}

impl From<KeySet> for Vec<Key> {
    fn from(keys: KeySet) -> Self {
        keys.0.to_vec()
    }
}

impl KeySet {
    /// The keys, in byte order.
    pub fn iter(&self) -> impl Iterator<Item = &Key> {
        self.0.iter()
    }

    /// Whether this key is one of them.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.0.binary_search(key).is_ok()
    }

    /// The first in byte order. A claim on several keys is kept under it.
    pub fn first(&self) -> &Key {
        &self.0[0]
    }

    /// The lock under which a claim of an identity on these keys is kept.
    pub(crate) fn lead(&self, identity: &IdentityId) -> Resource {
        Resource {
            identity: identity.clone(),
            key: self.first().clone(),
        }
    }

    /// Whether this lock is the lead.
    #[inline]
    pub(crate) fn is_led_by(&self, resource: &Resource) -> bool {
        *self.first() == resource.key
    }

    /// How many.
    pub fn count(&self) -> u32 {
        u32::try_from(self.0.len()).expect("at most KEYS_PER_REQUEST_MAX")
    }

    /// The locks of an identity with these keys, in the same order.
    pub(crate) fn resources(&self, identity: &IdentityId) -> impl Iterator<Item = Resource> {
        self.iter().map(|key| Resource {
            identity: identity.clone(),
            key: key.clone(),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    fn set<const N: usize>(keys: [&str; N]) -> Result<KeySet, NameError> {
        let keys = keys.map(|key| Key::new(key).unwrap());
        KeySet::try_from(Vec::from(keys))
    }

    #[test]
    fn a_set_has_no_order() {
        assert_eq!(set(["b", "a"]), set(["a", "b"]));
        assert_eq!(set(["b", "a"]).unwrap().first().as_str(), "a");
    }

    #[test]
    fn one_key_a_repeated_key_and_too_many_are_refused() {
        assert_eq!(set(["a"]), Err(NameError::KeySet));
        assert_eq!(set(["a", "b", "a"]), Err(NameError::KeySet));
        let keys = |count: usize, bytes: usize| {
            let key = |number| Key::new(&format!("{number:0bytes$}")).unwrap();
            KeySet::try_from((0..count).map(key).collect::<Vec<_>>())
        };
        assert!(keys(KEYS_PER_REQUEST_MAX, 64).is_ok());
        assert!(keys(KEYS_PER_REQUEST_MAX, 65).is_err());
        assert!(keys(KEYS_PER_REQUEST_MAX + 1, 2).is_err());
    }
}
