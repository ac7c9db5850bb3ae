//! Stages: the turns in which several processes work under one grant.

use serde::{Deserialize, Serialize};

use crate::job_outcome::JobOutcome;
use crate::request_fields::{flag, millis};
use crate::string_enum::string_enum;

string_enum! {
    /// The change that an extend makes to a stage.
    StageStep {
        /// Starts the stage, before its work.
        Start = "start",
        /// Renews the stage during its work. Starts it if the cluster does not know it yet.
        Renew = "renew",
        /// Ends the stage after its work, and keeps the grant.
        End = "end",
    }
}

/// The stage that an extend starts, renews or ends. While a stage lives, no other stage of the grant
/// starts, and only a forced release ends the grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StageRequest<S = String> {
    /// The number of the stage: the `nextStage` of the adoption.
    #[cfg_attr(
        feature = "openapi",
        schema(minimum = 1, maximum = 9007199254740991_u64)
    )]
    pub number: u64,
    /// A random id that this process has chosen for the stage: 1 to 128 visible ASCII characters.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[!-~]+$"))]
    pub id: S,
    /// The requested change.
    #[cfg_attr(feature = "openapi", schema(schema_with = StageStep::schema))]
    pub step: StageStep,
    /// The least time for which the stage lives, up to 86400000 ms. Required, except with `end`.
    #[serde(rename = "lease", skip_serializing_if = "Option::is_none")]
    #[serde(default, deserialize_with = "millis::<1, 86_400_000, _>")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<u64>, minimum = 1, maximum = 86400000))]
    pub lease_ms: Option<u64>,
    /// An owner label shown to other clients while the stage lives: 1 to 128 bytes of UTF-8 without
    /// control characters. Only the request that starts the stage sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub owner: Option<S>,
    /// If true, the stage starts although the lock is frozen. The lock's history records that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(deserialize_with = "flag")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<bool>))]
    pub ignore_freezes: bool,
    /// The result of the stage's work. Requires `end`. A failure is the outcome of the grant, until a
    /// later stage or the release reports another. A success is not, because more stages may be due.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = crate::schema::outcome))]
    pub outcome: Option<JobOutcome>,
    /// A note on `outcome`, which it requires: 1 to 256 bytes of UTF-8 without control characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, min_length = 1, max_length = 256, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$"))]
    pub outcome_message: Option<S>,
}

/// The stage that sends a release. The release fails with `stage_ended` if another stage has started
/// since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(bound = ""))]
#[serde(deny_unknown_fields)]
pub struct StageName<S = String> {
    /// The number with which the stage was started.
    #[cfg_attr(
        feature = "openapi",
        schema(minimum = 1, maximum = 9007199254740991_u64)
    )]
    pub number: u64,
    /// The id with which the stage was started.
    #[cfg_attr(feature = "openapi", schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[!-~]+$"))]
    pub id: S,
}

/// A live stage: a process is working under the grant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
pub struct StageInfo {
    /// The number of the stage. It rises with each stage of the grant.
    pub number: u64,
    /// The stage's owner label, if it sent one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub owner: Option<String>,
    /// The time from the start of the stage to the latest log entry, in ms.
    #[serde(rename = "runningFor")]
    pub running_for_ms: u64,
    /// The time until the stage lapses without a renewal, in ms.
    #[serde(rename = "expiresIn")]
    #[cfg_attr(feature = "openapi", schema(maximum = 86400000))]
    pub expires_in_ms: u64,
    /// True if another process has released the grant. The release takes effect when the stage ends
    /// or lapses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub release_pending: bool,
}
