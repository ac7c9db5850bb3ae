//! Licences as text.

use std::fmt::Write as _;

use evermind_client::{ApiKeyInfo, LicenceInfo, TrustRule, UsageInfo};
use evermind_process::escape;

use crate::cli::table;

const NONE: &str = "-";

pub(super) fn list(licences: &[LicenceInfo]) -> String {
    let header = [
        "ID", "NAME", "TENANT", "STATUS", "USED", "QUOTA", "PERIOD", "EXPIRES",
    ];
    let row = |licence: &LicenceInfo| {
        vec![
            licence.id.clone(),
            licence.name.clone(),
            licence.identity.clone(),
            licence.status.to_string(),
            licence.used.to_string(),
            (licence.limit).map_or_else(|| NONE.to_owned(), |limit| limit.to_string()),
            licence.period.to_string(),
            time(licence.expires.as_deref(), NONE),
        ]
    };
    table::render(&header, &licences.iter().map(row).collect::<Vec<_>>())
}

pub(super) fn show(licence: &LicenceInfo, usage: &UsageInfo) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: &str| {
        let value = escape::line(value);
        writeln!(text, "{name:<9} {value}").expect("writing to a string cannot fail");
    };
    let kind = if licence.built_in {
        " (built-in, for the bootstrap API key)"
    } else {
        ""
    };
    line("licence", &format!("{}{kind}", licence.id));
    line("name", &licence.name);
    line("tenant", &licence.identity);
    line("status", licence.status.as_str());
    line("created", &time(licence.created.as_deref(), NONE));
    line("expires", &time(licence.expires.as_deref(), "never"));
    if let Some(revoked) = &licence.revoked {
        line("revoked", &time(Some(revoked), NONE));
    }
    let of_limit = usage
        .limit
        .map_or_else(String::new, |limit| format!(" of {limit}"));
    let since = time(usage.period_start.as_deref(), NONE);
    line(
        "attempts",
        &format!("{}{of_limit} since {since}", usage.used),
    );
    if let Some(forecast) = usage.forecast {
        let end = time(usage.period_end.as_deref(), NONE);
        let over = usage.limit.is_some_and(|limit| forecast > limit);
        let over = if over { ", over the quota" } else { "" };
        line("forecast", &format!("{forecast} by {end}{over}"));
    }
    for past in &usage.previous {
        let since = time(past.period_start.as_deref(), NONE);
        line(
            "previous",
            &format!("{} in the period starting {since}", past.used),
        );
    }
    text.push('\n');
    text.push_str(&key_table(licence));
    text
}

pub(crate) fn key_table(licence: &LicenceInfo) -> String {
    let keys = licence.keys.as_deref().unwrap_or_default();
    if keys.is_empty() {
        return "this licence has no API keys\n".to_owned();
    }
    let row = |key: &ApiKeyInfo| {
        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| NONE.to_owned());
        let may = if key.permissions.is_empty() {
            "acquire read".to_owned()
        } else {
            key.permissions.join(" ")
        };
        vec![
            key.id.clone(),
            or_dash(&key.name),
            time(key.created.as_deref(), NONE),
            time(key.last_used.as_deref(), "never"),
            time(key.expires.as_deref(), "never"),
            may,
            or_dash(&key.prefix),
        ]
    };
    let rows: Vec<_> = keys.iter().map(row).collect();
    let header = [
        "API KEY",
        "NAME",
        "CREATED",
        "LAST USED",
        "EXPIRES",
        "PERMISSIONS",
        "PREFIX",
    ];
    table::render(&header, &rows) + &rule_table(keys)
}

/// Returns the trust rules as a table after an empty line, or nothing if there are none.
fn rule_table(keys: &[ApiKeyInfo]) -> String {
    let row = |id: &str, rule: &TrustRule| {
        let source = match (&rule.jwks, &rule.ca) {
            (Some(_), _) => "inline",
            (None, Some(_)) => "discovery, own CA",
            (None, None) => "discovery",
        };
        let mut patterns = vec![format!("sub={}", rule.subject)];
        patterns.extend((rule.claims.iter()).map(|(name, pattern)| format!("{name}={pattern}")));
        let cells = [
            id,
            &rule.issuer,
            &rule.audience,
            source,
            &patterns.join(" "),
        ];
        cells.map(str::to_owned).to_vec()
    };
    let rows: Vec<_> = (keys.iter())
        .filter_map(|key| Some(row(&key.id, key.trust_rule.as_ref()?)))
        .collect();
    if rows.is_empty() {
        return String::new();
    }
    let header = ["TRUST RULE", "ISSUER", "AUDIENCE", "SIGNING KEYS", "CLAIMS"];
    format!("\n{}", table::render(&header, &rows))
}

