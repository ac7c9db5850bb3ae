//! The options of a request beyond an exclusive lease on one key.

use evermind_lock::claim::LockMode;
use evermind_lock::command::StageRequest;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::NO_EXPIRY;

/// The options of an acquire. The extends and releases of its uuid repeat them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// All keys of a multi-key acquire, in byte order; empty for a single key.
    pub keys: Vec<String>,
    /// The members of a pool, in byte order; empty for other requests.
    #[serde(default)]
    pub any_of: Vec<String>,
    /// The lock mode.
    pub mode: LockMode,
    /// The id of the session that replaces the lease.
    pub session: Option<String>,
    /// The field `maxHold`, in ms.
    pub max_hold_ms: Option<u64>,
    /// The field `lockDelay`, in ms.
    pub lock_delay_ms: u64,
    /// The field `adopt`. Later requests of the uuid do not repeat it.
    #[serde(default)]
    pub adopts: bool,
    /// The field `fencingToken` of an adoption, or of the release of an adopted grant.
    #[serde(default)]
    pub adopted_token: Option<u64>,
    /// The field `after` of a release, in ms.
    pub after_ms: u64,
    /// The `outcome` of a release or of a supervised close: true for `success`.
    #[serde(default)]
    pub is_success: Option<bool>,
    /// The field `stage` of an extend, or with the step `End` of a release.
    #[serde(default)]
    pub stage: Option<StageRequest>,
    /// The field `supervised` of a keep-alive or a close.
    #[serde(default)]
    pub is_supervised: bool,
}

impl Options {
    /// Returns `true` if the request needs cluster version 6.
    pub fn needs_version_6(&self) -> bool {
        self.stage.is_some() || self.is_supervised
    }

    /// Adds the options that `config` echoes to the JSON object of an acquire, and removes `lease`
    /// for a session's lock or a lock without expiry.
    pub fn add_to(&self, fields: &mut Value) {
        if !self.keys.is_empty() {
            fields["keys"] = json!(self.keys);
        }
        if !self.any_of.is_empty() {
            fields["anyOf"] = json!(self.any_of);
        }
        match self.mode {
            LockMode::Exclusive => {}
            LockMode::Shared => fields["mode"] = json!("shared"),
            LockMode::Permits { permits, limit } => {
                (fields["permits"], fields["limit"]) = (json!(permits), json!(limit));
            }
        }
        if let Some(max_hold_ms) = self.max_hold_ms {
            fields["maxHold"] = json!(max_hold_ms);
        }
        if self.lock_delay_ms > 0 {
            fields["lockDelay"] = json!(self.lock_delay_ms);
        }
        let has_no_expiry = fields["lease"] == NO_EXPIRY;
        if has_no_expiry {
            fields["noExpiry"] = json!(true);
        }
        if (has_no_expiry || self.session.is_some())
            && let Some(fields) = fields.as_object_mut()
        {
            fields.remove("lease");
        }
    }
}
