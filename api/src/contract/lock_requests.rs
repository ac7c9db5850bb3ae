//! The validated bodies of acquire, extend and release requests.

use evermind_lock::claim::{Claim, Lifetime, LockMode};
use evermind_lock::command::{Description, JobOutcome, KeySet, LeaseChange, LockKeys, SessionId};
use evermind_lock::limits::{LEASE_MS_MAX, LOCK_DELAY_MS_MAX, LONG_LEASE_MS_MAX, NO_EXPIRY};
use evermind_lock::names::{Holder, Key, Metadata, NameError, OutcomeMessage, Owner};
use evermind_protocol::Mode;

use super::accounts::optional_name;
use super::claim;
use super::fields::{Fields, SOFT_FAIL};
use super::idempotency::Fingerprint;
use super::ids::session_text;
use super::lease::{self, EXTEND_BY, LEASE};
use super::problem::Problem;
use super::wait::{self, RETRY_ATTEMPTS, RETRY_DELAY, RETRY_JITTER, WAIT};

const KEY: &str = "key";
const KEYS: &str = "keys";
const ANY_OF: &str = "anyOf";
const HOLD: &str = "hold";
const UUID: &str = "uuid";
const FIFO: &str = "fifo";
const OWNER: &str = "owner";
const METADATA: &str = "metadata";
const OUTCOME: &str = "outcome";
const OUTCOME_MESSAGE: &str = "outcomeMessage";
const AFTER: &str = "after";

/// A validated [`AcquireRequest`](evermind_protocol::AcquireRequest).
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the fields of the request")]
pub(crate) struct AcquireBody {
    pub(crate) key: Key,
    /// The keys of a multi-key lock, or the members of a pool.
    pub(crate) keys: Option<KeySet>,
    pub(crate) is_pool: bool,
    pub(crate) is_hold: bool,
    pub(crate) lease_ms: u64,
    pub(crate) retry_attempts: u32,
    pub(crate) retry_delay_ms: u64,
    pub(crate) retry_jitter_ms: u64,
    pub(crate) uuid: Option<Holder>,
    pub(crate) soft_fail: bool,
    pub(crate) fifo: bool,
    pub(crate) owner: Option<Owner>,
    pub(crate) metadata: Option<Metadata>,
    pub(crate) mode: Option<Mode>,
    pub(crate) limit: Option<u32>,
    pub(crate) permits: Option<u32>,
    pub(crate) max_hold_ms: Option<u64>,
    pub(crate) lock_delay_ms: u64,
    pub(crate) session: Option<SessionId>,
}

impl AcquireBody {
    pub(crate) const FIELDS: [&str; 21] = [
        KEY,
        KEYS,
        LEASE,
        RETRY_ATTEMPTS,
        RETRY_DELAY,
        RETRY_JITTER,
        UUID,
        SOFT_FAIL,
        FIFO,
        OWNER,
        METADATA,
        claim::MODE,
        claim::LIMIT,
        claim::PERMITS,
        claim::MAX_HOLD,
        claim::LOCK_DELAY,
        claim::SESSION,
        WAIT,
        ANY_OF,
        lease::NO_EXPIRY,
        HOLD,
    ];

    pub(crate) fn read(fields: &Fields<'_, 21>) -> Result<Self, Problem> {
        fields.only_known_once()?;
        let pool = pool(fields)?;
        let is_pool = pool.is_some();
        let (key, keys) = match pool {
            Some(pool) => (pool.first().clone(), Some(pool)),
            None => key_or_keys(fields)?,
        };
        let lease_ms = lease::read(fields)?;
        let session = claim::session(fields, lease_ms)?;
        let lease_ms = lease_ms.unwrap_or(10_000);
        let wait = wait::read(fields, keys.is_some() && !is_pool)?;
        let body = Self {
            key,
            keys,
            is_pool,
            is_hold: fields.flag(HOLD)?,
            lease_ms,
            retry_attempts: wait.retry_attempts,
            retry_delay_ms: wait.retry_delay_ms,
            retry_jitter_ms: wait.retry_jitter_ms,
            uuid: fields
                .optional_text(UUID, &NameError::Holder)?
                .map(|text| Holder::new(&text).map_err(|error| Problem::invalid_name(UUID, &error)))
                .transpose()?,
            soft_fail: fields.flag(SOFT_FAIL)?,
            fifo: fields.flag(FIFO)?,
            owner: owner(fields)?,
            metadata: metadata(fields)?,
            mode: claim::mode(fields)?,
            limit: claim::count(fields, claim::LIMIT)?,
            permits: claim::count(fields, claim::PERMITS)?,
            max_hold_ms: fields.optional_number(claim::MAX_HOLD, 1..=LONG_LEASE_MS_MAX)?,
            lock_delay_ms: fields.number_or(claim::LOCK_DELAY, 0, 0..=LOCK_DELAY_MS_MAX)?,
            session,
        };
        body.check()?;
        Ok(body)
    }

