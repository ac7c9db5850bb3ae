//! The bodies of requests about the cluster and its members.

use evermind_lock::command::NodeId;
use evermind_lock::member::Role;
use serde::Serialize;
use utoipa::ToSchema;

use super::fields::{Fields, SOFT_FAIL, read_body};
use super::problem::Problem;
use super::schema::wanted_role;

const USES: &str = "uses";
const TTL: &str = "ttl";
const ROLE: &str = "role";
const REPLACES: &str = "replaces";
const NO_REPLACE: &str = "noReplace";
const FORCE: &str = "force";
const NODE: &str = "node";

/// More nodes than a cluster can have.
const USES_MAX: u64 = 1000;
/// 1 hour.
const TTL_MS: u64 = 3_600_000;
/// 10 years: for machines whose start cannot be given a new token.
const TTL_MS_MAX: u64 = 315_360_000_000;
/// Far above any id that a cluster reaches.
const NODE_MAX: u64 = (1 << 53) - 1;

/// Every field is optional.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = JoinTokenRequest, examples(json!({ "uses": 1, "ttl": 3_600_000 })))]
pub(crate) struct JoinTokenBody {
    /// How many nodes may join with the token.
    #[schema(value_type = Option<u32>, minimum = 1, maximum = 1000, default = 1)]
    pub(crate) uses: u32,
    /// How long the token is valid, in ms.
    #[schema(rename = "ttl", value_type = Option<u64>, minimum = 1000, maximum = 315360000000_u64, default = 3600000)]
    pub(crate) ttl_ms: u64,
    /// The member whose place the node takes once it has caught up, at any address. `uses` must be 1. By default a
    /// node replaces the lost member whose address it has.
    #[schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64)]
    pub(crate) replaces: Option<NodeId>,
    /// Refuse a node that has the address of a member. Not with `replaces`.
    #[schema(rename = "noReplace", value_type = Option<bool>, default = false)]
    pub(crate) no_replace: bool,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl JoinTokenBody {
    pub(crate) const FIELDS: [&str; 5] = [USES, TTL, REPLACES, NO_REPLACE, SOFT_FAIL];

    pub(crate) fn read(body: &[u8]) -> Result<Self, Problem> {
        read_body(body, &Self::FIELDS, |fields| {
            fields.only_known_once()?;
            let uses = fields.number_or(USES, 1, 1..=USES_MAX)?;
            let replaces = fields.optional_number(REPLACES, 1..=NODE_MAX)?;
            let no_replace = fields.flag(NO_REPLACE)?;
            if replaces.is_some() && (no_replace || uses > 1) {
                return Err(Problem::invalid(format!(
                    "with {REPLACES}, {USES} must be 1 and {NO_REPLACE} must be false"
                )));
            }
            Ok(Self {
                replaces,
                no_replace,
                uses: u32::try_from(uses).unwrap_or(u32::MAX),
                ttl_ms: fields.number_or(TTL, TTL_MS, 1000..=TTL_MS_MAX)?,
                soft_fail: fields.flag(SOFT_FAIL)?,
            })
        })
    }
}

/// A token with which nodes can join the cluster.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = JoinTokenResponse)]
pub(crate) struct JoinTokenReply {
    /// The token, as in `evj1_…` or `evj2_…`, for `evermind serve --join-token-file`.
    pub(crate) token: String,
    /// When it expires, in UTC.
    pub(crate) expires_at: String,
    /// The id that the node will have, for its certificate. Missing if several nodes may join with the token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub(crate) node: Option<NodeId>,
}

/// What a node is to be. The leader changes the cluster until it is.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = MemberRequest, examples(json!({ "role": "voter", "replaces": 2 })))]
pub(crate) struct MemberBody {
    #[schema(schema_with = wanted_role)]
    pub(crate) role: Role,
    /// The node whose place it takes: that one leaves in the same step.
    #[schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64)]
    pub(crate) replaces: Option<NodeId>,
    /// Accept the removal or demotion of a voter even if too few of the other voters are up for a majority. The node
    /// keeps its vote until enough of them are.
    #[schema(value_type = Option<bool>, default = false)]
    pub(crate) force: bool,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl MemberBody {
    pub(crate) const FIELDS: [&str; 4] = [ROLE, REPLACES, FORCE, SOFT_FAIL];

    pub(crate) fn read(body: &[u8]) -> Result<Self, Problem> {
        const ROLES: &str = "voter, learner or leaving";
        read_body(body, &Self::FIELDS, |fields| {
            fields.only_known_once()?;
            Ok(Self {
                role: match &*fields.required_text(ROLE, &ROLES)? {
                    "voter" => Role::Voter,
                    "learner" => Role::Learner,
                    "leaving" => Role::Leaving,
                    _ => return Err(Problem::invalid(format!("{ROLE} must be {ROLES}"))),
                },
                replaces: fields.optional_number(REPLACES, 1..=NODE_MAX)?,
                force: fields.flag(FORCE)?,
                soft_fail: fields.flag(SOFT_FAIL)?,
            })
        })
    }
}

/// The next leader.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = LeaderRequest, examples(json!({ "node": 2 })))]
pub(crate) struct LeaderBody {
    /// The node that is to lead. The default is the one with the longest log.
    #[schema(value_type = Option<u64>, minimum = 1, maximum = 9007199254740991_u64)]
    pub(crate) node: Option<NodeId>,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl LeaderBody {
    pub(crate) const FIELDS: [&str; 2] = [NODE, SOFT_FAIL];

    pub(crate) fn read(body: &[u8]) -> Result<Self, Problem> {
        read_body(body, &Self::FIELDS, |fields: &Fields<'_, 2>| {
            fields.only_known_once()?;
            Ok(Self {
                node: fields.optional_number(NODE, 1..=NODE_MAX)?,
                soft_fail: fields.flag(SOFT_FAIL)?,
            })
        })
    }
}
