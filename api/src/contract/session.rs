//! Validates a request to open a session, and hashes it for deduplication.

use evermind_lock::command::{Description, KeyId};
use evermind_lock::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use evermind_lock::names::{Metadata, Owner};
use evermind_protocol::SessionRequest;
use serde_json::value::RawValue;

use super::accounts::optional_name;
use super::decode::in_range;
use super::idempotency::Fingerprint;
use super::metadata;
use super::problem::Problem;

/// Validates the request. Returns the session's owner label and metadata.
pub(crate) fn validate(request: &SessionRequest<&RawValue>) -> Result<Description, Problem> {
    in_range("ttl", request.ttl_ms, SESSION_MS_MIN..=LEASE_MS_MAX)?;
    let read = |sent: &RawValue| metadata::read("metadata", sent.get());
    Ok(Description {
        owner: optional_name("owner", request.owner.as_deref(), Owner::new)?,
        metadata: request.metadata.map(read).transpose()?,
    })
}

/// Hashes a request to open a session, for deduplication. The hash includes the API key's id, so
/// that another API key cannot get the session id by reusing the `Idempotency-Key`.
pub(crate) fn fingerprint(KeyId(key): KeyId, ttl_ms: u64, description: &Description) -> [u8; 16] {
    Fingerprint::new("session")
        .number(key)
        .number(ttl_ms)
        .text(description.owner.as_ref().map(Owner::as_str))
        .text(description.metadata.as_ref().map(Metadata::as_str))
        .finish()
}
