//! The bodies of requests about sessions, and the responses.

use evermind_lock::command::{Description, KeyId, SessionId};
use evermind_lock::limits::{LEASE_MS_MAX, SESSION_MS_MIN};
use evermind_lock::names::{Metadata, Owner};
use evermind_lock::outcome::Refusal;
use serde::Serialize;
use utoipa::ToSchema;

use super::claim::SESSION;
use super::fields::{SOFT_FAIL, read_body};
use super::idempotency::Fingerprint;
use super::lock_requests::{METADATA, OWNER, metadata, owner};
use super::problem::Problem;
use super::session_id::parse_session;

const TTL: &str = "ttl";

/// Opens a session.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SessionRequest, examples(json!({ "ttl": 15_000, "owner": "worker-7" })))]
pub(crate) struct SessionBody {
    /// How long the session lasts without a sign of life, in ms.
    #[schema(rename = "ttl", minimum = 1000, maximum = 86400000)]
    pub(crate) ttl_ms: u64,
    /// What others see of its locks and waits, unless their acquires say something else: 1 to 128 bytes of UTF-8 without
    /// control characters.
    #[schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$")]
    pub(crate) owner: Option<Owner>,
    /// Anything else to show: a JSON object of up to 1024 bytes without spaces.
    #[schema(value_type = Option<std::collections::HashMap<String, serde_json::Value>>)]
    pub(crate) metadata: Option<Metadata>,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl SessionBody {
    pub(crate) const FIELDS: [&str; 4] = [TTL, OWNER, METADATA, SOFT_FAIL];

    pub(crate) fn read(body: &[u8]) -> Result<Self, Problem> {
        read_body(body, &Self::FIELDS, |fields| {
            fields.only_known_once()?;
            Ok(Self {
                ttl_ms: fields.required_number(TTL, SESSION_MS_MIN..=LEASE_MS_MAX)?,
                owner: owner(fields)?,
                metadata: metadata(fields)?,
                soft_fail: fields.flag(SOFT_FAIL)?,
            })
        })
    }

    /// Covers the API key: another one of the identity must not learn the id by using the same `Idempotency-Key`.
    pub(crate) fn fingerprint(&self, KeyId(key): KeyId) -> [u8; 16] {
        Fingerprint::new("session")
            .number(key)
            .number(self.ttl_ms)
            .text(self.owner.as_ref().map(Owner::as_str))
            .text(self.metadata.as_ref().map(Metadata::as_str))
            .finish()
    }

    pub(crate) fn description(self) -> Description {
        Description {
            owner: self.owner,
            metadata: self.metadata,
        }
    }
}

/// Names the session to keep alive or to close.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SessionIdRequest, examples(json!({ "session": "evs_000102030405060708090a0b0c0d0e0f" })))]
pub(crate) struct SessionIdBody {
    /// The id of the session.
    #[schema(value_type = String)]
    pub(crate) session: SessionId,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl SessionIdBody {
    pub(crate) const FIELDS: [&str; 2] = [SESSION, SOFT_FAIL];

    pub(crate) fn read(body: &[u8]) -> Result<Self, Problem> {
        read_body(body, &Self::FIELDS, |fields| {
            fields.only_known_once()?;
            let id = fields.required_secret(SESSION, &"the id of a session")?;
            Ok(Self {
                soft_fail: fields.flag(SOFT_FAIL)?,
                session: parse_session(&id).ok_or(Refusal::SessionNotFound { attempts: 0 })?,
            })
        })
    }
}

/// An open session.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = SessionResponse)]
pub(crate) struct SessionReply {
    /// The right to use the session: keep it secret, like a uuid.
    pub(crate) id: String,
    /// How long it lasts without another sign of life, in ms, at the log entry that decided this response.
    #[schema(maximum = 86400000)]
    pub(crate) expires_in: u64,
    /// True if the next keep-alive should go to another node, because this one leads and gets many. It is served here
    /// all the same.
    pub(crate) prefer_other_node: bool,
}
