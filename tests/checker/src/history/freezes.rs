//! The requests that add, change, remove, list and pass freezes, and their responses.

pub(crate) mod admissions;
pub(crate) mod periods;

use evermind_lock::freeze::{FreezeTarget, FreezeView};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Moment, NO_EXPIRY};
use crate::freezes::covers;

/// The `owner` of every recorded freeze.
pub const OWNER: &str = "the release manager";

/// An operation on the freezes of a tenant. A client may send the same operation several times.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreezeOp {
    /// `POST /v1/freezes`.
    Add {
        /// The id of the freeze.
        id: String,
        /// The field `reason`.
        reason: String,
        /// The field `expiresIn` in ms, or [`NO_EXPIRY`].
        duration_ms: u64,
        /// The field `exclusive`.
        is_exclusive: bool,
    },
    /// `PATCH /v1/freezes/{id}`.
    Change {
        /// The id of the freeze.
        id: String,
        /// The field `reason`.
        reason: Option<String>,
        /// The field `expiresIn` in ms, or [`NO_EXPIRY`] for `noExpiry`.
        duration_ms: Option<u64>,
    },
    /// `DELETE /v1/freezes/{id}`.
    Remove {
        /// The id of the freeze.
        id: String,
    },
    /// `GET /v1/freezes`, for the freezes that cover any key of the target.
    List,
    /// `POST /v1/waiters/{ticket}/admit`. The target is the parameter `key`.
    Admit {
        /// The ticket of the waiter.
        ticket: u64,
        /// The ids of the freezes to pass, in byte order and without duplicates.
        freezes: Vec<String>,
    },
}

impl FreezeOp {
    /// The id of the freeze that the operation adds, changes or removes.
    pub fn id(&self) -> Option<&str> {
        match self {
            Self::Add { id, .. } | Self::Change { id, .. } | Self::Remove { id } => Some(id),
            Self::List | Self::Admit { .. } => None,
        }
    }

    /// The reason that the operation sets.
    pub(crate) fn reason(&self) -> Option<&str> {
        match self {
            Self::Add { reason, .. } => Some(reason),
            Self::Change { reason, .. } => reason.as_deref(),
            _ => None,
        }
    }

    /// The remaining time that the operation sets.
    pub(crate) fn duration_ms(&self) -> Option<u64> {
        match *self {
            Self::Add { duration_ms, .. } => Some(duration_ms),
            Self::Change { duration_ms, .. } => duration_ms,
            _ => None,
        }
    }
}

/// One request for freezes, and its response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreezeCall {
    /// The tenant of the API key, or the tenant that an operator named.
    #[serde(rename = "identity")]
    pub tenant: String,
    /// True for the tenant of the cluster's first API key, which [`super::Record::key`] omits.
    pub is_first_tenant: bool,
    /// The key or the prefix. All requests with one id must have the same target.
    pub target: FreezeTarget,
    /// The operation.
    pub op: FreezeOp,
    /// Time just before the request was sent, on a new connection.
    pub invoked: Moment,
    /// Time at which the client read the response or gave up.
    pub returned: Moment,
    /// The highest log index that any node had applied at `invoked`, and at `returned`.
    pub applied: (u64, u64),
    /// The HTTP status; `None` if there was no response.
    pub status: Option<u16>,
    /// The body of the response.
    pub body: Value,
}

