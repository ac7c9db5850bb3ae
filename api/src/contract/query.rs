//! Query parameters, and lock keys in paths.

use data_encoding::HEXLOWER_PERMISSIVE;
use evermind_lock::command::LicenceId;
use evermind_lock::names::{Key, Reason, TenantId};
use evermind_lock::search::{SEARCH_BYTES_MAX, SEARCH_WORDS_MAX, Search};
use evermind_lock::view::LockFilter;
use evermind_raft::api::Consistency;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};

use super::decode::{self, Source, percent_decode};
use super::ids::parse_licence_id;
use super::problem::Problem;

pub(crate) const PAGE_DEFAULT: usize = 100;
pub(crate) const PAGE_MAX: usize = 1000;
/// The number of licences or audit events that a search copies from the lock table at a time.
pub(crate) const SCAN_STEP: usize = 256;

const CURSOR: &str = "the cursor of the previous page";

/// The query of `GET /v1/locks/{key}` and `GET /admin/backup`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ConsistencyQuery {
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `GET /v1/locks`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "LocksParameters")]
pub(crate) enum LocksQuery {
    /// A query for the single lock that the `key` parameter names. This form exists because the
    /// path `/v1/locks/{key}` does not work for every key: clients and proxies resolve `.` and
    /// `..`, and proxies decode `%2F`.
    One(Key, Consistency),
    Page(LocksPageQuery),
}

#[derive(Debug)]
pub(crate) struct LocksPageQuery {
    pub(crate) filter: LockFilter,
    pub(crate) after: Option<Key>,
    pub(crate) limit: usize,
    pub(crate) consistency: Consistency,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LocksParameters {
    key: Option<Key>,
    prefix: Option<String>,
    #[serde(default, deserialize_with = "search")]
    search: Search,
    #[serde(default)]
    closed: bool,
    #[serde(default)]
    waiters: bool,
    cursor: Option<String>,
    /// The page size, or 0 if the parameter is missing.
    #[serde(default, deserialize_with = "limit")]
    limit: usize,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    consistency: Consistency,
}

impl TryFrom<LocksParameters> for LocksQuery {
    type Error = String;

