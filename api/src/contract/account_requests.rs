//! The bodies of requests about licences and API keys.

use evermind_lock::key_terms::{Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::limits::ALLOWANCE_MAX;
use evermind_lock::names::{IdentityId, Key, KeyName, LicenceName, NameError};
use utoipa::ToSchema;

use super::dates::{self, DATE_FORMS};
use super::fields::{Fields, SOFT_FAIL, read_body};
use super::problem::Problem;
use super::schema::{limit, optional_period};
use super::secrets::{SecretKind, is_secret};

const LICENCE_KEY: &str = "licenceKey";
const API_KEY: &str = "apiKey";
const NAME: &str = "name";
const IDENTITY: &str = "identity";
const LIMIT: &str = "limit";
const PERIOD: &str = "period";
const EXPIRES: &str = "expires";
const PREFIX: &str = "prefix";
const PERMISSIONS: &str = "permissions";
/// The words for permissions in requests and responses.
pub(crate) const PERMISSION_WORDS: [(&str, Permission); 3] = [
    ("acquire", Permission::Acquire),
    ("read", Permission::Read),
    ("force", Permission::Force),
];

/// The licence that the new API key is for, and what the key may do: by default everything, until it is deleted.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ApiKeyRequest, examples(json!({ "licenceKey": "evl_licence-key" })))]
pub(crate) struct ApiKeyBody {
    /// The secret of the licence, as in `evl_…`.
    #[schema(
        rename = "licenceKey",
        min_length = 1,
        max_length = 256,
        pattern = "^[!-~]+$"
    )]
    pub(crate) licence_key: String,
    /// A name for people: 1 to 128 bytes of UTF-8 without control characters.
    #[schema(value_type = Option<String>, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$")]
    pub(crate) name: Option<KeyName>,
    /// When the key expires: a future date or timestamp, as in the creation of a licence. The default is never.
    #[schema(rename = "expires", value_type = Option<String>)]
    pub(crate) expires_ms: Option<u64>,
    /// The key opens only locks whose keys begin with this. The default is every lock of the identity.
    #[schema(value_type = Option<String>, min_length = 1, max_length = 512)]
    pub(crate) prefix: Option<Key>,
    /// `acquire` (also extend and release), `read`, and `force`, which ends the locks and waits of others. The default is
    /// the first two.
    #[schema(value_type = Option<Vec<String>>, min_items = 1)]
    pub(crate) permissions: Permissions,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl ApiKeyBody {
    pub(crate) const FIELDS: [&str; 6] =
        [LICENCE_KEY, NAME, EXPIRES, PREFIX, PERMISSIONS, SOFT_FAIL];

    /// `now_ms` is this node's wall clock, in ms since 1970.
    pub(crate) fn read(body: &[u8], now_ms: u64) -> Result<Self, Problem> {
        let (fields, soft_fail) = secret_fields(body, &Self::FIELDS)?;
        let read = || {
            let name = fields.optional_text(NAME, &NameError::KeyName);
            let prefix = fields.optional_text(PREFIX, &NameError::Key);
            let expires = fields.optional_text(EXPIRES, &DATE_FORMS);
            // The texts of the errors may repeat a secret that is in the wrong field.
            let invalid = |name, why: &dyn std::fmt::Display| {
                Problem::invalid(format!("{name} must be a string: {why}"))
            };
            let name = name.map_err(|_| invalid(NAME, &NameError::KeyName))?;
            let prefix = prefix.map_err(|_| invalid(PREFIX, &NameError::Key))?;
            let expires = expires.map_err(|_| invalid(EXPIRES, &DATE_FORMS))?;
            Ok(Self {
                licence_key: secret(&fields, LICENCE_KEY, SecretKind::LicenceKey)?,
                name: name
                    .map(|name| KeyName::new(&name))
                    .transpose()
                    .map_err(|error| Problem::invalid_name(NAME, &error))?,
                prefix: prefix
                    .map(|prefix| Key::new(&prefix))
                    .transpose()
                    .map_err(|error| Problem::invalid_name(PREFIX, &error))?,
                expires_ms: expires.map(|text| future(&text, now_ms)).transpose()?,
                permissions: permissions(&fields)?,
                soft_fail,
            })
        };
        read().map_err(|problem: Problem| problem.soften(soft_fail))
    }
}