    /// Rejects conflicting options, such as `permits` without `limit`.
    fn check(&self) -> Result<(), Problem> {
        let is_shared = self.mode == Some(Mode::Shared);
        let is_exclusive = !is_shared && self.limit.is_none();
        let has_delay = self.lock_delay_ms > 0;
        let why = if self.is_pool && (!is_exclusive || self.permits.is_some()) {
            "`anyOf` supports only exclusive locks: omit `mode`, `limit` and `permits`"
        } else if self.keys.is_some() && !self.is_pool && (!is_exclusive || has_delay) {
            "`keys` supports only exclusive locks without a lock delay: omit `mode`, `limit` and `lockDelay`"
        } else if is_shared && self.limit.is_some() {
            "`mode: shared` cannot be combined with `limit`, which makes the key a semaphore"
        } else if self.permits.is_some() && self.limit.is_none() {
            "`permits` requires `limit`, the semaphore's total number of permits"
        } else if self.permits > self.limit {
            "`permits` must be at most `limit`"
        } else if has_delay && !is_exclusive {
            "lockDelay applies only to exclusive locks"
        } else if self.is_hold && (!is_exclusive || self.session.is_some()) {
            "`hold` supports only exclusive locks without a session: omit `mode`, `limit` and `session`"
        } else if self.lease_ms > LEASE_MS_MAX && !is_exclusive {
            "`noExpiry` and a `lease` above 24 h support only exclusive locks: omit `mode` and `limit`"
        } else if self.lease_ms == NO_EXPIRY && self.max_hold_ms.is_some() {
            "`noExpiry` and `maxHold` cannot be combined: send `lease` instead"
        } else if self.session.is_none() && self.max_hold_ms.is_some_and(|ms| ms < self.lease_ms) {
            return Err(Problem::invalid(format!(
                "maxHold must be at least the lease, which is {} ms",
                self.lease_ms
            )));
        } else {
            return Ok(());
        };
        Err(Problem::invalid(why))
    }

    /// Returns the lock mode that `mode`, `limit` and `permits` describe.
    pub(crate) fn lock_mode(&self) -> LockMode {
        let permits = self.permits.unwrap_or(1);
        match (&self.mode, self.limit) {
            (Some(Mode::Shared), _) => LockMode::Shared,
            (_, None) => LockMode::Exclusive,
            (_, Some(limit)) => LockMode::Permits { permits, limit },
        }
    }

    /// Returns the keys, mode, lease and other lock options as the state machine's [`Claim`].
    pub(crate) fn claim(&self) -> Claim {
        Claim {
            keys: LockKeys::new(self.key.clone(), self.keys.clone()),
            is_pool: self.is_pool,
            is_hold: self.is_hold,
            mode: self.lock_mode(),
            lifetime: Lifetime::new(self.lease_ms, self.session),
            max_hold_ms: self.max_hold_ms,
            lock_delay_ms: self.lock_delay_ms,
            description: Description {
                owner: self.owner.clone(),
                metadata: self.metadata.clone(),
            },
        }
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        let claim = self.claim();
        let terms = claim.has_options().then(|| terms_text(&claim));
        let session = self.session.map(session_text);
        Fingerprint::new("acquire")
            .text(Some(self.key.as_str()))
            .number(self.lease_ms)
            .number(u64::from(self.retry_attempts))
            .number(self.retry_delay_ms)
            .number(self.retry_jitter_ms)
            .text(self.uuid.as_ref().map(Holder::text).as_deref())
            .number(u64::from(self.soft_fail))
            .number(u64::from(self.fifo))
            .texts_if_any([
                self.owner.as_ref().map(Owner::as_str),
                self.metadata.as_ref().map(Metadata::as_str),
            ])
            .texts_if_any([terms.as_deref(), session.as_deref()])
            .texts_if_any([self.is_pool.then_some(ANY_OF), self.is_hold.then_some(HOLD)])
            .finish()
    }
}

