//! Restrictions of an API key.

use serde::{Deserialize, Serialize};

use crate::names::{Key, KeyName};
use crate::outcome::{Missing, Refusal};

/// An operation that an API key may be allowed to perform on locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Permission {
    /// Acquire, extend and release locks.
    Acquire,
    /// Read locks.
    Read,
    /// Force-release grants, evict waiters and set limits. Must be granted explicitly.
    Force,
    /// Use leases above 24 h. Must be granted explicitly, except to the API keys from the node
    /// configuration.
    LongLease,
    /// Add and remove freezes. Granted like [`Permission::LongLease`].
    Freeze,
}

/// A set of [`Permission`]s.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permissions(u8);

impl Permissions {
    /// The permissions of an unrestricted key: [`Permission::Acquire`] and [`Permission::Read`].
    pub const DEFAULT: Self = Self(0b11);
    /// The permissions of a built-in licence's key without restrictions, such as the first API key:
    /// the default ones, [`Permission::LongLease`] and [`Permission::Freeze`].
    pub const CONFIGURED: Self = Self(0b1_1011);

    /// Creates a set of exactly these permissions.
    pub fn of(permissions: impl IntoIterator<Item = Permission>) -> Self {
        let bits = permissions.into_iter().map(Self::bit);
        Self(bits.fold(0, |all, bit| all | bit))
    }

    /// Returns `true` if the set contains the permission.
    pub fn allow(self, permission: Permission) -> bool {
        self.0 & Self::bit(permission) != 0
    }

    /// Fails with [`Refusal::Forbidden`] unless the set contains the permission.
    #[inline]
    pub(crate) fn check(self, permission: Permission) -> Result<(), Refusal> {
        if self.allow(permission) {
            return Ok(());
        }
        Err(Refusal::Forbidden(match permission {
            Permission::Acquire => Missing::Acquire,
            Permission::Read => Missing::Read,
            Permission::Force => Missing::Force,
            Permission::LongLease => Missing::LongLease,
            Permission::Freeze => Missing::Freeze,
        }))
    }

    fn bit(permission: Permission) -> u8 {
        match permission {
            Permission::Acquire => 0b01,
            Permission::Read => 0b10,
            Permission::Force => 0b100,
            Permission::LongLease => 0b1000,
            Permission::Freeze => 0b1_0000,
        }
    }
}

/// The immutable restrictions of an API key. An API key without restrictions never expires, and may
/// acquire and read every lock of its tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTerms {
    /// The API key's display name.
    pub name: Option<KeyName>,
    /// The API key's expiry, in ms since 1970; `None` if it never expires.
    pub expires_ms: Option<u64>,
    /// The prefix that every accessible lock key must have.
    pub prefix: Option<Key>,
    /// The allowed operations.
    pub permissions: Permissions,
}

impl KeyTerms {
    /// Returns `true` if there is no name, expiry or prefix, and the permissions are the default.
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

    /// Returns `true` if the terms differ at most in their names and expiries.
    pub fn has_rights_of(&self, other: &Self) -> bool {
        let Self {
            name: _,
            expires_ms: _,
            prefix,
            permissions,
        } = other;
        (&self.prefix, &self.permissions) == (prefix, permissions)
    }

    /// Returns `true` if the key has expired at `wall_ms` (ms since 1970).
    pub fn has_expired(&self, wall_ms: u64) -> bool {
        self.expires_ms
            .is_some_and(|expires_ms| expires_ms <= wall_ms)
    }

    /// Checks that the API key has `permission`. If a lock `key` is given, also checks that it
    /// starts with the prefix to which the API key is restricted.
    ///
    /// # Errors
    ///
    /// [`Refusal::Forbidden`] if the permission is missing or `key` lacks the required prefix.
    pub fn check(&self, permission: Permission, key: Option<&str>) -> Result<(), Refusal> {
        self.permissions.check(permission)?;
        let prefix = self.prefix.as_ref().map_or("", Key::as_str);
        let is_inside = key.is_none_or(|key| key.starts_with(prefix));
        is_inside
            .then_some(())
            .ok_or(Refusal::Forbidden(Missing::Prefix))
    }
}
