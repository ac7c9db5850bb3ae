//! Converts licences and API keys between JSON and the state machine's types.

use std::sync::Arc;

use evermind_lock::command::{CreateLicence, KeyHash, LicenceId, UpdateLicence};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::{ApiKeyView, LicenceStatus, LicenceView, Period, Usage};
use evermind_lock::limits::ALLOWANCE_MAX;
use evermind_lock::names::{Key, KeyName, LicenceName, NameError, TenantId};
use evermind_lock::trust_rule::{TrustRule, TrustRules};
use evermind_protocol::{
    self as protocol, ApiKeyInfo, ApiKeyRequest, CreateLicenceRequest, IssueApiKeyRequest,
    LicenceInfo, PastUsage, UpdateLicenceRequest, UsageInfo,
};

use super::dates::{self, DATE_FORMS};
use super::decode::in_range;
use super::ids::{key_id, licence_id};
use super::problem::Problem;
use super::secrets::{is_secret, new_tenant};
use super::trust_rules::trust_rule_info;

const PERMISSION_WORDS: [(&str, Permission); 5] = [
    ("acquire", Permission::Acquire),
    ("read", Permission::Read),
    ("force", Permission::Force),
    ("long_lease", Permission::LongLease),
    ("freeze", Permission::Freeze),
];

/// The minimum elapsed time that a usage forecast assumes, so that early noise is not extrapolated.
const FORECAST_FROM_MS: u64 = 3_600_000;

/// Checks the syntax of the secret in the field `name`.
pub(crate) fn check_secret(name: &str, text: &str) -> Result<(), Problem> {
    let invalid = || Problem::invalid(format!("{name} must be 1 to 256 visible ASCII characters"));
    is_secret(text.as_bytes()).then_some(()).ok_or_else(invalid)
}

/// Validates a request for an API key. `now_ms` is this node's wall clock, in ms since 1970.
pub(crate) fn key_terms(request: &ApiKeyRequest, now_ms: u64) -> Result<KeyTerms, Problem> {
    check_secret("licenceKey", &request.licence_key)?;
    let ApiKeyRequest {
        name,
        expires,
        prefix,
        permissions,
        soft_fail,
        ..
    } = request.clone();
    issued_terms(
        &IssueApiKeyRequest {
            name,
            expires,
            prefix,
            permissions,
            soft_fail,
        },
        now_ms,
    )
}

/// Like [`key_terms`], for the request of an operator.
pub(crate) fn issued_terms(request: &IssueApiKeyRequest, now_ms: u64) -> Result<KeyTerms, Problem> {
    let words = request.permissions.as_deref();
    Ok(KeyTerms {
        name: optional_name("name", request.name.as_deref(), KeyName::new)?,
        prefix: optional_name("prefix", request.prefix.as_deref(), Key::new)?,
        expires_ms: expiry(request.expires.as_deref(), now_ms)?,
        permissions: words.map_or(Ok(Permissions::DEFAULT), permissions)?,
    })
}

/// Validates a request for a licence, and generates a tenant id if the request has none.
pub(crate) fn new_licence(
    request: &CreateLicenceRequest,
    key: KeyHash,
    now_ms: u64,
) -> Result<CreateLicence, Problem> {
    let tenant = request.identity.clone().map_or_else(new_tenant, Ok)?;
    let tenant = TenantId::new(&tenant);
    let name = LicenceName::new(&request.name);
    Ok(CreateLicence {
        name: name.map_err(|error| Problem::invalid_name("name", &error))?,
        tenant: tenant.map_err(|error| Problem::invalid(format!("identity: {error}")))?,
        key,
        limit: quota(request.limit)?,
        period: match request.period {
            None | Some(protocol::Period::Month) => Period::Month,
            Some(protocol::Period::None) => Period::None,
            Some(_) => return Err(Problem::invalid("period must be month or none")),
        },
        expires_ms: expiry(request.expires.as_deref(), now_ms)?,
    })
}

pub(crate) fn licence_update(
    request: &UpdateLicenceRequest,
    licence: LicenceId,
    now_ms: u64,
) -> Result<UpdateLicence, Problem> {
    if request.name.is_none() && request.limit.is_none() && request.expires.is_none() {
        return Err(Problem::invalid("`name`, `limit` or `expires` is required"));
    }
    let expires = request.expires.as_ref().map(Option::as_deref);
    Ok(UpdateLicence {
        licence,
        name: optional_name("name", request.name.as_deref(), LicenceName::new)?,
        limit: request.limit.map(quota).transpose()?,
        expires_ms: expires.map(|text| expiry(text, now_ms)).transpose()?,
    })
}

pub(crate) fn optional_name<T>(
    field: &str,
    text: Option<&str>,
    new: fn(&str) -> Result<T, NameError>,
) -> Result<Option<T>, Problem> {
    let name = text.map(new).transpose();
    name.map_err(|error| Problem::invalid_name(field, &error))
}

fn permissions(words: &[String]) -> Result<Permissions, Problem> {
    const INVALID: &str = r#"permissions must be an array with any of "acquire", "read", "force", "long_lease" and "freeze""#;
    let parse = |word: &String| {
        let mut all = PERMISSION_WORDS.into_iter();
        all.find_map(|(known, permission)| (known == word).then_some(permission))
    };
    match words.iter().map(parse).collect::<Option<Vec<_>>>() {
        Some(parsed) if !parsed.is_empty() => Ok(Permissions::of(parsed)),
        _ => Err(Problem::invalid(INVALID)),
    }
}

fn quota(limit: Option<u64>) -> Result<Option<u64>, Problem> {
    let check = |limit| in_range("limit", limit, 0..=ALLOWANCE_MAX);
    limit.map(check).transpose()
}

