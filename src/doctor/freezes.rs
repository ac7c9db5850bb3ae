//! Reports the freezes in force, so that a forgotten freeze is noticed.

use std::iter::repeat;
use std::time::Duration;

use evermind_client::{Client, Error, Freeze, FreezeTarget};
use tokio::time::timeout;

use super::finding::{Finding, Severity};
use crate::cli::{duration, plural, shell};

const CHECK: &str = "freezes";
/// The age at which a freeze without an end gets a warning, as in `EvermindFreezeForgotten`.
const FORGOTTEN_MS: u64 = 24 * 3_600_000;
const TIMEOUT: Duration = Duration::from_secs(5);

/// A freeze and its tenant; `None` for the tenant of the API key.
type Found = (Option<String>, Freeze);

pub(super) async fn check(client: &Client, is_operator: bool) -> Option<Finding> {
    let hint = "run `evermind freeze list`";
    match timeout(TIMEOUT, read(client, is_operator)).await {
        Ok(Ok(freezes)) => oldest_freeze(&freezes),
        Ok(Err(error)) => Some(Finding::unchecked(CHECK, "the freezes", &error, hint)),
        Err(_) => {
            let seconds = TIMEOUT.as_secs();
            let message =
                format!("the freezes were not checked: listing them took more than {seconds} s");
            Some(Finding {
                severity: Severity::Note,
                ..Finding::warning(CHECK, message, hint)
            })
        }
    }
}

async fn read(client: &Client, is_operator: bool) -> Result<Vec<Found>, Error> {
    if !is_operator {
        let own = client.freezes(None, FreezeTarget::All).await?.value.freezes;
        return Ok(own.into_iter().map(|freeze| (None, freeze)).collect());
    }
    let tenants = client.all_freezes().await?.into_iter();
    let found = tenants.flat_map(|it| repeat(Some(it.identity)).zip(it.freezes));
    Ok(found.collect())
}

/// Describes the oldest freeze without an end, or else the oldest freeze.
fn oldest_freeze(freezes: &[Found]) -> Option<Finding> {
    let (tenant, freeze) = freezes
        .iter()
        .max_by_key(|(_, freeze)| (freeze.no_expiry, freeze.frozen_for_ms))?;
    let message = format!(
        "{} in force; {} has been frozen for {}{}: {}",
        plural::count(freezes.len(), "freeze"),
        freeze.target(),
        duration::show(freeze.frozen_for_ms),
        if freeze.no_expiry {
            ", with no end"
        } else {
            ""
        },
        freeze.reason,
    );
    let flag = tenant.as_ref().map_or_else(String::new, |tenant| {
        format!(" --tenant {}", shell::quote(tenant))
    });
    let hint = format!(
        "`evermind freeze list{flag}` names its owner, and `evermind freeze remove --id {}{flag}` ends it",
        shell::quote(&freeze.id)
    );
    let mut finding = Finding::warning(CHECK, message, hint);
    if !freeze.no_expiry || freeze.frozen_for_ms <= FORGOTTEN_MS {
        finding.severity = Severity::Note;
    }
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_freeze_without_an_end_is_a_warning() {
        let found = |frozen_for_ms, no_expiry: bool| {
            let freeze = Freeze {
                id: "sale".to_owned(),
                key: None,
                prefix: Some("deploy/".to_owned()),
                reason: "the sale".to_owned(),
                owner: None,
                frozen_for_ms,
                expires_in_ms: (!no_expiry).then_some(1),
                no_expiry,
            };
            (None, freeze)
        };
        let all = [
            found(9 * FORGOTTEN_MS, false),
            found(FORGOTTEN_MS, true),
            found(FORGOTTEN_MS + 1, true),
        ];
        let severity = |count: usize| oldest_freeze(&all[..count]).map(|finding| finding.severity);
        let note = Some(Severity::Note);
        assert_eq!(
            [0, 1, 2, 3].map(severity),
            [None, note, note, Some(Severity::Warning)]
        );
    }
}