/// Shortens an RFC 3339 time: `2027-01-31` for midnight, else `2027-01-31 12:00:05Z` without
/// fractions of a second. `absent` is shown for a missing time.
fn time(text: Option<&str>, absent: &str) -> String {
    let Some(text) = text else {
        return absent.to_owned();
    };
    match text.strip_suffix('Z').and_then(|text| text.split_once('T')) {
        Some((date, "00:00:00")) => date.to_owned(),
        Some((date, clock)) => {
            let seconds = clock.split_once('.').map_or(clock, |(seconds, _)| seconds);
            format!("{date} {seconds}Z")
        }
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn licence() -> LicenceInfo {
        serde_json::from_value(json!({
            "id": "lic_2", "name": "team a", "identity": "id-1", "status": "active",
            "builtIn": false, "limit": 1000, "period": "month", "used": 12,
            "periodStart": "2026-11-01T00:00:00Z", "created": "2026-11-24T15:51:37.5Z",
            "expires": null, "revoked": null, "apiKeys": 2,
            "keys": [
                {"id": "key_3", "created": "2026-11-24T15:52:00Z", "lastUsed": null},
                {"id": "key_4", "created": "2026-11-25T00:00:00Z", "lastUsed": "2026-11-26T01:02:03.004Z",
                 "name": "worker", "expires": "2027-01-31T00:00:00Z", "prefix": "jobs/", "permissions": ["acquire"]},
            ],
        }))
        .unwrap()
    }

    #[test]
    fn the_list_has_one_row_per_licence() {
        let mut other = licence();
        other.expires = Some("2027-01-31T00:00:00Z".into());
        other.limit = None;
        assert_eq!(
            list(&[licence(), other]),
            "ID     NAME    TENANT  STATUS  USED  QUOTA  PERIOD  EXPIRES\n\
             lic_2  team a  id-1    active  12    1000   month   -\n\
             lic_2  team a  id-1    active  12    -      month   2027-01-31\n"
        );
    }

    #[test]
    fn trust_rules_follow_the_keys() {
        let mut licence = licence();
        licence.keys.as_mut().unwrap()[1].trust_rule = Some(TrustRule {
            issuer: "https://ci".into(),
            audience: "locks".into(),
            subject: "repo:acme/*".into(),
            claims: [("ref".into(), "main".into())].into(),
            ..TrustRule::default()
        });
        assert_eq!(
            key_table(&licence).split_once("\n\n").unwrap().1,
            "TRUST RULE  ISSUER      AUDIENCE  SIGNING KEYS  CLAIMS\n\
             key_4       https://ci  locks     discovery     sub=repo:acme/* ref=main\n"
        );
    }

    #[test]
    fn a_licence_is_shown_with_its_usage_and_keys() {
        let usage = serde_json::from_value(json!({
            "used": 13, "limit": 1000, "periodStart": "2026-11-01T00:00:00Z",
            "periodEnd": "2026-12-01T00:00:00Z", "forecast": 1500,
            "previous": [{"periodStart": "2026-10-01T00:00:00Z", "used": 55}],
        }))
        .unwrap();
        assert_eq!(
            show(&licence(), &usage),
            "licence   lic_2\n\
             name      team a\n\
             tenant    id-1\n\
             status    active\n\
             created   2026-11-24 15:51:37Z\n\
             expires   never\n\
             attempts  13 of 1000 since 2026-11-01\n\
             forecast  1500 by 2026-12-01, over the quota\n\
             previous  55 in the period starting 2026-10-01\n\
             \n\
             API KEY  NAME    CREATED               LAST USED             EXPIRES     PERMISSIONS   PREFIX\n\
             key_3    -       2026-11-24 15:52:00Z  never                 never       acquire read  -\n\
             key_4    worker  2026-11-25            2026-11-26 01:02:03Z  2027-01-31  acquire       jobs/\n"
        );
    }
}