fn expiry(text: Option<&str>, now_ms: u64) -> Result<Option<u64>, Problem> {
    match text.map(dates::parse) {
        Some(None) => Err(Problem::invalid(format!("expires must be {DATE_FORMS}"))),
        Some(Some(at_ms)) if at_ms <= now_ms => Err(Problem::invalid(
            "expires must be in the future, by the wall clock of this node",
        )),
        valid => Ok(valid.flatten()),
    }
}

/// The API keys of a licence, and the trust rules of the cluster.
pub(crate) struct LicenceKeys {
    pub(crate) keys: Vec<ApiKeyView>,
    pub(crate) rules: TrustRules,
    /// The trust rules whose issuers' keys this node has failed to fetch.
    pub(crate) failing: Vec<Arc<TrustRule>>,
}

pub(crate) fn licence_info(view: &LicenceView, keys: Option<&LicenceKeys>) -> LicenceInfo {
    LicenceInfo {
        id: licence_id(view.id),
        name: view.name.to_string(),
        identity: view.tenant.to_string(),
        status: match view.status {
            LicenceStatus::Active => protocol::LicenceStatus::Active,
            LicenceStatus::Expired => protocol::LicenceStatus::Expired,
            LicenceStatus::Revoked => protocol::LicenceStatus::Revoked,
        },
        built_in: view.is_built_in,
        limit: view.limit,
        period: match view.period {
            Period::Month => protocol::Period::Month,
            Period::None => protocol::Period::None,
        },
        used: view.usage.used,
        period_start: dates::format(view.usage.start_ms),
        created: dates::format(view.created_ms),
        expires: view.expires_ms.and_then(dates::format),
        revoked: view.revoked_ms.and_then(dates::format),
        api_keys: view.api_keys as u64,
        keys: keys.map(|all| {
            all.keys
                .iter()
                .map(|key| key_info(key, all, view.is_built_in))
                .collect()
        }),
    }
}

fn key_info(key: &ApiKeyView, all: &LicenceKeys, is_built_in: bool) -> ApiKeyInfo {
    let rule = all.rules.get(&key.id);
    let terms = key.terms.as_ref();
    let permissions = key_permissions(terms, is_built_in);
    ApiKeyInfo {
        id: key_id(key.id),
        created: dates::format(key.created_ms),
        last_used: key.used_ms.and_then(dates::format),
        name: terms.and_then(|terms| Some(terms.name.as_ref()?.to_string())),
        expires: terms.and_then(|terms| dates::format(terms.expires_ms?)),
        prefix: terms.and_then(|terms| Some(terms.prefix.as_ref()?.to_string())),
        permissions: permission_words(permissions).map(String::from).collect(),
        trust_rule: rule.map(|rule| trust_rule_info(rule)),
        failing: rule.is_some_and(|rule| all.failing.contains(rule)),
    }
}

pub(crate) fn usage_info(view: &LicenceView) -> UsageInfo {
    let usage = &view.usage;
    let previous = usage.past.iter().map(|past| PastUsage {
        period_start: dates::format(past.start_ms),
        used: past.used,
    });
    UsageInfo {
        used: usage.used,
        limit: view.limit,
        period_start: dates::format(usage.start_ms),
        period_end: usage.end_ms.and_then(dates::format),
        forecast: forecast(usage, view.created_ms, view.wall_ms),
        previous: previous.collect(),
    }
}

/// Projects the usage at the end of the period, from the average rate since the period started or
/// the licence was created. Returns `None` if the period never ends.
fn forecast(usage: &Usage, created_ms: u64, now_ms: u64) -> Option<u64> {
    let end_ms = usage.end_ms?;
    let since_ms = usage.start_ms.max(created_ms);
    let passed_ms = now_ms.saturating_sub(since_ms).max(FORECAST_FROM_MS);
    let left_ms = end_ms.saturating_sub(now_ms);
    let more = u128::from(usage.used) * u128::from(left_ms) / u128::from(passed_ms);
    Some(
        usage
            .used
            .saturating_add(u64::try_from(more).unwrap_or(u64::MAX)),
    )
}

/// Returns the permissions of an API key. `is_built_in` describes its licence.
pub(crate) fn key_permissions(terms: Option<&KeyTerms>, is_built_in: bool) -> Permissions {
    match terms {
        Some(terms) => terms.permissions,
        None if is_built_in => Permissions::CONFIGURED,
        None => Permissions::DEFAULT,
    }
}

pub(crate) fn permission_words(permissions: Permissions) -> impl Iterator<Item = &'static str> {
    let all = PERMISSION_WORDS.into_iter();
    let allowed = all.filter(move |(_, one)| permissions.allow(*one));
    allowed.map(|(word, _)| word)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn a_forecast_continues_the_rate() {
        let usage = Usage {
            start_ms: 0,
            end_ms: Some(30 * DAY_MS),
            used: 100,
            past: Vec::new(),
        };
        assert_eq!(forecast(&usage, 0, 10 * DAY_MS), Some(300));
        // Created on the fifth day: a hundred in five days.
        assert_eq!(forecast(&usage, 5 * DAY_MS, 10 * DAY_MS), Some(500));
        // After one second, the usage is averaged over a whole hour.
        assert_eq!(forecast(&usage, 0, 1_000), Some(100 + 100 * 30 * 24 - 1));
        assert_eq!(forecast(&usage, 0, 31 * DAY_MS), Some(100));
        let endless = Usage {
            end_ms: None,
            ..usage
        };
        assert_eq!(forecast(&endless, 0, DAY_MS), None);
    }
}
