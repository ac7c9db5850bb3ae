//! Keys in paths, and the parameters of queries.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use evermind_lock::command::LicenceId;
use evermind_lock::names::{Key, NameError, Reason};
use evermind_raft::api::Consistency;

use super::fields::read_body;
use super::ids::parse_licence_id;
use super::problem::Problem;

/// The default number of entries on a page.
pub(crate) const PAGE_DEFAULT: usize = 100;
/// The largest number of entries on a page.
pub(crate) const PAGE_MAX: usize = 1000;

pub(super) const KEY: &str = "key";
const INVALID_CURSOR: &str = "cursor must be the one from the previous page";

/// The parameters of a route.
pub(crate) trait Parameters: Sized {
    fn read(query: Option<&str>) -> Result<Self, Problem>;
}

/// Of `GET /v1/locks/{key}`.
#[derive(Debug)]
pub(crate) struct LockQuery {
    pub(crate) consistency: Consistency,
}

impl LockQuery {
    pub(crate) const PARAMETERS: [&str; 1] = ["consistency"];
}

impl Parameters for LockQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [consistency] = parameters(query, &Self::PARAMETERS)?;
        Ok(Self {
            consistency: parse_consistency(consistency.as_deref())?,
        })
    }
}

/// Of `GET /v1/locks`.
#[derive(Debug)]
pub(crate) enum LocksQuery {
    /// One lock, by `key`. The path `/v1/locks/{key}` does not work for every key: clients and proxies resolve `.`
    /// and `..`, and proxies decode `%2F`.
    One(Key, Consistency),
    Page {
        prefix: String,
        after: Option<Key>,
        limit: usize,
        consistency: Consistency,
    },
}

impl LocksQuery {
    pub(crate) const PARAMETERS: [&str; 5] = [KEY, "prefix", "cursor", "limit", "consistency"];
}

impl Parameters for LocksQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [key, prefix, cursor, limit, consistency] = parameters(query, &Self::PARAMETERS)?;
        let consistency = parse_consistency(consistency.as_deref())?;
        let Some(key) = key else {
            return Ok(Self::Page {
                prefix: prefix.unwrap_or_default(),
                after: cursor.as_deref().map(parse_cursor).transpose()?,
                limit: parse_limit(limit.as_deref())?,
                consistency,
            });
        };
        let others = [("prefix", &prefix), ("cursor", &cursor), ("limit", &limit)];
        if let Some((name, _)) = others.iter().find(|(_, value)| value.is_some()) {
            return Err(Problem::invalid(format!(
                "key selects one lock, so {name} is not allowed with it"
            )));
        }
        let key = Key::new(&key).map_err(|error| Problem::invalid_name(KEY, &error))?;
        Ok(Self::One(key, consistency))
    }
}

/// Of `GET /v1/locks/{key}/waiters`.
#[derive(Debug)]
pub(crate) struct WaitersQuery {
    /// Tickets count from 1.
    pub(crate) after: u64,
    pub(crate) limit: usize,
    pub(crate) consistency: Consistency,
}

impl WaitersQuery {
    pub(crate) const PARAMETERS: [&str; 3] = ["cursor", "limit", "consistency"];
}

impl Parameters for WaitersQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [cursor, limit, consistency] = parameters(query, &Self::PARAMETERS)?;
        let after = cursor.map_or(Ok(0), |cursor| cursor.parse());
        Ok(Self {
            after: after.map_err(|_| Problem::invalid(INVALID_CURSOR))?,
            limit: parse_limit(limit.as_deref())?,
            consistency: parse_consistency(consistency.as_deref())?,
        })
    }
}

/// Of `DELETE /v1/locks/{key}`.
#[derive(Debug)]
pub(crate) struct ForceQuery {
    pub(crate) fencing_token: u64,
    reason: Option<String>,
}

impl ForceQuery {
    pub(crate) const PARAMETERS: [&str; 2] = ["fencingToken", "reason"];

    /// The reason in the query, or else in the body, which may be empty.
    pub(crate) fn reason(self, body: &[u8]) -> Result<Reason, Problem> {
        let mut text = self.reason;
        if text.is_none() && !body.is_empty() {
            text = read_body(body, &["reason"], |fields| {
                fields.only_known_once()?;
                Ok(fields
                    .optional_text("reason", &NameError::Reason)?
                    .map(String::from))
            })?;
        }
        Reason::new(text.as_deref().unwrap_or("no reason given"))
            .map_err(|error| Problem::invalid_name("reason", &error))
    }
}

impl Parameters for ForceQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [token, reason] = parameters(query, &Self::PARAMETERS)?;
        let token = token.and_then(|token| token.parse().ok());
        Ok(Self {
            fencing_token: token.ok_or_else(|| {
                Problem::invalid("fencingToken is required: that of the grant to end")
            })?,
            reason,
        })
    }
}

/// Of `GET /admin/licences`.
#[derive(Debug)]
pub(crate) struct LicencesQuery {
    pub(crate) after: Option<LicenceId>,
    pub(crate) limit: usize,
}