    fn try_from(given: LocksParameters) -> Result<Self, String> {
        let limit = Some(given.limit).filter(|limit| *limit > 0);
        let after = |text: String| parse_cursor(&text).ok_or(format!("cursor must be {CURSOR}"));
        let has_filter = !given.search.is_empty() || given.closed || given.waiters;
        match (given.key, given.prefix, given.cursor, limit) {
            (Some(_), ..) if has_filter => {
                Err("`key` does not allow `search`, `closed` or `waiters`".into())
            }
            (Some(key), None, None, None) => Ok(Self::One(key, given.consistency)),
            (Some(_), ..) => Err("`key` does not allow `prefix`, `cursor` or `limit`".into()),
            (None, prefix, cursor, _) => Ok(Self::Page(LocksPageQuery {
                filter: LockFilter {
                    prefix: prefix.unwrap_or_default(),
                    search: given.search,
                    is_closed_only: given.closed,
                    long_except: None,
                    has_queues: given.waiters,
                },
                after: cursor.map(after).transpose()?,
                limit: limit.unwrap_or(PAGE_DEFAULT),
                consistency: given.consistency,
            })),
        }
    }
}

/// The lock key in the query of a lock administration route. Other parameters are ignored.
#[derive(Debug, Deserialize)]
pub(crate) struct KeyQuery {
    pub(crate) key: Option<Key>,
}

/// The query of `GET /v1/waiters`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WaitersQuery {
    /// Allows the parameter `key`, which [`KeyQuery`] reads.
    #[serde(rename = "key")]
    _key: Option<IgnoredAny>,
    /// The ticket (queue sequence number) of the last waiter on the previous page. Tickets start at
    /// 1.
    #[serde(default, rename = "cursor")]
    pub(crate) after: u64,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    pub(crate) limit: usize,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `GET /v1/blockers`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BlockersQuery {
    /// Allows the parameter `key`, which [`KeyQuery`] reads.
    #[serde(rename = "key")]
    _key: Option<IgnoredAny>,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `GET /v1/freezes`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FreezesQuery {
    pub(crate) key: Option<Key>,
    pub(crate) prefix: Option<String>,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `GET /admin/freezes`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AllFreezesQuery {
    /// The last tenant of the previous page.
    #[serde(rename = "cursor")]
    pub(crate) after: Option<TenantId>,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `GET /admin/deadlocks`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeadlocksQuery {
    #[serde(rename = "identity")]
    pub(crate) tenant: Option<TenantId>,
    /// The last tenant that the previous page has searched.
    #[serde(rename = "cursor")]
    pub(crate) after: Option<TenantId>,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `GET /v1/sessions` and `GET /admin/sessions`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SessionsQuery {
    /// The tenant whose sessions are listed. Only an operator can set this parameter.
    #[serde(rename = "identity")]
    pub(crate) tenant: Option<TenantId>,
    /// The tenant and the number of the last session on the previous page.
    #[serde(default, rename = "cursor", deserialize_with = "parse_session_cursor")]
    pub(crate) after: Option<(TenantId, u64)>,
    #[serde(default, deserialize_with = "search")]
    pub(crate) search: Search,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    pub(crate) limit: usize,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
}

/// The query of `DELETE /v1/locks`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ForceQuery {
    /// Allows the parameter `key`, which [`KeyQuery`] reads.
    #[serde(rename = "key")]
    _key: Option<IgnoredAny>,
    pub(crate) fencing_token: u64,
    reason: Option<String>,
    #[serde(default)]
    pub(crate) immediate: bool,
}

/// The query of `DELETE /v1/sessions/{name}`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ForceCloseQuery {
    #[serde(default)]
    pub(crate) immediate: bool,
}

impl ForceQuery {
    /// Returns the reason that the caller gave for a forced release: the `reason` query parameter,
    /// or else the `reason` field of `body`. Both are optional, and `body` may be empty.
    pub(crate) fn reason(self, body: &[u8]) -> Result<Reason, Problem> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Body {
            reason: Option<String>,
        }
        let mut text = self.reason;
        if text.is_none() && !body.is_empty() {
            text = decode::object::<Body>(body, Source::Body)?.reason;
        }
        Reason::new(text.as_deref().unwrap_or("no reason given"))
            .map_err(|error| Problem::invalid_name("reason", &error))
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LicencesQuery {
    #[serde(default, rename = "cursor", deserialize_with = "licence_cursor")]
    pub(crate) after: Option<LicenceId>,
    #[serde(default, rename = "keys")]
    pub(crate) has_keys: bool,
    #[serde(default, deserialize_with = "search")]
    pub(crate) search: Search,
    #[serde(default = "linearizable", deserialize_with = "consistency")]
    pub(crate) consistency: Consistency,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    pub(crate) limit: usize,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuditQuery {
    /// The id of the last event that the client has. `None` selects the newest events.
    pub(crate) after: Option<u64>,
    /// The id of the oldest event on the previous page.
    #[serde(default, rename = "cursor", deserialize_with = "audit_cursor")]
    pub(crate) before: Option<u64>,
    #[serde(default, deserialize_with = "search")]
    pub(crate) search: Search,
    #[serde(default = "default_limit", deserialize_with = "limit")]
    pub(crate) limit: usize,
}

pub(crate) fn key_in_path(segment: &str) -> Result<Key, Problem> {
    let text = percent_decode(segment)
        .ok_or_else(|| Problem::invalid("key must be percent-encoded UTF-8"))?;
    Key::new(&text).map_err(|error| Problem::invalid_name("key", &error))
}

fn parse_cursor(cursor: &str) -> Option<Key> {
    let bytes = HEXLOWER_PERMISSIVE.decode(cursor.as_bytes()).ok()?;
    Key::new(str::from_utf8(&bytes).ok()?).ok()
}

/// Deserializes a parameter with `parse`. `expected` completes the error "NAME must be …".
pub(crate) fn parameter<'de, D: Deserializer<'de>, T>(
    input: D,
    expected: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, D::Error> {
    let parsed = parse(&String::deserialize(input)?);
    parsed.ok_or_else(|| D::Error::custom(format_args!("must be {expected}")))
}

fn licence_cursor<'de, D: Deserializer<'de>>(input: D) -> Result<Option<LicenceId>, D::Error> {
    parameter(input, CURSOR, parse_licence_id).map(Some)
}

fn audit_cursor<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    parameter(input, CURSOR, |text| text.parse().ok()).map(Some)
}

pub(crate) fn search<'de, D: Deserializer<'de>>(input: D) -> Result<Search, D::Error> {
    let expected = format!("at most {SEARCH_WORDS_MAX} words and {SEARCH_BYTES_MAX} bytes");
    parameter(input, &expected, Search::new)
}

/// Returns the cursor of the page after this session. It is opaque to clients.
pub(super) fn session_cursor((tenant, number): &(TenantId, u64)) -> String {
    format!("{tenant}.{number}")
}

fn parse_session_cursor<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<(TenantId, u64)>, D::Error> {
    let parse = |text: &str| {
        let (tenant, number) = text.split_once('.')?;
        Some((TenantId::new(tenant).ok()?, number.parse().ok()?))
    };
    parameter(input, CURSOR, parse).map(Some)
}

pub(crate) fn default_limit() -> usize {
    PAGE_DEFAULT
}

pub(crate) fn limit<'de, D: Deserializer<'de>>(input: D) -> Result<usize, D::Error> {
    parameter(
        input,
        &format!("a whole number from 1 to {PAGE_MAX}"),
        |text| {
            let limit = text.parse().ok().filter(|_| !text.starts_with('+'));
            limit.filter(|limit| (1..=PAGE_MAX).contains(limit))
        },
    )
}

fn linearizable() -> Consistency {
    Consistency::Linearizable
}

fn consistency<'de, D: Deserializer<'de>>(input: D) -> Result<Consistency, D::Error> {
    parameter(input, "linearizable or stale", |text| match text {
        "linearizable" => Some(Consistency::Linearizable),
        "stale" => Some(Consistency::Stale),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::ids::cursor;

    #[test]
    fn a_cursor_leads_back_to_its_key() {
        for text in ["a", "a/b c", "ключ", "%2F"] {
            let key = Key::new(text).unwrap();
            assert_eq!(parse_cursor(&cursor(&key)).unwrap(), key);
        }
        for wrong in ["", "6", "6g", "ff", "00", "é"] {
            assert!(parse_cursor(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn a_key_in_a_path_is_percent_encoded() {
        assert_eq!(key_in_path("a%2Fb+c%20d").unwrap().as_str(), "a/b+c d");
        for wrong in ["%", "%2", "%zz", "%ff", "%00", "%+1"] {
            assert!(key_in_path(wrong).is_err(), "{wrong}");
        }
    }
}
