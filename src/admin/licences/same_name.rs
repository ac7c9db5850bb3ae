//! Warns if another licence has the name that was just given. Names need not be unique.
//!
//! The check runs after the change, so that if two operators use the same name concurrently, at
//! least one of them is warned.

use std::time::Duration;

use evermind_client::{Client, LicenceInfo, LicenceStatus};
use evermind_process::say;

use super::all_pages;

/// Timeout of the check for another licence with the same name. It is short, because the check only
/// adds a warning after a licence has been created or updated.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn warn(client: &Client, id: &str, name: &str) {
    let Ok(Ok((_, licences))) = tokio::time::timeout(TIMEOUT, all_pages(client)).await else {
        say!("warning: could not check whether another licence is named {name:?}");
        return;
    };
    if let Some(warning) = warning(id, name, &licences) {
        warning.lines().for_each(|line| say!("{line}"));
    }
}

/// Returns a warning if another licence, not counting revoked licences, is also named `name`.
fn warning(id: &str, name: &str, licences: &[LicenceInfo]) -> Option<String> {
    let mut others = licences.iter().filter(|licence| {
        licence.name == name && licence.id != id && licence.status != LicenceStatus::Revoked
    });
    let other = &others.next()?.id;
    let more = match others.count() {
        0 => String::new(),
        more => format!(" (and {more} more)"),
    };
    Some(format!(
        "warning: {other}{more} is also named {name:?}\n\
         hint: rename {id} with `evermind licences update {id} --name NAME`, or revoke the duplicate with `evermind licences revoke`"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn licence(id: &str, name: &str, status: &str) -> LicenceInfo {
        serde_json::from_value(json!({
            "id": id, "name": name, "identity": "id-1", "status": status, "builtIn": false,
            "limit": null, "period": "month", "used": 0, "periodStart": null, "created": null,
            "expires": null, "revoked": null, "apiKeys": 0,
        }))
        .unwrap()
    }

    #[test]
    fn a_licence_with_the_same_name_is_named() {
        let licences = [
            licence("lic_2", "a", "revoked"),
            licence("lic_3", "a", "expired"),
            licence("lic_4", "b", "active"),
            licence("lic_5", "a", "active"),
            licence("lic_6", "a", "active"),
        ];
        let text = warning("lic_6", "a", &licences).unwrap();
        assert!(text.starts_with("warning: lic_3 (and 1 more) is also named \"a\"\nhint: "));
        assert!(warning("lic_4", "b", &licences).is_none());
    }
}