fn permissions<const N: usize>(fields: &Fields<'_, N>) -> Result<Permissions, Problem> {
    const ALLOWED: &str = r#"an array with any of "acquire", "read" and "force""#;
    let Some(words) = fields.optional_words(PERMISSIONS, &ALLOWED)? else {
        return Ok(Permissions::DEFAULT);
    };
    let read = |word: &String| {
        let mut all = PERMISSION_WORDS.into_iter();
        all.find_map(|(known, permission)| (known == word).then_some(permission))
    };
    let read: Option<Vec<_>> = words.iter().map(read).collect();
    let read = read.filter(|permissions| !permissions.is_empty());
    let invalid = || Problem::invalid(format!("{PERMISSIONS} must be {ALLOWED}"));
    read.map(Permissions::of).ok_or_else(invalid)
}

/// The API key to delete.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(
    as = DeleteApiKeyRequest,
    examples(json!({ "licenceKey": "evl_licence-key", "apiKey": "evk_api-key" }))
)]
pub(crate) struct DeleteApiKeyBody {
    /// The secret of the licence that the API key belongs to, as in `evl_…`.
    #[schema(
        rename = "licenceKey",
        min_length = 1,
        max_length = 256,
        pattern = "^[!-~]+$"
    )]
    pub(crate) licence_key: String,
    /// The API key to delete, as in `evk_…`.
    #[schema(
        rename = "apiKey",
        min_length = 1,
        max_length = 256,
        pattern = "^[!-~]+$"
    )]
    pub(crate) api_key: String,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl DeleteApiKeyBody {
    pub(crate) const FIELDS: [&str; 3] = [LICENCE_KEY, API_KEY, SOFT_FAIL];

    pub(crate) fn read(body: &[u8]) -> Result<Self, Problem> {
        let (fields, soft_fail) = secret_fields(body, &Self::FIELDS)?;
        let read = || {
            Ok(Self {
                api_key: secret(&fields, API_KEY, SecretKind::ApiKey)?,
                licence_key: secret(&fields, LICENCE_KEY, SecretKind::LicenceKey)?,
                soft_fail,
            })
        };
        read().map_err(|problem: Problem| problem.soften(soft_fail))
    }
}

/// Reads the fields of a body that has secrets. No message repeats any part of it: a secret may be in the wrong
/// place.
fn secret_fields<'a, const N: usize>(
    body: &'a [u8],
    names: &'static [&'static str; N],
) -> Result<(Fields<'a, N>, bool), Problem> {
    let invalid = |_| {
        Problem::invalid(format!(
            "the body must be one JSON object with the fields {} and nothing else, each once",
            names.join(", ")
        ))
    };
    let fields = Fields::parse(body, names).map_err(invalid)?;
    let soft_fail = fields.soft_fail().map_err(invalid)?;
    let known = fields.only_known_once().map_err(invalid);
    known.map_err(|problem| problem.soften(soft_fail))?;
    Ok((fields, soft_fail))
}

fn secret<const N: usize>(
    fields: &Fields<'_, N>,
    name: &str,
    kind: SecretKind,
) -> Result<String, Problem> {
    let allowed = match kind {
        SecretKind::ApiKey => "an API key, 1 to 256 visible ASCII characters",
        SecretKind::LicenceKey => "a licence key, 1 to 256 visible ASCII characters",
    };
    let text = fields.required_secret(name, &allowed)?;
    if is_secret(text.as_bytes()) {
        return Ok(text.into_owned());
    }
    Err(Problem::invalid(format!("{name} must be {allowed}")))
}