impl LicencesQuery {
    pub(crate) const PARAMETERS: [&str; 2] = ["cursor", "limit"];
}

impl Parameters for LicencesQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [cursor, limit] = parameters(query, &Self::PARAMETERS)?;
        let after = cursor.map(|cursor| {
            parse_licence_id(&cursor).ok_or_else(|| Problem::invalid(INVALID_CURSOR))
        });
        Ok(Self {
            after: after.transpose()?,
            limit: parse_limit(limit.as_deref())?,
        })
    }
}

/// The query of `GET /admin/audit`.
pub(crate) struct AuditQuery {
    /// The newest events if there is none.
    pub(crate) after: Option<u64>,
    pub(crate) limit: usize,
}

impl AuditQuery {
    pub(crate) const PARAMETERS: [&str; 2] = ["after", "limit"];
}

impl Parameters for AuditQuery {
    fn read(query: Option<&str>) -> Result<Self, Problem> {
        let [after, limit] = parameters(query, &Self::PARAMETERS)?;
        let after = after.map(|after| {
            let number = after.parse().ok();
            number.ok_or_else(|| Problem::invalid("after must be the id of an event, or 0"))
        });
        Ok(Self {
            after: after.transpose()?,
            limit: parse_limit(limit.as_deref())?,
        })
    }
}

/// Reads a percent-encoded key from a segment of a path.
pub(crate) fn key_in_path(segment: &str) -> Result<Key, Problem> {
    let text = decode(segment, Plus::Itself)
        .ok_or_else(|| Problem::invalid("key must be percent-encoded UTF-8"))?;
    Key::new(&text).map_err(|error| Problem::invalid_name(KEY, &error))
}

/// The cursor for the page after this key. Opaque to clients.
pub(crate) fn cursor(after: &Key) -> String {
    HEXLOWER.encode(after.as_str().as_bytes())
}

fn parse_cursor(cursor: &str) -> Result<Key, Problem> {
    let bytes = HEXLOWER_PERMISSIVE.decode(cursor.as_bytes()).ok();
    let key = bytes
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .and_then(|text| Key::new(&text).ok());
    key.ok_or_else(|| Problem::invalid(INVALID_CURSOR))
}

pub(super) fn parse_limit(text: Option<&str>) -> Result<usize, Problem> {
    let Some(text) = text else {
        return Ok(PAGE_DEFAULT);
    };
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    match text.parse() {
        Ok(limit) if digits && (1..=PAGE_MAX).contains(&limit) => Ok(limit),
        _ => Err(Problem::invalid(format!(
            "limit must be a whole number from 1 to {PAGE_MAX}"
        ))),
    }
}

fn parse_consistency(text: Option<&str>) -> Result<Consistency, Problem> {
    match text {
        None | Some("linearizable") => Ok(Consistency::Linearizable),
        Some("stale") => Ok(Consistency::Stale),
        Some(_) => Err(Problem::invalid(
            "consistency must be linearizable or stale",
        )),
    }
}

/// Returns the values of the parameters `names`. Fails on unknown and duplicate ones.
pub(super) fn parameters<const N: usize>(
    query: Option<&str>,
    names: &[&str; N],
) -> Result<[Option<String>; N], Problem> {
    let mut values = [const { None }; N];
    for pair in query
        .unwrap_or_default()
        .split('&')
        .filter(|pair| !pair.is_empty())
    {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let Some(at) = names.iter().position(|known| *known == name) else {
            return Err(Problem::invalid(format!(
                "unknown parameter in the query; allowed are {}",
                names.join(", ")
            )));
        };
        if values[at].is_some() {
            return Err(Problem::invalid(format!(
                "duplicate parameter {name} in the query"
            )));
        }
        let value = decode(value, Plus::Space)
            .ok_or_else(|| Problem::invalid(format!("{name} must be percent-encoded UTF-8")))?;
        values[at] = Some(value);
    }
    Ok(values)
}

/// The meaning of `+`: a space in a query, as HTML forms and `URLSearchParams` write it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plus {
    Itself,
    Space,
}

/// Decodes percent-encoding strictly: a library would let `%zz` and invalid UTF-8 pass as another key.
fn decode(text: &str, plus: Plus) -> Option<String> {
    let mut bytes = text.bytes();
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => hex(bytes.next()?)? << 4 | hex(bytes.next()?)?,
            b'+' if plus == Plus::Space => b' ',
            other => other,
        });
    }
    String::from_utf8(decoded).ok()
}

fn hex(digit: u8) -> Option<u8> {
    let value = char::from(digit).to_digit(16)?;
    u8::try_from(value).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_leads_back_to_its_key() {
        for text in ["a", "a/b c", "ключ", "%2F"] {
            let key = Key::new(text).unwrap();
            assert_eq!(parse_cursor(&cursor(&key)).unwrap(), key);
        }
        for wrong in ["", "6", "6g", "ff", "00", "é"] {
            assert!(parse_cursor(wrong).is_err(), "{wrong}");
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
