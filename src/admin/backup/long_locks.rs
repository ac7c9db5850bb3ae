//! The leases above 24 h of a restored cluster. The hold-off does not cover them, so the operator
//! has to compare them with the locks that should be held.

use std::collections::BTreeSet;

use evermind_client::{Client, Error, LONG_LEASE_MS_MAX};
use evermind_lock::limits::{LEASE_MS_MAX, NO_EXPIRY};
use evermind_lock::table::TableView;
use evermind_process::say;
use serde::Serialize;

use crate::cli::lock_text::reason;
use crate::cli::tenant::all_licences;
use crate::cli::{duration, table};

pub(super) const LISTED_MAX: usize = 100;
const PAGE_SIZE: u32 = 1_000;

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
struct LongLock {
    #[serde(rename = "identity")]
    tenant: String,
    key: String,
    #[serde(rename = "expiresIn")]
    expires_in_ms: u64,
    no_expiry: bool,
    owner: Option<String>,
    reason: Option<String>,
}

/// The number of long locks, and the first [`LISTED_MAX`] by tenant and key.
#[derive(Default, Serialize)]
pub(crate) struct LongLocks {
    count: usize,
    locks: BTreeSet<LongLock>,
}

impl LongLocks {
    pub(super) fn of_table(table: &TableView) -> Self {
        let mut all = Self::default();
        for (resource, grant) in table.long_locks() {
            let metadata = grant.description.metadata;
            let metadata = metadata.and_then(|json| serde_json::from_str(json.as_str()).ok());
            all.add(LongLock {
                tenant: resource.tenant.as_str().to_owned(),
                key: resource.key.as_str().to_owned(),
                expires_in_ms: grant.expires_in_ms.min(LONG_LEASE_MS_MAX),
                no_expiry: grant.expires_in_ms == NO_EXPIRY,
                owner: grant.description.owner.map(|it| it.as_str().to_owned()),
                reason: reason(metadata.as_ref()),
            });
        }
        all
    }

    /// Reads a running cluster, because loading its backup would need as much memory as a node.
    pub(crate) async fn of_cluster(operator: &Client) -> Result<Self, Error> {
        let mut all = Self::default();
        for tenant in &tenants(operator).await? {
            all.add_tenant(operator, tenant).await?;
        }
        Ok(all)
    }

    async fn add_tenant(&mut self, operator: &Client, tenant: &str) -> Result<(), Error> {
        let mut cursor = None;
        loop {
            let page =
                operator.list_of(Some(tenant), "", cursor.as_deref(), Some(PAGE_SIZE), false);
            let page = page.await?.value;
            let locks = page.locks.into_iter();
            for lock in locks.filter(|lock| lock.expires_in_ms > LEASE_MS_MAX) {
                self.add(LongLock {
                    tenant: tenant.to_owned(),
                    key: lock.key,
                    expires_in_ms: lock.expires_in_ms,
                    no_expiry: lock.no_expiry,
                    owner: lock.owner,
                    reason: reason(lock.metadata.as_ref()),
                });
            }
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    fn add(&mut self, lock: LongLock) {
        self.count += 1;
        self.locks.insert(lock);
        if self.locks.len() > LISTED_MAX {
            self.locks.pop_last();
        }
    }

    /// Lists the locks on stderr, and warns of the locks that were acquired after `made`.
    pub(crate) fn warn(&self, made: &str) {
        let header = ["TENANT", "KEY", "LEFT", "OWNER", "REASON"];
        let rows: Vec<_> = self.locks.iter().map(LongLock::row).collect();
        say_table("long locks", &header, &rows, self.count);
        say!(
            "warning: leases above 24h that began after {made} are lost, and the hold-off does not cover them"
        );
        say!("hint: freeze their keys with `evermind freeze add` until their holders have stopped");
    }
}

/// Returns the tenants of all licences.
async fn tenants(operator: &Client) -> Result<BTreeSet<String>, Error> {
    let (_, licences) = all_licences(operator).await?;
    Ok(licences.into_iter().map(|it| it.identity).collect())
}

/// Lists the first of `count` restored things on stderr, if there are any.
pub(super) fn say_table(things: &str, header: &[&str], rows: &[Vec<String>], count: usize) {
    if count == 0 {
        return;
    }
    say!("these {things} are restored, even if they have ended since:");
    for line in table::render(header, rows).lines() {
        say!("  {line}");
    }
    if count > rows.len() {
        say!("  and {} more", count - rows.len());
    }
}

impl LongLock {
    fn row(&self) -> Vec<String> {
        let shown = |text: &Option<String>| text.as_deref().unwrap_or("-").to_owned();
        vec![
            self.tenant.clone(),
            self.key.clone(),
            duration::left(self.expires_in_ms, self.no_expiry),
            shown(&self.owner),
            shown(&self.reason),
        ]
    }
}