impl FreezeCall {
    /// Returns the method, the path with its query, and the body of the request, for the admin
    /// token or for an API key.
    pub fn request(&self, is_admin: bool) -> (&'static str, String, Option<Value>) {
        let path = |collection: &str, rest: &str| {
            if is_admin {
                format!("/admin/{collection}/{}{rest}", self.tenant)
            } else {
                format!("/v1/{collection}{rest}")
            }
        };
        let query = match &self.target {
            FreezeTarget::All => String::new(),
            FreezeTarget::Prefix(prefix) => format!("?prefix={}", prefix.as_str()),
            FreezeTarget::Key(key) => format!("?key={}", key.as_str()),
        };
        let mut body = json!({});
        if let Some(reason) = self.op.reason() {
            body["reason"] = json!(reason);
        }
        if let Some(duration_ms) = self.op.duration_ms().filter(|ms| *ms != NO_EXPIRY) {
            body["expiresIn"] = json!(duration_ms);
        }
        match &self.op {
            FreezeOp::Add {
                id, is_exclusive, ..
            } => {
                match &self.target {
                    FreezeTarget::All => body["all"] = json!(true),
                    target => body[target_field(target)] = json!(target.text()),
                }
                body["id"] = json!(id);
                body["owner"] = json!(OWNER);
                body["exclusive"] = json!(is_exclusive);
                ("POST", path("freezes", ""), Some(body))
            }
            FreezeOp::Change {
                id, duration_ms, ..
            } => {
                if *duration_ms == Some(NO_EXPIRY) {
                    body["noExpiry"] = json!(true);
                }
                ("PATCH", path("freezes", &format!("/{id}")), Some(body))
            }
            FreezeOp::Remove { id } => ("DELETE", path("freezes", &format!("/{id}")), None),
            FreezeOp::List => ("GET", path("freezes", &query), None),
            FreezeOp::Admit { ticket, freezes } => {
                let path = path("waiters", &format!("/{ticket}/admit{query}"));
                ("POST", path, Some(json!({ "freezes": freezes })))
            }
        }
    }

    /// Returns `true` if the response is a success.
    pub fn is_confirmed(&self) -> bool {
        self.status == Some(200)
    }

    /// Returns `true` if the response is a success, or a refusal that depends on the freezes or on
    /// the waiter.
    pub fn is_decided(&self) -> bool {
        let refusals: &[(u16, &str)] = match self.op {
            FreezeOp::Add { .. } => &[
                (409, "freeze_conflict"),
                (409, "freeze_id_in_use"),
                (409, "freeze_ended"),
            ],
            FreezeOp::Change { .. } => &[(404, "freeze_not_found"), (409, "freeze_ended")],
            FreezeOp::Remove { .. } => &[(404, "freeze_not_found")],
            FreezeOp::List => &[],
            FreezeOp::Admit { .. } => &[
                (404, "waiter_not_found"),
                (404, "freeze_not_found"),
                (409, "not_admissible"),
            ],
        };
        let refusal = self.status.zip(self.body["code"].as_str());
        self.is_confirmed() || refusal.is_some_and(|refusal| refusals.contains(&refusal))
    }

    /// Returns `true` if the request may take effect at any later time.
    pub fn is_unknown(&self) -> bool {
        matches!(self.status, None | Some(504))
    }

    /// Returns `true` if the request has succeeded, or still can.
    pub(crate) fn may_succeed(&self) -> bool {
        self.is_confirmed() || self.is_unknown()
    }

    /// Returns `true` if the target includes a lock, which is named as in [`super::Record::key`].
    pub(crate) fn covers(&self, lock: &str) -> bool {
        match lock.split_once(':') {
            Some((tenant, key)) => tenant == self.tenant && covers(&self.target, key),
            None => self.is_first_tenant && covers(&self.target, lock),
        }
    }
}

/// The JSON form of a freeze, as `docs/reference/spec.md` describes it.
pub(crate) fn shown(freeze: &FreezeView) -> Value {
    let owner = freeze
        .owner
        .as_ref()
        .map(evermind_lock::names::Owner::as_str);
    let times_ms = (freeze.age_ms, freeze.expires_in_ms);
    let reason = freeze.reason.as_str();
    fields(freeze.id.as_str(), &freeze.target, reason, owner, times_ms)
}

fn fields(
    id: &str,
    target: &FreezeTarget,
    reason: &str,
    owner: Option<&str>,
    (age_ms, left_ms): (u64, u64),
) -> Value {
    let mut fields = json!({"id": id, "reason": reason, "frozenFor": age_ms});
    fields[target_field(target)] = json!(target.text());
    if let Some(owner) = owner {
        fields["owner"] = json!(owner);
    }
    match left_ms {
        NO_EXPIRY => fields["noExpiry"] = json!(true),
        ms => fields["expiresIn"] = json!(ms),
    }
    fields
}

fn target_field(target: &FreezeTarget) -> &'static str {
    match target {
        FreezeTarget::Key(_) => "key",
        FreezeTarget::All | FreezeTarget::Prefix(_) => "prefix",
    }
}
