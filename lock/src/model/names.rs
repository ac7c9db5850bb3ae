//! Validated names that clients and operators choose: tenants, keys and holders.

mod holder;
mod value;

use core::net::Ipv6Addr;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use arcstr::ArcStr;
use serde::{Deserialize, Serialize, Serializer};

use crate::collections::{HashKey, ShardKey};
use crate::limits::{
    AUDIT_TEXT_BYTES_MAX, FREEZE_ID_BYTES_MAX, HOLDER_BYTES_MAX, KEY_BYTES_MAX, KEY_NAME_BYTES_MAX,
    KEY_SET_BYTES_MAX, KEYS_PER_REQUEST_MAX, LICENCE_NAME_BYTES_MAX, METADATA_BYTES_MAX,
    NODE_NAME_BYTES_MAX, OUTCOME_MESSAGE_BYTES_MAX, OWNER_BYTES_MAX, REASON_BYTES_MAX,
    TENANT_BYTES_MAX, TRUST_TEXT_BYTES_MAX, VALUE_BYTES_MAX,
};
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
                compare(&self.0, &other.0)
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
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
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
        && text
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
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
    is_node_name
);

impl FromStr for NodeName {
    type Err = NameError;

    fn from_str(host: &str) -> Result<Self, NameError> {
        Self::new(&canonical(host))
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

/// An invalid name. The message states the allowed format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// A tenant id is 1 to 64 of `A-Z a-z 0-9 _ -`.
    #[error("a tenant is 1 to {TENANT_BYTES_MAX} characters of A-Z, a-z, 0-9, '_' and '-'")]
    Tenant,
    /// A key is 1 to 512 bytes of UTF-8 without control characters.
    #[error("must be 1 to {KEY_BYTES_MAX} bytes of UTF-8 without control characters")]
    Key,
    /// A key set is 2 to 64 distinct keys of at most 4096 bytes in total.
    #[error(
        "must be 2 to {KEYS_PER_REQUEST_MAX} different keys with at most {KEY_SET_BYTES_MAX} bytes in all"
    )]
    KeySet,
    /// A holder's uuid is 1 to 128 visible ASCII characters.
    #[error("must be 1 to {HOLDER_BYTES_MAX} visible ASCII characters")]
    Holder,
    /// An idempotency key is 1 to 128 visible ASCII characters.
    #[error("must be 1 to {HOLDER_BYTES_MAX} visible ASCII characters")]
    IdempotencyKey,
    /// A licence's name is 1 to 128 bytes of UTF-8 without control characters.
    #[error("must be 1 to {LICENCE_NAME_BYTES_MAX} bytes of UTF-8 without control characters")]
    LicenceName,
    /// The name of an API key is 1 to 128 bytes of UTF-8 without control characters.
    #[error("must be 1 to {KEY_NAME_BYTES_MAX} bytes of UTF-8 without control characters")]
    KeyName,
    /// An issuer, an audience or a claim name is 1 to 512 bytes of UTF-8 without control characters.
    #[error("must be 1 to {TRUST_TEXT_BYTES_MAX} bytes of UTF-8 without control characters")]
    TrustText,
    /// A text field of an audit event is up to 512 bytes of UTF-8 without control characters.
    #[error("must be up to {AUDIT_TEXT_BYTES_MAX} bytes of UTF-8 without control characters")]
    AuditText,
    /// An owner is 1 to 128 bytes of UTF-8 without control characters.
    #[error("must be 1 to {OWNER_BYTES_MAX} bytes of UTF-8 without control characters")]
    Owner,
    /// Metadata is a JSON object of up to 1024 bytes.
    #[error("must be a JSON object of at most {METADATA_BYTES_MAX} bytes when minified")]
    Metadata,
    /// A reason is 1 to 256 bytes of UTF-8 without control characters.
    #[error("must be 1 to {REASON_BYTES_MAX} bytes of UTF-8 without control characters")]
    Reason,
    /// The id of a freeze is 1 to 64 of `A-Z a-z 0-9 . _ -`, and starts with a letter or a digit.
    #[error(
        "must be 1 to {FREEZE_ID_BYTES_MAX} characters of A-Z, a-z, 0-9, '.', '_' and '-', and start with a letter or a digit"
    )]
    FreezeId,
    /// The message of a job's outcome is 1 to 256 bytes of UTF-8 without control characters.
    #[error("must be 1 to {OUTCOME_MESSAGE_BYTES_MAX} bytes of UTF-8 without control characters")]
    OutcomeMessage,
    /// A node's name is a DNS name or an IP address of up to 253 bytes.
    #[error(
        "must be a DNS name or an IP address of up to {NODE_NAME_BYTES_MAX} bytes, without a port"
    )]
    NodeName,
    /// The value of a grant is up to 1027 bytes.
    #[error("must be at most {VALUE_BYTES_MAX} bytes")]
    Value,
}