/// Every field but `name` can be null, which means its default.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = CreateLicenceRequest, examples(json!({ "name": "acme", "limit": 100_000 })))]
pub(crate) struct CreateLicenceBody {
    /// A name for the operator: 1 to 128 bytes of UTF-8 without control characters.
    #[schema(value_type = String, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$")]
    pub(crate) name: LicenceName,
    /// The identity whose locks its API keys can use. Several licences can share one. The default is a new one.
    #[schema(value_type = Option<String>, min_length = 1, max_length = 64, pattern = "^[A-Za-z0-9_-]+$")]
    pub(crate) identity: Option<IdentityId>,
    #[schema(schema_with = limit, required = false)]
    pub(crate) limit: Option<u64>,
    #[schema(schema_with = optional_period, required = false)]
    pub(crate) period: Period,
    /// When it expires, by wall clocks: a future date (`2027-01-31`, which is its first moment in UTC) or timestamp
    /// (`2027-01-31T12:00:00Z`). The default is never.
    #[schema(rename = "expires", value_type = Option<String>)]
    pub(crate) expires_ms: Option<u64>,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl CreateLicenceBody {
    pub(crate) const FIELDS: [&str; 6] = [NAME, IDENTITY, LIMIT, PERIOD, EXPIRES, SOFT_FAIL];

    /// `now_ms` is this node's wall clock, in ms since 1970.
    pub(crate) fn read(body: &[u8], now_ms: u64) -> Result<Self, Problem> {
        read_body(body, &Self::FIELDS, |fields| {
            Self::read_fields(fields, now_ms)
        })
    }

    fn read_fields(fields: &Fields<'_, 6>, now_ms: u64) -> Result<Self, Problem> {
        fields.only_known_once()?;
        let identity = fields.optional_text(IDENTITY, &NameError::Identity)?;
        let period = match fields.optional_text(PERIOD, &"month or none")?.as_deref() {
            None | Some("month") => Period::Month,
            Some("none") => Period::None,
            Some(_) => return Err(Problem::invalid("period must be month or none")),
        };
        Ok(Self {
            name: read_name(fields)?,
            identity: identity
                .map(|text| IdentityId::new(&text))
                .transpose()
                .map_err(|error| Problem::invalid(format!("{IDENTITY}: {error}")))?,
            limit: read_limit(fields)?,
            period,
            expires_ms: read_expiry(fields, now_ms)?,
            soft_fail: fields.flag(SOFT_FAIL)?,
        })
    }
}

/// An absent field stays as it is. At least one is required.
#[derive(ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = UpdateLicenceRequest, examples(json!({ "limit": 200_000, "expires": null })))]
#[allow(clippy::option_option, reason = "absent, null, or a value")]
pub(crate) struct UpdateLicenceBody {
    /// A name for the operator: 1 to 128 bytes of UTF-8 without control characters.
    #[schema(value_type = String, required = false, min_length = 1, max_length = 128, pattern = "^[^\\u0000-\\u001f\\u007f-\\u009f]+$")]
    pub(crate) name: Option<LicenceName>,
    #[schema(schema_with = limit, required = false)]
    pub(crate) limit: Option<Option<u64>>,
    /// When it expires: a future date or timestamp, as in the creation of a licence; null for never.
    #[schema(rename = "expires", value_type = Option<String>)]
    pub(crate) expires_ms: Option<Option<u64>>,
    /// Return failures as HTTP 200 with the same body. Has no effect on unreadable bodies, 401, 408, 413, 415, 429
    /// and 504.
    #[schema(rename = "softFail", value_type = Option<bool>, default = false)]
    pub(crate) soft_fail: bool,
}

impl UpdateLicenceBody {
    pub(crate) const FIELDS: [&str; 4] = [NAME, LIMIT, EXPIRES, SOFT_FAIL];

    /// `now_ms` is this node's wall clock, in ms since 1970.
    pub(crate) fn read(body: &[u8], now_ms: u64) -> Result<Self, Problem> {
        read_body(body, &Self::FIELDS, |fields| {
            fields.only_known_once()?;
            if ![NAME, LIMIT, EXPIRES].iter().any(|name| fields.has(name)) {
                return Err(Problem::invalid("name, limit or expires is required"));
            }
            let given = |name| fields.has(name).then_some(());
            Ok(Self {
                name: given(NAME).map(|()| read_name(fields)).transpose()?,
                limit: given(LIMIT).map(|()| read_limit(fields)).transpose()?,
                expires_ms: given(EXPIRES)
                    .map(|()| read_expiry(fields, now_ms))
                    .transpose()?,
                soft_fail: fields.flag(SOFT_FAIL)?,
            })
        })
    }
}

fn read_name<const N: usize>(fields: &Fields<'_, N>) -> Result<LicenceName, Problem> {
    let name = fields.required_text(NAME, &NameError::LicenceName)?;
    LicenceName::new(&name).map_err(|error| Problem::invalid_name(NAME, &error))
}

fn read_limit<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<u64>, Problem> {
    fields.optional_number(LIMIT, 0..=ALLOWANCE_MAX)
}

fn read_expiry<const N: usize>(
    fields: &Fields<'_, N>,
    now_ms: u64,
) -> Result<Option<u64>, Problem> {
    let expires = fields.optional_text(EXPIRES, &DATE_FORMS)?;
    expires.map(|text| future(&text, now_ms)).transpose()
}

fn future(text: &str, now_ms: u64) -> Result<u64, Problem> {
    let moment = dates::parse(text);
    let moment =
        moment.ok_or_else(|| Problem::invalid(format!("{EXPIRES} must be {DATE_FORMS}")))?;
    if moment <= now_ms {
        return Err(Problem::invalid(format!(
            "{EXPIRES} must be in the future, by the wall clock of this node"
        )));
    }
    Ok(moment)
}