/// A validated [`ExtendRequest`](evermind_protocol::ExtendRequest).
#[derive(Debug)]
pub(crate) struct ExtendBody {
    pub(crate) key: Key,
    pub(crate) keys: Option<KeySet>,
    pub(crate) uuid: Holder,
    pub(crate) change: LeaseChange,
    pub(crate) soft_fail: bool,
}

impl ExtendBody {
    pub(crate) const FIELDS: [&str; 7] = [
        KEY,
        KEYS,
        UUID,
        EXTEND_BY,
        SOFT_FAIL,
        LEASE,
        lease::NO_EXPIRY,
    ];

    pub(crate) fn read(fields: &Fields<'_, 7>) -> Result<Self, Problem> {
        fields.only_known_once()?;
        let (key, keys) = key_or_keys(fields)?;
        Ok(Self {
            key,
            keys,
            uuid: uuid(fields)?,
            change: lease::change(fields)?,
            soft_fail: fields.flag(SOFT_FAIL)?,
        })
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        let (name, ms) = match self.change {
            LeaseChange::Add(ms) => ("extend", ms),
            LeaseChange::Set(ms) => ("set lease", ms),
        };
        Fingerprint::new(name)
            .text(Some(self.key.as_str()))
            .text(Some(&self.uuid.text()))
            .number(ms)
            .number(u64::from(self.soft_fail))
            .texts_if_any([joined(self.keys.as_ref()).as_deref()])
            .finish()
    }
}

/// A validated [`ReleaseRequest`](evermind_protocol::ReleaseRequest).
#[derive(Debug)]
pub(crate) struct ReleaseBody {
    pub(crate) key: Key,
    pub(crate) keys: Option<KeySet>,
    pub(crate) uuid: Holder,
    pub(crate) after_ms: u64,
    /// Not in the fingerprint: a client omits it when it repeats the release for a 0.2.0 node.
    pub(crate) outcome: Option<JobOutcome>,
    pub(crate) soft_fail: bool,
}

impl ReleaseBody {
    pub(crate) const FIELDS: [&str; 7] =
        [KEY, KEYS, UUID, AFTER, SOFT_FAIL, OUTCOME, OUTCOME_MESSAGE];

    pub(crate) fn read(fields: &Fields<'_, 7>) -> Result<Self, Problem> {
        fields.only_known_once()?;
        let (key, keys) = key_or_keys(fields)?;
        Ok(Self {
            key,
            keys,
            uuid: uuid(fields)?,
            after_ms: fields.number_or(AFTER, 0, 0..=LONG_LEASE_MS_MAX)?,
            outcome: outcome(fields)?,
            soft_fail: fields.flag(SOFT_FAIL)?,
        })
    }

    pub(crate) fn fingerprint(&self) -> [u8; 16] {
        // Cannot equal the joined keys, which contain a newline.
        let after = (self.after_ms > 0).then(|| self.after_ms.to_string());
        Fingerprint::new("release")
            .text(Some(self.key.as_str()))
            .text(Some(&self.uuid.text()))
            .number(u64::from(self.soft_fail))
            .texts_if_any([joined(self.keys.as_ref()).as_deref()])
            .texts_if_any([after.as_deref()])
            .finish()
    }
}

fn owner<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<Owner>, Problem> {
    let text = fields.optional_text(OWNER, &NameError::Owner)?;
    let owner = text.map(|text| Owner::new(&text)).transpose();
    owner.map_err(|error| Problem::invalid_name(OWNER, &error))
}

fn metadata<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<Metadata>, Problem> {
    let sent = fields.optional_json(METADATA);
    sent.map(|sent| super::metadata::read(METADATA, sent))
        .transpose()
}

fn key<const N: usize>(fields: &Fields<'_, N>) -> Result<Key, Problem> {
    let text = fields.required_text(KEY, &NameError::Key)?;
    Key::new(&text).map_err(|error| Problem::invalid_name(KEY, &error))
}

/// Reads `key` or `keys`. For `keys`, returns the first key and the whole set.
fn key_or_keys<const N: usize>(fields: &Fields<'_, N>) -> Result<(Key, Option<KeySet>), Problem> {
    let Some(keys) = key_set(fields, KEYS)? else {
        return Ok((key(fields)?, None));
    };
    if fields.optional_text(KEY, &NameError::Key)?.is_some() {
        return Err(Problem::invalid(
            "`key` and `keys` cannot be combined: send one of them",
        ));
    }
    Ok((keys.first().clone(), Some(keys)))
}

