//! Validation errors of names.

use crate::limits::{
    AUDIT_TEXT_BYTES_MAX, FREEZE_ID_BYTES_MAX, HOLDER_BYTES_MAX, KEY_BYTES_MAX, KEY_NAME_BYTES_MAX,
    KEY_SET_BYTES_MAX, KEYS_PER_REQUEST_MAX, LICENCE_NAME_BYTES_MAX, METADATA_BYTES_MAX,
    NODE_NAME_BYTES_MAX, OUTCOME_MESSAGE_BYTES_MAX, OWNER_BYTES_MAX, REASON_BYTES_MAX,
    TENANT_BYTES_MAX, TRUST_TEXT_BYTES_MAX, VALUE_BYTES_MAX,
};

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

pub(super) fn visible_ascii(text: &str) -> bool {
    (1..=HOLDER_BYTES_MAX).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
}
