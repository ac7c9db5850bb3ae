//! What an API key may do, if that is less than its licence allows.

use serde::{Deserialize, Serialize};

use crate::names::{Key, KeyName};
use crate::outcome::{Missing, Refusal};

/// What a client does with a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Acquires, extends and releases it.
    Acquire,
    /// Looks at it.
    Read,
    /// Ends the grants and waits of others. Only keys that say so have it.
    Force,
}

/// A set of [`Permission`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permissions(u8);

impl Permissions {
    /// Those of a key without terms: all but [`Permission::Force`].
    pub const DEFAULT: Self = Self(0b11);

    /// Only these.
    pub fn of(permissions: impl IntoIterator<Item = Permission>) -> Self {
        let bits = permissions.into_iter().map(Self::bit);
        Self(bits.fold(0, |all, bit| all | bit))
    }

    /// Whether the set has this one.
    pub fn allow(self, permission: Permission) -> bool {
        self.0 & Self::bit(permission) != 0
    }

    fn bit(permission: Permission) -> u8 {
        match permission {
            Permission::Acquire => 0b01,
            Permission::Read => 0b10,
            Permission::Force => 0b100,
        }
    }
}

/// The terms of an API key. They never change. A key without terms may acquire every lock of its identity and
/// look at it, until it is deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTerms {
    /// For people.
    pub name: Option<KeyName>,
    /// From then on it is refused, in wall-clock ms since 1970.
    pub expires_ms: Option<u64>,
    /// It opens only locks whose keys begin with this.
    pub prefix: Option<Key>,
    /// What it may do with them.
    pub permissions: Permissions,
}

impl KeyTerms {
    /// Whether a key without terms may do the same.
    pub fn is_unlimited(&self) -> bool {
        let Self {
            name,
            expires_ms,
            prefix,
            permissions,
        } = self;
        name.is_none()
            && expires_ms.is_none()
            && prefix.is_none()
            && *permissions == Permissions::DEFAULT
    }

    /// Whether the key is refused.
    pub fn has_expired(&self, wall_ms: u64) -> bool {
        self.expires_ms
            .is_some_and(|expires_ms| expires_ms <= wall_ms)
    }

    /// Checks an access to a lock.
    ///
    /// # Errors
    /// The refusal, which names what is missing.
    pub fn check(&self, permission: Permission, key: Option<&str>) -> Result<(), Refusal> {
        if !self.permissions.allow(permission) {
            return Err(Refusal::Forbidden(match permission {
                Permission::Acquire => Missing::Acquire,
                Permission::Read => Missing::Read,
                Permission::Force => Missing::Force,
            }));
        }
        let prefix = self.prefix.as_ref().map_or("", Key::as_str);
        let is_inside = key.is_none_or(|key| key.starts_with(prefix));
        is_inside
            .then_some(())
            .ok_or(Refusal::Forbidden(Missing::Prefix))
    }
}