fn pool<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<KeySet>, Problem> {
    let pool = key_set(fields, ANY_OF)?;
    if pool.is_some()
        && fields
            .optional_json(KEY)
            .or(fields.optional_json(KEYS))
            .is_some()
    {
        return Err(Problem::invalid(
            "`anyOf` cannot be combined with `key` or `keys`: send one of them",
        ));
    }
    Ok(pool)
}

fn key_set<const N: usize>(fields: &Fields<'_, N>, field: &str) -> Result<Option<KeySet>, Problem> {
    let Some(names) = fields.optional_words(field, &NameError::KeySet)? else {
        return Ok(None);
    };
    let wrong = |error: NameError| Problem::invalid(format!("{field}: {error}"));
    let keys = names.iter().map(|name| Key::new(name));
    let keys = keys.collect::<Result<Vec<_>, _>>().map_err(wrong)?;
    KeySet::try_from(keys).map(Some).map_err(wrong)
}

fn outcome<const N: usize>(fields: &Fields<'_, N>) -> Result<Option<JobOutcome>, Problem> {
    let message = fields.optional_text(OUTCOME_MESSAGE, &NameError::OutcomeMessage)?;
    let message = optional_name(OUTCOME_MESSAGE, message.as_deref(), OutcomeMessage::new)?;
    let is_success = match fields
        .optional_text(OUTCOME, &"success or failure")?
        .as_deref()
    {
        Some("success") => true,
        Some("failure") => false,
        Some(_) => return Err(Problem::invalid("outcome must be success or failure")),
        None if message.is_some() => {
            return Err(Problem::invalid("`outcomeMessage` requires `outcome`"));
        }
        None => return Ok(None),
    };
    Ok(Some(JobOutcome {
        is_success,
        message,
    }))
}

/// Formats the options of an acquire as input to the hash that detects retries. The format must
/// never change, or a retry during a rolling upgrade would be rejected as a different request.
fn terms_text(claim: &Claim) -> String {
    let mode = match claim.mode {
        LockMode::Exclusive => "Exclusive".to_owned(),
        LockMode::Shared => "Shared".to_owned(),
        LockMode::Permits { permits, limit } => {
            format!("Permits {{ permits: {permits}, limit: {limit} }}")
        }
    };
    let optional = |text: Option<String>| text.map_or("None".to_owned(), |t| format!("Some({t})"));
    let max_hold = optional(claim.max_hold_ms.map(|ms| ms.to_string()));
    let session = optional(claim.lifetime.session().map(|_| "SessionId(..)".to_owned()));
    let keys = optional(claim.keys.set().map(|keys| {
        let keys = keys.iter().map(|key| format!("Key({:?})", key.as_str()));
        format!("KeySet([{}])", keys.collect::<Vec<_>>().join(", "))
    }));
    format!(
        "ClaimTerms {{ share: {mode}, max_hold_ms: {max_hold}, lock_delay_ms: {}, \
         session: {session}, keys: {keys} }}",
        claim.lock_delay_ms
    )
}

/// Joins the keys of a multi-key request with newlines, which keys cannot contain.
fn joined(keys: Option<&KeySet>) -> Option<String> {
    let names = keys?.iter().map(Key::as_str);
    Some(names.collect::<Vec<_>>().join("\n"))
}

