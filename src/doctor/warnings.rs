//! Reports a stuck queue, and the credentials that will soon expire.

use evermind_client::{Client, Expiry, LongWait};

use super::finding::Finding;
use crate::cli::{duration, shell};

/// The wait that gets a warning, as in the shipped alert.
const WAIT_MS: u64 = 180_000;
/// The time before an expiry from which it gets a warning, as in the shipped alerts.
const NOTICE_MS: u64 = 7 * 86_400_000;

pub(super) async fn check(client: &Client, is_operator: bool) -> Vec<Finding> {
    match client.warnings(is_operator).await {
        Ok(response) => {
            let warnings = response.value;
            let wait = warnings.longest_wait.as_ref().and_then(long_wait);
            let expiries = warnings.expiries.iter().filter_map(expiry);
            wait.into_iter().chain(expiries).collect()
        }
        Err(error) => {
            let what = "the waits and the credentials";
            let hint = "run `evermind lock list` and `evermind keys list`";
            vec![Finding::unchecked("queues", what, &error, hint)]
        }
    }
}

fn long_wait(wait: &LongWait) -> Option<Finding> {
    if wait.waited_ms < WAIT_MS {
        return None;
    }
    let (verb, command) = if wait.ended {
        ("recently waited", "history")
    } else {
        ("has been waiting", "show")
    };
    let tenant = wait.identity.as_ref();
    let message = format!(
        "{} {verb} {} for {:?}{}",
        wait.owner.as_deref().unwrap_or("a request"),
        duration::show(wait.waited_ms),
        wait.key,
        tenant.map_or_default(|tenant| format!(" of {tenant}")),
    );
    let hint = format!(
        "`evermind lock {command}{} -- {}` names the holder",
        tenant.map_or_default(|tenant| format!(" --tenant {}", shell::quote(tenant))),
        shell::quote(&wait.key),
    );
    Some(Finding::warning("queues", message, hint))
}

fn expiry(expiry: &Expiry) -> Option<Finding> {
    let when = match expiry.expires_in_ms {
        NOTICE_MS.. => return None,
        0 => "has expired".to_owned(),
        ms => format!("expires in {}", duration::show(ms)),
    };
    let licence = &expiry.licence;
    let name = (expiry.name.as_ref()).map_or_default(|name| format!(" ({name})"));
    let (what, hint) = match &expiry.api_key {
        Some(key) => (
            format!("the API key {key}{name} of {licence}"),
            format!(
                "give its clients a new key, and then run `evermind keys delete {key}` with the licence key, or with the admin token and `--licence {licence}`"
            ),
        ),
        None => (
            format!("the licence {licence}{name}"),
            format!(
                "an operator renews it with `evermind licences update {licence} --expires DATE`"
            ),
        ),
    };
    let message = format!("{what} was used recently, and {when}");
    Some(Finding::warning("credentials", message, hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::Severity;

    #[test]
    fn a_wait_of_three_minutes_is_a_warning_that_names_its_lock() {
        let wait = |waited_ms| LongWait {
            identity: Some("web".to_owned()),
            key: "deploy/a b".to_owned(),
            owner: Some("ci #7".to_owned()),
            waited_ms,
            ended: false,
        };
        assert_eq!(long_wait(&wait(179_999)), None);
        let finding = long_wait(&wait(180_000)).unwrap();
        assert_eq!(finding.severity, Severity::Warning);
        assert!(finding.message.starts_with("ci #7 has been waiting 3"));
        assert_eq!(
            finding.hint.unwrap(),
            "`evermind lock show --tenant web -- 'deploy/a b'` names the holder"
        );
    }

    #[test]
    fn only_an_expiry_within_a_week_is_a_warning() {
        let message = |expires_in_ms| {
            let licence = Expiry {
                licence: "lic_2".to_owned(),
                api_key: None,
                name: Some("web".to_owned()),
                expires_in_ms,
            };
            expiry(&licence).map(|finding| finding.message)
        };
        assert_eq!(message(NOTICE_MS), None);
        assert!(message(NOTICE_MS - 1).unwrap().contains("expires in"));
        assert_eq!(
            message(0).unwrap(),
            "the licence lic_2 (web) was used recently, and has expired"
        );
    }
}
