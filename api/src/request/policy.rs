//! The tokens, the rate limit and the monitored jobs, which can change while a node serves.

use std::num::NonZeroU32;
use std::sync::Arc;

use evermind_advice::history::JobPrefix;
use evermind_lock::command::LicenceId;
use parking_lot::RwLock;

use crate::access::MetricsAccess;
use crate::admission::Purpose;
use crate::admission::rate_limit::LicenceRate;
use crate::contract::admin_tokens::AdminTokens;
use crate::contract::problem::Problem;

#[derive(Default)]
pub(crate) struct Policy {
    admin_tokens: RwLock<Option<AdminTokens>>,
    metrics: RwLock<MetricsAccess>,
    licence_rate: RwLock<Option<LicenceRate>>,
    job_prefixes: RwLock<Arc<[JobPrefix]>>,
}

impl Policy {
    pub(crate) fn set(
        &self,
        admin: Option<AdminTokens>,
        metrics: MetricsAccess,
        per_second: Option<NonZeroU32>,
    ) {
        *self.admin_tokens.write() = admin;
        *self.metrics.write() = metrics;
        let mut rate = self.licence_rate.write();
        // New buckets are full, which would allow every licence another burst.
        if rate.as_ref().map(LicenceRate::per_second) != per_second {
            *rate = per_second.map(LicenceRate::new);
        }
    }

    /// Returns the accepted admin tokens, or `None` if the admin routes are disabled.
    pub(crate) fn admin_tokens(&self) -> Option<AdminTokens> {
        self.admin_tokens.read().clone()
    }

    pub(crate) fn metrics(&self) -> MetricsAccess {
        self.metrics.read().clone()
    }

    pub(crate) fn set_job_prefixes(&self, prefixes: Vec<JobPrefix>) {
        *self.job_prefixes.write() = prefixes.into();
    }

    pub(crate) fn job_prefixes(&self) -> Arc<[JobPrefix]> {
        Arc::clone(&self.job_prefixes.read())
    }

    /// Counts a request towards the rate limit of its licence, or refuses it with 429.
    pub(crate) fn check_rate(&self, licence: LicenceId, purpose: Purpose) -> Result<(), Problem> {
        let rate = self.licence_rate.read();
        rate.as_ref()
            .map_or(Ok(()), |rate| rate.check(licence, purpose))
    }
}
