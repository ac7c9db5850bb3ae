//! The names of the monitored jobs.

use std::str::FromStr;

use evermind_lock::names::{Key, TenantId};
use serde::{Deserialize, Serialize};

/// Maximum number of monitored prefixes.
pub const JOB_PREFIXES_MAX: usize = 100;

/// The locks of one tenant whose keys start with a prefix, written as `TENANT:PREFIX`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct JobPrefix {
    /// The tenant of the locks.
    pub tenant: TenantId,
    /// The start of their keys. The empty prefix covers all locks of the tenant.
    pub prefix: String,
}

impl JobPrefix {
    /// Returns whether the lock belongs to this tenant, and its key starts with this prefix.
    #[must_use]
    pub fn covers(&self, tenant: &TenantId, key: &Key) -> bool {
        key.as_str().starts_with(&self.prefix) && self.tenant == *tenant
    }
}

impl FromStr for JobPrefix {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const FORM: &str = "expected TENANT:PREFIX, for example default:cron/; `evermind licences list` shows each tenant in the column TENANT";
        let (tenant, prefix) = text.split_once(':').ok_or(FORM)?;
        let (tenant, prefix) = (tenant.trim(), prefix.trim());
        if prefix.contains('*') {
            return Err("a prefix has no wildcard: default:cron/ covers every key below cron/");
        }
        if !prefix.is_empty() && Key::new(prefix).is_err() {
            return Err("a prefix has at most 512 bytes, and no control characters");
        }
        Ok(Self {
            tenant: TenantId::new(tenant).map_err(|_| FORM)?,
            prefix: prefix.to_owned(),
        })
    }
}

impl TryFrom<String> for JobPrefix {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<JobPrefix> for String {
    fn from(job: JobPrefix) -> Self {
        format!("{}:{}", job.tenant.as_str(), job.prefix)
    }
}
