//! The query and the response of `GET /v1/optimize`.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_advice::advice::Goal;
use evermind_advice::retry_costs::{Cost, RetrySettings};
use evermind_protocol::{AdvisedRetries, LockStatistics, RetryCost, RetryCosts};
use serde::{Deserialize, Deserializer};

use super::query::parameter;

/// The query of `GET /v1/optimize`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OptimizeQuery {
    #[serde(default)]
    pub(crate) prefix: String,
    /// `None` selects all advice.
    #[serde(default, deserialize_with = "goal")]
    pub(crate) goal: Option<Goal>,
}

fn goal<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Goal>, D::Error> {
    let parse = |name: &str| Goal::ALL.into_iter().find(|goal| goal.name() == name);
    parameter(input, "cost, latency or safety", parse).map(Some)
}

pub(crate) fn retry_costs_reply(
    since: Duration,
    costs: &BTreeMap<RetrySettings, Cost>,
    locks: LockStatistics,
) -> RetryCosts {
    let settings = costs.iter().map(|(settings, cost)| {
        let advised = settings.advised();
        RetryCost {
            retry_attempts: settings.attempts,
            retry_delay: settings.delay_ms,
            retry_jitter: settings.jitter_ms,
            waits: cost.waits,
            refused: cost.refused,
            attempts: cost.attempts,
            last_key: cost.key.to_string(),
            advised: AdvisedRetries {
                retry_attempts: advised.attempts,
                retry_delay: advised.delay_ms,
                retry_jitter: advised.jitter_ms,
                attempts: cost.advised_attempts,
            },
        }
    });
    RetryCosts {
        since_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
        settings: settings.collect(),
        locks,
    }
}