fn visible_ascii(text: &str) -> bool {
    (1..=HOLDER_BYTES_MAX).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
}

/// Maximum length of a DNS label (RFC 1035, section 2.3.4).
const LABEL_BYTES_MAX: usize = 63;

/// Returns `true` for a DNS name or an IP address in lower case. Labels may contain `_`, as the
/// host names of containers do.
fn is_node_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && !label.starts_with('-')
            && label.bytes().all(is_allowed)
    };
    text.len() <= NODE_NAME_BYTES_MAX
        && !text.bytes().any(|b| b.is_ascii_uppercase())
        && (text.split('.').all(is_label) || text.parse::<Ipv6Addr>().is_ok())
}

/// Returns the one spelling of a host that is stored: lower case, without a final dot, and for an
/// IPv6 address the form of RFC 5952 without brackets.
fn canonical(host: &str) -> String {
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    match bare.unwrap_or(host).parse::<Ipv6Addr>() {
        Ok(address) => address.to_string(),
        Err(_) => host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(),
    }
}

#[cfg(test)]
thread_local! {
    /// The number of comparisons of names, with which tests measure a search.
    pub(crate) static COMPARISONS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

const WORD_BYTES: usize = size_of::<u128>();

/// Returns the same as `one.cmp(other)`.
///
/// The packages are linked with musl, whose `memcmp` compares one byte at a time. With it, a tenant
/// whose keys share a long prefix can delay the other tenants by more than a second.
#[inline]
fn compare(one: &str, other: &str) -> Ordering {
    #[cfg(test)]
    COMPARISONS.set(COMPARISONS.get() + 1);
    if cfg!(target_env = "musl") {
        compare_by_words(one.as_bytes(), other.as_bytes())
    } else {
        one.cmp(other)
    }
}

fn compare_by_words(one: &[u8], other: &[u8]) -> Ordering {
    let equal_words = words(one).zip(words(other)).take_while(|(a, b)| a == b);
    let start = equal_words.count() * WORD_BYTES;
    one[start..].cmp(&other[start..])
}

/// Returns integers, because a comparison of arrays may call `memcmp` too.
fn words(bytes: &[u8]) -> impl Iterator<Item = u128> {
    let (words, _) = bytes.as_chunks::<WORD_BYTES>();
    words.iter().copied().map(u128::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_have_one_spelling() {
        for (host, name) in [
            ("a", "a"),
            ("A.Example.", "a.example"),
            ("app_db-1", "app_db-1"),
            ("10.0.0.1", "10.0.0.1"),
            ("[FD00:0::1]", "fd00::1"),
            ("::1", "::1"),
        ] {
            assert_eq!(canonical(host), name);
            assert!(is_node_name(name), "{name}");
        }
    }

    #[test]
    fn other_texts_are_not_names() {
        let (label, name) = ("a".repeat(64), "a.".repeat(126) + "bc");
        let short = [
            "", ".", "a..b", "a.", "A", "-a", "a b", "a:1", "*.a", "[::1]", "\u{e9}",
        ];
        for text in short.into_iter().chain([label.as_str(), name.as_str()]) {
            assert!(!is_node_name(text), "{text}");
        }
        assert!(is_node_name(&label[1..]) && is_node_name(&name[..253]));
    }

    /// The nodes of one cluster may be built for different targets, and must agree on the order.
    #[test]
    fn words_give_the_order_of_bytes() {
        let mut names = Vec::new();
        for prefix_len in 0..=3 * WORD_BYTES {
            for middle in ["", "az", "za", "é"] {
                let name = "k".repeat(prefix_len) + middle;
                names.push(name.clone() + &"k".repeat(2 * WORD_BYTES));
                names.push(name);
            }
        }
        for one in &names {
            for other in &names {
                let order = compare_by_words(one.as_bytes(), other.as_bytes());
                assert_eq!(order, one.cmp(other), "{one} and {other}");
            }
        }
    }
}