fn uuid<const N: usize>(fields: &Fields<'_, N>) -> Result<Holder, Problem> {
    let text = fields.required_text(UUID, &NameError::Holder)?;
    Holder::new(&text).map_err(|error| Problem::invalid_name(UUID, &error))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    fn fingerprint(body: &str) -> [u8; 16] {
        let fields = Fields::parse(body.as_bytes(), &AcquireBody::FIELDS).unwrap();
        AcquireBody::read(&fields).unwrap().fingerprint()
    }

    #[test]
    fn a_fingerprint_depends_on_the_meaning_and_not_on_the_spelling() {
        assert_eq!(
            fingerprint(r#"{"key":"a"}"#),
            fingerprint(r#" {"lease":10000, "key":"\u0061"} "#)
        );
        assert_eq!(
            fingerprint(r#"{"key":"a","uuid":null}"#),
            fingerprint(r#"{"key":"a"}"#)
        );
    }

    /// Nodes of different versions compare these values during a rolling upgrade.
    #[test]
    fn fingerprints_never_change() {
        let hex = |digest: [u8; 16]| data_encoding::HEXLOWER.encode(&digest);
        for (body, pinned) in [
            (r#"{"key":"a"}"#, "896ea974573eb65dcbad71c242cc2a4b"),
            (
                r#"{"key":"a","owner":"o"}"#,
                "9631c3b305479561f8ef43fa0252e566",
            ),
            (
                r#"{"key":"a","mode":"shared"}"#,
                "9c04e7ce123202033054c6cee8b10286",
            ),
            (
                r#"{"key":"a","limit":3,"permits":2}"#,
                "9c6caeff99fc86749c72c4e50b00624d",
            ),
            (
                r#"{"key":"a","session":"evs_00000000000000000000000000000000"}"#,
                "ccc6eb8a368f13eb8ebd58ca2790a347",
            ),
            (
                r#"{"keys":["b\"\u00e9\u0301","a"]}"#,
                "d99bcc8f91380fbd35240fc5aae8b786",
            ),
            (
                r#"{"key":"a","maxHold":20000}"#,
                "93f6a93565653b0186fe34c8e4ad2f7d",
            ),
            (
                r#"{"key":"a","lockDelay":5000}"#,
                "16eae99cff169b1ffdb36f7ab4d7f553",
            ),
        ] {
            assert_eq!(hex(fingerprint(body)), pinned, "{body}");
        }
        for (keys, extend, release) in [
            (
                r#""key":"a""#,
                "ecb5d353e833fe0bcc8da377401a8d20",
                "1fbe7d89aa581adb090b3c74e518a911",
            ),
            (
                r#""keys":["b","a"]"#,
                "91c54f88d80ad88d29631928ff7a1141",
                "773202a6e670ecb40709a7a145c2ffbc",
            ),
        ] {
            let body = format!(r#"{{{keys},"uuid":"u","extendBy":5}}"#);
            let fields = Fields::parse(body.as_bytes(), &ExtendBody::FIELDS).unwrap();
            assert_eq!(
                hex(ExtendBody::read(&fields).unwrap().fingerprint()),
                extend
            );
            let body = format!(r#"{{{keys},"uuid":"u"}}"#);
            let fields = Fields::parse(body.as_bytes(), &ReleaseBody::FIELDS).unwrap();
            assert_eq!(
                hex(ReleaseBody::read(&fields).unwrap().fingerprint()),
                release
            );
        }
    }

    #[test]
    fn every_field_changes_the_fingerprint() {
        let plain = fingerprint(r#"{"key":"a"}"#);
        for other in [
            r#"{"key":"b"}"#,
            r#"{"key":"a","lease":1}"#,
            r#"{"key":"a","retryAttempts":1}"#,
            r#"{"key":"a","retryDelay":1}"#,
            r#"{"key":"a","retryJitter":1}"#,
            r#"{"key":"a","uuid":"u"}"#,
            r#"{"key":"a","softFail":true}"#,
            r#"{"key":"a","fifo":true}"#,
            r#"{"key":"a","mode":"shared"}"#,
            r#"{"key":"a","limit":3}"#,
            r#"{"key":"a","limit":3,"permits":2}"#,
            r#"{"key":"a","maxHold":20000}"#,
            r#"{"key":"a","lockDelay":20000}"#,
            r#"{"keys":["a","b"]}"#,
            r#"{"keys":["a","c"]}"#,
            r#"{"key":"a","hold":true}"#,
            r#"{"key":"a","noExpiry":true}"#,
            r#"{"key":"a","session":"evs_00000000000000000000000000000000"}"#,
            r#"{"key":"a","session":"evs_00000000000000000000000000000001"}"#,
        ] {
            assert_ne!(plain, fingerprint(other), "{other}");
        }
    }

    #[test]
    fn no_wrong_byte_breaks_the_reader() {
        let good = br#"{"key":"a\u00e9","lease":1000,"uuid":"u","softFail":true,"fifo":null}"#;
        let (mut read, mut refused) = (0, 0);
        for at in 0..good.len() {
            for byte in 0..=255 {
                let mut body = good.to_vec();
                body[at] = byte;
                let fields = Fields::parse(&body, &AcquireBody::FIELDS);
                match fields.and_then(|fields| AcquireBody::read(&fields)) {
                    Ok(_) => read += 1,
                    Err(_) => refused += 1,
                }
            }
            assert!(Fields::parse(&good[..at], &AcquireBody::FIELDS).is_err());
        }
        assert!(
            read > good.len() && refused > 10 * read,
            "{read} read, {refused} refused"
        );
    }
}
