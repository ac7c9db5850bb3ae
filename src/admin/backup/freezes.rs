//! The freezes of a restored cluster, which the operator has to compare with the current ones.

use evermind_client::{Client, Error, Freeze};
use evermind_lock::freeze::FreezeView;
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::table::TableView;
use evermind_process::say;
use serde::Serialize;

use super::long_locks::{LISTED_MAX, say_table};
use crate::cli::freezes::{HEADER, row};

/// A freeze from a backup, with its tenant.
#[derive(Serialize)]
struct Restored {
    #[serde(rename = "identity")]
    tenant: String,
    #[serde(flatten)]
    freeze: Freeze,
}

/// The number of freezes, and the first [`LISTED_MAX`] by tenant.
#[derive(Default, Serialize)]
pub(crate) struct Freezes {
    count: usize,
    #[serde(rename = "freezes")]
    first: Vec<Restored>,
}

impl Freezes {
    pub(super) fn of_table(table: &TableView) -> Self {
        let mut all = Self::default();
        for (tenant, view) in table.freezes() {
            all.add(tenant.as_str(), from_view(&view));
        }
        all
    }

    pub(crate) async fn of_cluster(operator: &Client) -> Result<Self, Error> {
        let mut all = Self::default();
        for tenant in operator.all_freezes().await? {
            for freeze in tenant.freezes {
                all.add(&tenant.identity, freeze);
            }
        }
        Ok(all)
    }

    fn add(&mut self, tenant: &str, freeze: Freeze) {
        self.count += 1;
        if self.first.len() < LISTED_MAX {
            let tenant = tenant.to_owned();
            self.first.push(Restored { tenant, freeze });
        }
    }

    /// Lists the freezes on stderr, and warns of those that were added after `made`.
    pub(crate) fn warn(&self, made: &str) {
        let header = [&["TENANT"][..], &HEADER[..]].concat();
        let row = |it: &Restored| [vec![it.tenant.clone()], row(&it.freeze)].concat();
        let rows: Vec<_> = self.first.iter().map(row).collect();
        say_table("freezes", &header, &rows, self.count);
        say!("warning: freezes that were added or changed after {made} are lost");
        say!("hint: repeat `evermind freeze add` before the hold-off ends");
    }
}

fn from_view(view: &FreezeView) -> Freeze {
    let (text, is_prefix) = (view.target.text(), view.target.is_prefix());
    let no_expiry = view.expires_in_ms == NO_EXPIRY;
    Freeze {
        id: view.id.to_string(),
        key: (!is_prefix).then(|| text.to_owned()),
        prefix: is_prefix.then(|| text.to_owned()),
        reason: view.reason.as_str().to_owned(),
        owner: view.owner.as_ref().map(|owner| owner.as_str().to_owned()),
        frozen_for_ms: view.age_ms,
        expires_in_ms: (!no_expiry).then_some(view.expires_in_ms),
        no_expiry,
    }
}
