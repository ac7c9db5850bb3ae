//! The query and the response of `GET /v1/optimize`.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_advice::advice::Goal;
use evermind_advice::retry_costs::{Cost, RetrySettings};
use serde::Serialize;
use utoipa::ToSchema;

use super::lock_statistics::StatisticsReply;
use super::problem::Problem;
use super::query::{Parameters, parameters};

/// Of `GET /v1/optimize`.
#[derive(Debug)]
pub(crate) struct OptimizeQuery {
    pub(crate) prefix: String,
    /// `None`: all advice.
    pub(crate) goal: Option<Goal>,
}

impl OptimizeQuery {
    pub(crate) const PARAMETERS: [&str; 2] = ["prefix", "goal"];
}

impl Parameters for OptimizeQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [prefix, goal] = parameters(query, &Self::PARAMETERS)?;
        let goal = goal.map(|name| {
            let known = Goal::ALL.into_iter().find(|goal| goal.name() == name);
            known.ok_or_else(|| Problem::invalid("goal must be cost, latency or safety"))
        });
        Ok(Self {
            prefix: prefix.unwrap_or_default(),
            goal: goal.transpose()?,
        })
    }
}

/// What waiting has cost at this node, by the settings of the requests, and the locks whose settings should change.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RetryCosts)]
pub(crate) struct RetryCostsReply<'a> {
    /// How far the counts go back, in ms: to the start of the node, and at most two hours.
    since_ms: u64,
    /// Empty if the goal is not `cost`.
    settings: Vec<SettingsReply<'a>>,
    locks: StatisticsReply<'a>,
}

/// Requests that waited with the same settings.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = SettingsCost)]
pub(crate) struct SettingsReply<'a> {
    retry_attempts: u32,
    /// In ms.
    retry_delay: u64,
    /// In ms.
    retry_jitter: u64,
    /// The requests that waited. Those that got the lock at once are not counted.
    waits: u64,
    /// Those of them that did not get the lock.
    refused: u64,
    /// The attempts that they were charged.
    attempts: u64,
    /// One of the locks that they waited for.
    last_key: &'a str,
    advised: AdvisedReply,
}

/// Settings that wait as long for the fewest attempts. Few waits say little: `evermind optimize` advises from 200 on.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = AdvisedSettings)]
pub(crate) struct AdvisedReply {
    retry_attempts: u32,
    /// In ms.
    retry_delay: u64,
    /// In ms.
    retry_jitter: u64,
    /// What the same waits would have been charged.
    attempts: u64,
}

impl<'a> RetryCostsReply<'a> {
    pub(crate) fn new(
        since: Duration,
        costs: &'a BTreeMap<RetrySettings, Cost>,
        locks: StatisticsReply<'a>,
    ) -> Self {
        let settings = costs.iter().map(|(settings, cost)| {
            let advised = settings.advised();
            SettingsReply {
                retry_attempts: settings.attempts,
                retry_delay: settings.delay_ms,
                retry_jitter: settings.jitter_ms,
                waits: cost.waits,
                refused: cost.refused,
                attempts: cost.attempts,
                last_key: cost.key.as_str(),
                advised: AdvisedReply {
                    retry_attempts: advised.attempts,
                    retry_delay: advised.delay_ms,
                    retry_jitter: advised.jitter_ms,
                    attempts: cost.advised_attempts,
                },
            }
        });
        Self {
            since_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            settings: settings.collect(),
            locks,
        }
    }
}
