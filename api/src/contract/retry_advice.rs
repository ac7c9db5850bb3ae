//! The query and the response of `GET /v1/optimize`.

use std::collections::BTreeMap;
use std::time::Duration;

use evermind_lock::metering::fewest_retries;
use evermind_lock::names::Key;
use evermind_raft::statistics::advice::Goal;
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

/// How a request waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RetrySettings {
    pub(crate) attempts: u32,
    pub(crate) delay_ms: u64,
    pub(crate) jitter_ms: u64,
}

impl RetrySettings {
    /// The settings that wait as long for the fewest attempts. A lock is handed over at once in either case, so more
    /// retries gain nothing.
    pub(crate) fn advised(self) -> Self {
        let window_ms = u64::from(self.attempts) * (2 * self.delay_ms + self.jitter_ms) / 2;
        let attempts = advised_attempts(window_ms);
        Self {
            attempts,
            delay_ms: window_ms.div_ceil(u64::from(attempts)),
            jitter_ms: 0,
        }
    }
}

/// The fewest retries that fill the window of a request that waits.
pub(crate) fn advised_attempts(window_ms: u64) -> u32 {
    fewest_retries(window_ms).max(1)
}

/// All waits with the same settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) waits: u64,
    /// Those of them that ended without the lock.
    pub(crate) refused: u64,
    pub(crate) attempts: u64,
    /// With [`RetrySettings::advised`].
    pub(crate) advised_attempts: u64,
    /// One of the locks.
    pub(crate) key: Key,
}

impl Cost {
    pub(crate) fn add(&mut self, other: &Self) {
        self.waits += other.waits;
        self.refused += other.refused;
        self.attempts += other.attempts;
        self.advised_attempts += other.advised_attempts;
        self.key.clone_from(&other.key);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advised_settings_wait_as_long() {
        let advised = |attempts, delay_ms, jitter_ms| {
            let settings = RetrySettings {
                attempts,
                delay_ms,
                jitter_ms,
            };
            let advised = settings.advised();
            (advised.attempts, advised.delay_ms, advised.jitter_ms)
        };
        assert_eq!(advised(10, 500, 0), (1, 5_000, 0));
        assert_eq!(advised(10, 500, 100), (1, 5_500, 0));
        assert_eq!(advised(1, 60_000, 0), (1, 60_000, 0));
        assert_eq!(advised(100, 601, 0), (2, 30_050, 0));
        assert_eq!(advised(10, 60_000, 0), (10, 60_000, 0));
    }
}
