//! Validated names that clients and operators choose: tenants, keys and holders.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use arcstr::ArcStr;
use serde::{Deserialize, Serialize, Serializer};

use crate::collections::{HashKey, ShardKey};
use crate::limits::{
    AUDIT_TEXT_BYTES_MAX, FREEZE_ID_BYTES_MAX, KEY_BYTES_MAX, KEY_NAME_BYTES_MAX,
    LICENCE_NAME_BYTES_MAX, METADATA_BYTES_MAX, OUTCOME_MESSAGE_BYTES_MAX, OWNER_BYTES_MAX,
    REASON_BYTES_MAX, TENANT_BYTES_MAX,
};

mod error;
mod holder;
mod node;
mod order;
mod value;

pub use error::NameError;
use error::visible_ascii;
pub(crate) use holder::text_digest;
pub use holder::{Holder, HolderText};
pub use value::LockValue;

// `ArcStr` is half the size of `Arc<str>`, and each lease refers to its tenant and its key twice.
macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $error:ident, $allowed:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Deserialize)]
        #[serde(try_from = "ArcStr")]
        pub struct $name(ArcStr);

        /// Compares the texts, with a fast path for names that share one allocation.
        impl Ord for $name {
            fn cmp(&self, other: &Self) -> Ordering {
                if ArcStr::ptr_eq(&self.0, &other.0) {
                    return Ordering::Equal;
                }
                order::compare(&self.0, &other.0)
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl $name {
            /// Validates `text` and returns it as a name.
            ///
            /// # Errors
            /// [`NameError`] if the text violates the length or character rules of this type.
            pub fn new(text: &str) -> Result<Self, NameError> {
                Self::try_from(ArcStr::from(text))
            }

            /// Returns the name as text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl TryFrom<ArcStr> for $name {
            type Error = NameError;

            fn try_from(text: ArcStr) -> Result<Self, NameError> {
                let allowed: fn(&str) -> bool = $allowed;
                if allowed(&text) { Ok(Self(text)) } else { Err(NameError::$error) }
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

name!(
    /// The id of a tenant, which has its own namespace of locks: `[A-Za-z0-9_-]{1,64}`.
    TenantId,
    Tenant,
    |text| (1..=TENANT_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
);
name!(
    /// A lock name, unique per tenant: 1 to 512 bytes of UTF-8, no control characters.
    Key,
    Key,
    |text| (1..=KEY_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control)
);
name!(
    /// An `Idempotency-Key` header value: 1 to 128 visible ASCII characters.
    IdempotencyKey,
    IdempotencyKey,
    visible_ascii
);
name!(
    /// The operator's name for a licence: 1 to 128 bytes of UTF-8, no control characters.
    LicenceName,
    LicenceName,
    |text| (1..=LICENCE_NAME_BYTES_MAX).contains(&text.len())
        && !text.chars().any(char::is_control)
);
name!(
    /// The display name of an API key: 1 to 128 bytes of UTF-8, no control characters.
    KeyName,
    KeyName,
    |text| (1..=KEY_NAME_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control)
);
name!(
    /// An issuer, an audience or a claim name: 1 to 512 bytes of UTF-8, no control characters.
    TrustText,
    TrustText,
    crate::pattern::is_trust_text
);
name!(
    /// A text field of an audit event: up to 512 bytes of UTF-8, no control characters.
    AuditText,
    AuditText,
    |text| text.len() <= AUDIT_TEXT_BYTES_MAX && !text.chars().any(char::is_control)
);

name!(
    /// An owner label shown to other clients: 1 to 128 bytes of UTF-8, no control characters.
    Owner,
    Owner,
    |text| (1..=OWNER_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control)
);
name!(
    /// A client's metadata: a compact JSON object of up to 1024 bytes. Only the API parses it.
    Metadata,
    Metadata,
    |text| (2..=METADATA_BYTES_MAX).contains(&text.len())
        && text.starts_with('{')
        && text.ends_with('}')
        && !text.chars().any(char::is_control)
);
name!(
    /// The reason for a forced release or a freeze: 1 to 256 bytes of UTF-8, no control characters.
    Reason,
    Reason,
    |text| (1..=REASON_BYTES_MAX).contains(&text.len()) && !text.chars().any(char::is_control)
);

name!(
    /// The id of a freeze, unique per tenant: `[A-Za-z0-9][A-Za-z0-9._-]{0,63}`.
    FreezeId,
    FreezeId,
    |text| text.len() <= FREEZE_ID_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
);

impl FreezeId {
    /// Returns a placeholder that sorts before every id.
    pub(crate) fn lowest() -> Self {
        Self(ArcStr::new())
    }
}

name!(
    /// The message of a job's outcome: 1 to 256 bytes of UTF-8, no control characters.
    OutcomeMessage,
    OutcomeMessage,
    |text| (1..=OUTCOME_MESSAGE_BYTES_MAX).contains(&text.len())
        && !text.chars().any(char::is_control)
);

name!(
    /// The stable name of a node: a DNS name or an IP address, in lower case, up to 253 bytes.
    /// [`str::parse`] also accepts upper case, a final dot, and an IPv6 address in brackets.
    NodeName,
    NodeName,
    node::is_node_name
);

impl FromStr for NodeName {
    type Err = NameError;

    fn from_str(host: &str) -> Result<Self, NameError> {
        Self::new(&node::canonical(host))
    }
}

/// The full name of a lock: its tenant and its key. Ordered by tenant and then by key,
/// so that each tenant's locks are contiguous.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Resource {
    /// The tenant (lock namespace) that owns the lock.
    pub tenant: TenantId,
    /// The lock's key within the tenant.
    pub key: Key,
}

impl Resource {
    /// Returns a placeholder with an empty key, for events that concern a tenant but no lock.
    pub fn of_tenant(tenant: TenantId) -> Self {
        Self {
            tenant,
            key: Key(ArcStr::new()),
        }
    }
}

impl ShardKey for Resource {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([self.tenant.as_str(), self.key.as_str()].map(str::as_bytes))
    }
}
