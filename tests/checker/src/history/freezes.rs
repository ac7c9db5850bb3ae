//! The requests that add, remove and list freezes, and their responses.

pub(crate) mod periods;

use evermind_lock::freeze::{FreezeTarget, FreezeView};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Moment, NO_EXPIRY};
use crate::freezes::covers;

/// The `owner` of every recorded freeze.
pub const OWNER: &str = "the release manager";

/// An operation on the freezes of a tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreezeOp {
    /// `POST /v1/freezes`.
    Add {
        /// The field `reason`. It identifies the request, so no other request may have it.
        reason: String,
        /// The field `expiresIn` in ms, or [`NO_EXPIRY`].
        duration_ms: u64,
        /// The field `replace`.
        replaces: bool,
    },
    /// `DELETE /v1/freezes`.
    Remove,
    /// `GET /v1/freezes`, for the freezes that cover any key of the target.
    List,
}

/// One request for freezes, and its response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreezeCall {
    /// The tenant of the API key, or the tenant that an operator named.
    #[serde(rename = "identity")]
    pub tenant: String,
    /// True for the tenant of the cluster's first API key, which [`super::Record::key`] omits.
    pub is_first_tenant: bool,
    /// The key or the prefix.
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
    /// Returns the query of the request, with its `?` if it has one, and the body.
    pub fn request(&self) -> (String, Option<Value>) {
        let query = match (&self.op, &self.target) {
            (FreezeOp::Add { .. }, _) | (FreezeOp::List, FreezeTarget::All) => String::new(),
            (_, FreezeTarget::All) => "?all=true".to_owned(),
            (_, FreezeTarget::Prefix(prefix)) => format!("?prefix={}", prefix.as_str()),
            (_, FreezeTarget::Key(key)) => format!("?key={}", key.as_str()),
        };
        let FreezeOp::Add {
            reason,
            duration_ms,
            replaces,
        } = &self.op
        else {
            return (query, None);
        };
        let mut body = match &self.target {
            FreezeTarget::All => json!({"all": true}),
            other => target_fields(other),
        };
        (body["reason"], body["owner"]) = (json!(reason), json!(OWNER));
        body["replace"] = json!(replaces);
        if *duration_ms != NO_EXPIRY {
            body["expiresIn"] = json!(duration_ms);
        }
        (query, Some(body))
    }

    /// Returns `true` if the response is a success.
    pub fn is_confirmed(&self) -> bool {
        self.status == Some(200)
    }

    /// Returns `true` if the response is a success, or a refusal that depends on the freezes.
    pub fn is_decided(&self) -> bool {
        let refusal = (self.status, self.body["code"].as_str());
        self.is_confirmed()
            || match self.op {
                FreezeOp::Add { .. } => refusal == (Some(409), Some("already_frozen")),
                FreezeOp::Remove => refusal == (Some(404), Some("freeze_not_found")),
                FreezeOp::List => false,
            }
    }

    /// Returns `true` if the request may take effect at any later time.
    pub fn is_unknown(&self) -> bool {
        matches!(self.status, None | Some(504))
    }

    /// Returns `true` if the target includes a lock, which is named as in [`super::Record::key`].
    pub(crate) fn covers(&self, lock: &str) -> bool {
        match lock.split_once(':') {
            Some((tenant, key)) => tenant == self.tenant && covers(&self.target, key),
            None => self.is_first_tenant && covers(&self.target, lock),
        }
    }

    /// Returns `true` if `shown` describes the freeze that this request has asked for, at any age.
    pub(crate) fn is_shown_as(&self, shown: &Value) -> bool {
        let FreezeOp::Add {
            reason,
            duration_ms,
            ..
        } = &self.op
        else {
            return false;
        };
        let left_ms = match *duration_ms {
            NO_EXPIRY => NO_EXPIRY,
            ms => shown["expiresIn"].as_u64().unwrap_or(ms).min(ms),
        };
        let age_ms = shown["frozenFor"].as_u64().unwrap_or_default();
        *shown == fields(&self.target, reason, Some(OWNER), (age_ms, left_ms))
    }
}

/// The JSON form of a freeze, as `docs/reference/spec.md` describes it.
pub(crate) fn shown(freeze: &FreezeView) -> Value {
    let owner = freeze
        .owner
        .as_ref()
        .map(evermind_lock::names::Owner::as_str);
    let times_ms = (freeze.age_ms, freeze.expires_in_ms);
    fields(&freeze.target, freeze.reason.as_str(), owner, times_ms)
}

fn fields(
    target: &FreezeTarget,
    reason: &str,
    owner: Option<&str>,
    (age_ms, left_ms): (u64, u64),
) -> Value {
    let mut fields = target_fields(target);
    (fields["reason"], fields["frozenFor"]) = (json!(reason), json!(age_ms));
    if let Some(owner) = owner {
        fields["owner"] = json!(owner);
    }
    match left_ms {
        NO_EXPIRY => fields["noExpiry"] = json!(true),
        ms => fields["expiresIn"] = json!(ms),
    }
    fields
}

fn target_fields(target: &FreezeTarget) -> Value {
    match target {
        FreezeTarget::Key(key) => json!({"key": key.as_str()}),
        FreezeTarget::All | FreezeTarget::Prefix(_) => json!({"prefix": target.text()}),
    }
}
