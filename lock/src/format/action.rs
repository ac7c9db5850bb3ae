//! The layouts of actions. They are for bincode only: decoding ignores how tuples are nested.

use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeTuple as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::next;
use super::options::Options;
use crate::claim::{Claim, ClaimOptions};
use crate::cluster_version::{CLUSTER_VERSION_5, ClusterVersion};
use crate::command::{
    Acquire, Action, Conditional, Extend, Initialize, LeaseChange, Release, Resume,
};
use crate::key_set::{KeySet, LockKeys};
use crate::names::Key;
use crate::session::{SessionCommand, SessionStep};

/// The tuple length passed to serde: at least the field count of any action. Not written to disk.
const FIELDS_MAX: usize = 16;

/// The stored tag of an action layout. Variant indexes are on disk, so only append variants.
#[derive(Serialize, Deserialize)]
enum Tag {
    Acquire,
    Extend,
    Release,
    Abandon,
    Reattach,
    DetachNode,
    Expire,
    RecordMember,
    AddApiKey,
    CreateLicence,
    RevokeLicence,
    CreateApiKey,
    DeleteApiKey,
    DeleteApiKeyById,
    Resume,
    ChangeMember,
    RemoveMember,
    RaiseClusterVersion,
    UpdateLicence,
    CreateLimitedKey,
    BeginAudit,
    EndAudit,
    AcquireAs,
    ResumeAs,
    ForceRelease,
    EvictWaiter,
    Session,
    ExtendSeveral,
    ReleaseAs,
    SetLimit,
    KeepSessions,
    CloseSession,
    EndHoldOff,
    Initialize,
    AdmitName,
    JoinMember,
    NameMember,
    RewindDate,
    LogOut,
    ExtendWithList,
    ReleaseWithList,
    IssueApiKey,
    Conditional,
    CreateTrustRule,
    #[cfg(feature = "next-version")]
    SkipToken,
}

#[derive(Serialize, Deserialize)]
enum StepTag {
    Open,
    KeepAlive,
    Close,
    OpenOnce,
}

impl Action {
    /// Returns the lowest cluster version whose log may contain this action.
    pub fn cluster_version(&self) -> ClusterVersion {
        match self {
            Self::Acquire(acquire) => acquire
                .claim
                .options
                .list_version()
                .unwrap_or(CLUSTER_VERSION_5),
            Self::Resume(resume) => resume
                .acquire
                .claim
                .options
                .list_version()
                .unwrap_or(CLUSTER_VERSION_5),
            Self::Extend(extend) => extend.list_version().unwrap_or(CLUSTER_VERSION_5),
            Self::Release(release) => release.list_version().unwrap_or(CLUSTER_VERSION_5),
            Self::Initialize(initial) => initial.cluster_version.max(CLUSTER_VERSION_5),
            Self::Abandon(_)
            | Self::Reattach(_)
            | Self::DetachNode { .. }
            | Self::Expire
            | Self::RecordMember(_)
            | Self::AddApiKey { .. }
            | Self::CreateLicence(_)
            | Self::RevokeLicence(_)
            | Self::CreateApiKey { .. }
            | Self::DeleteApiKey { .. }
            | Self::DeleteApiKeyById { .. }
            | Self::ChangeMember(_)
            | Self::RemoveMember(_)
            | Self::RaiseClusterVersion(_)
            | Self::UpdateLicence(_)
            | Self::BeginAudit(_)
            | Self::EndAudit { .. }
            | Self::ForceRelease(_)
            | Self::EvictWaiter(_)
            | Self::Session(_)
            | Self::SetLimit(_)
            | Self::KeepSessions(_)
            | Self::CloseSession(_)
            | Self::EndHoldOff
            | Self::AdmitName { .. }
            | Self::JoinMember(_)
            | Self::NameMember { .. }
            | Self::RewindDate(_)
            | Self::LogOut(..)
            | Self::IssueApiKey { .. }
            | Self::Conditional(_)
            | Self::CreateTrustRule(_) => CLUSTER_VERSION_5,
            #[cfg(feature = "next-version")]
            Self::SkipToken => crate::cluster_version::CLUSTER_VERSION_6,
        }
    }
}

impl Serialize for Action {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Acquire(acquire) => write_acquire(s, [Tag::Acquire, Tag::AcquireAs], acquire, ()),
            Self::Resume(resume) => {
                let progress = (resume.waited_ms, resume.attempts);
                write_acquire(s, [Tag::Resume, Tag::ResumeAs], &resume.acquire, progress)
            }
            Self::Extend(e) => {
                let key = e.keys.first();
                let fields = (e.caller, key, &e.holder, e.change.ms(), &e.idempotency);
                match e.keys.set() {
                    _ if e.list_version().is_some() => {
                        (Tag::ExtendWithList, fields, e.list()).serialize(s)
                    }
                    None => (Tag::Extend, fields).serialize(s),
                    Some(keys) => (Tag::ExtendSeveral, keys, fields).serialize(s),
                }
            }
            Self::Release(r) => {
                let fields = (r.caller, r.keys.first(), &r.holder, &r.idempotency);
                match (r.keys.set(), r.after_ms) {
                    _ if r.list_version().is_some() => {
                        (Tag::ReleaseWithList, fields, r.list()).serialize(s)
                    }
                    (None, 0) => (Tag::Release, fields).serialize(s),
                    options => (Tag::ReleaseAs, options, fields).serialize(s),
                }
            }
            Self::CreateApiKey {
                licence,
                hash,
                terms,
            } => match terms {
                None => (Tag::CreateApiKey, licence, hash).serialize(s),
                Some(terms) => (Tag::CreateLimitedKey, licence, hash, terms).serialize(s),
            },
            Self::IssueApiKey {
                licence,
                hash,
                terms,
            } => (Tag::IssueApiKey, licence, hash, terms).serialize(s),
            Self::Conditional(c) => {
                let keys = c.keys.as_slice();
                (Tag::Conditional, c.caller, keys, &c.expected, &c.effect).serialize(s)
            }
            Self::CreateTrustRule(value) => (Tag::CreateTrustRule, value).serialize(s),
            Self::Session(command) => write_session(s, command),
            #[cfg(feature = "next-version")]
            Self::SkipToken => Tag::SkipToken.serialize(s),
            Self::Expire => Tag::Expire.serialize(s),
            Self::EndHoldOff => Tag::EndHoldOff.serialize(s),
            Self::Abandon(value) => (Tag::Abandon, value).serialize(s),
            Self::Reattach(value) => (Tag::Reattach, value).serialize(s),
            Self::RecordMember(value) => (Tag::RecordMember, value).serialize(s),
            Self::CreateLicence(value) => (Tag::CreateLicence, value).serialize(s),
            Self::RevokeLicence(value) => (Tag::RevokeLicence, value).serialize(s),
            Self::ChangeMember(value) => (Tag::ChangeMember, value).serialize(s),
            Self::RemoveMember(value) => (Tag::RemoveMember, value).serialize(s),
            Self::RaiseClusterVersion(value) => (Tag::RaiseClusterVersion, value).serialize(s),
            Self::UpdateLicence(value) => (Tag::UpdateLicence, value).serialize(s),
            Self::BeginAudit(value) => (Tag::BeginAudit, value).serialize(s),
            Self::ForceRelease(value) => (Tag::ForceRelease, value).serialize(s),
            Self::EvictWaiter(value) => (Tag::EvictWaiter, value).serialize(s),
            Self::RewindDate(value) => (Tag::RewindDate, value).serialize(s),
            Self::LogOut(group, login) => (Tag::LogOut, group, login).serialize(s),
            Self::SetLimit(value) => (Tag::SetLimit, value).serialize(s),
            Self::KeepSessions(value) => (Tag::KeepSessions, value).serialize(s),
            Self::CloseSession(value) => (Tag::CloseSession, value).serialize(s),
            Self::DetachNode { node, incarnation } => {
                (Tag::DetachNode, node, incarnation).serialize(s)
            }
            Self::AddApiKey { hash, identity } => (Tag::AddApiKey, hash, identity).serialize(s),
            Self::DeleteApiKey { licence, hash } => (Tag::DeleteApiKey, licence, hash).serialize(s),
            Self::DeleteApiKeyById { licence, key } => {
                (Tag::DeleteApiKeyById, licence, key).serialize(s)
            }
            Self::EndAudit { event, outcome } => (Tag::EndAudit, event, outcome).serialize(s),
            Self::Initialize(i) => {
                let fields = (&i.global_prefix, &i.members, i.first_token, i.hold_off_ms);
                (Tag::Initialize, i.cluster_version, fields).serialize(s)
            }
            Self::AdmitName { name, role } => (Tag::AdmitName, name, role).serialize(s),
            Self::JoinMember(value) => (Tag::JoinMember, value).serialize(s),
            Self::NameMember { node, name } => (Tag::NameMember, node, name).serialize(s),
        }
    }
}

#[inline]
fn write_acquire<S: Serializer>(
    s: S,
    [plain, with_options]: [Tag; 2],
    acquire: &Acquire,
    rest: impl Serialize,
) -> Result<S::Ok, S::Error> {
    let claim = &acquire.claim;
    let mut fields = s.serialize_tuple(FIELDS_MAX)?;
    if claim.is_plain() {
        fields.serialize_element(&plain)?;
    } else {
        fields.serialize_element(&(with_options, &claim.description, &claim.options))?;
    }
    fields.serialize_element(&acquire.caller)?;
    fields.serialize_element(claim.first_key())?;
    fields.serialize_element(&acquire.holder)?;
    fields.serialize_element(&claim.lease_ms)?;
    fields.serialize_element(&acquire.retry_attempts)?;
    fields.serialize_element(&acquire.window_ms)?;
    fields.serialize_element(&acquire.fifo)?;
    fields.serialize_element(&acquire.idempotency)?;
    fields.serialize_element(&rest)?;
    fields.end()
}

fn write_session<S: Serializer>(s: S, command: &SessionCommand) -> Result<S::Ok, S::Error> {
    let head = (Tag::Session, command.caller, command.id);
    match &command.step {
        SessionStep::Open {
            ttl_ms,
            description,
            idempotency,
        } => match idempotency {
            None => (head, StepTag::Open, ttl_ms, description).serialize(s),
            Some(once) => (head, StepTag::OpenOnce, ttl_ms, description, once).serialize(s),
        },
        SessionStep::KeepAlive => (head, StepTag::KeepAlive).serialize(s),
        SessionStep::Close => (head, StepTag::Close).serialize(s),
    }
}

impl<'de> Deserialize<'de> for Action {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(FIELDS_MAX, ActionVisitor)
    }
}

struct ActionVisitor;

impl<'de> Visitor<'de> for ActionVisitor {
    type Value = Action;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an action")
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each layout")]
    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Action, A::Error> {
        let f = &mut fields;
        let tag = next(f)?;
        Ok(match tag {
            Tag::Acquire => Action::Acquire(read_plain_acquire(f)?),
            Tag::AcquireAs => Action::Acquire(read_acquire(f)?),
            Tag::Resume | Tag::ResumeAs => Action::Resume(Box::new(Resume {
                acquire: match tag {
                    Tag::Resume => read_plain_acquire(f)?,
                    _ => read_acquire(f)?,
                },
                waited_ms: next(f)?,
                attempts: next(f)?,
            })),
            Tag::Extend => Action::Extend(read_extend(None, f)?),
            Tag::ExtendSeveral => Action::Extend(read_extend(Some(next(f)?), f)?),
            Tag::ExtendWithList => Action::Extend(read_list(read_extend(None, f)?, f)?),
            Tag::Release => Action::Release(read_release(None, 0, f)?),
            Tag::ReleaseAs => Action::Release(read_release(next(f)?, next(f)?, f)?),
            Tag::ReleaseWithList => Action::Release(read_list(read_release(None, 0, f)?, f)?),
            Tag::CreateApiKey | Tag::CreateLimitedKey => Action::CreateApiKey {
                licence: next(f)?,
                hash: next(f)?,
                terms: next_if(matches!(tag, Tag::CreateLimitedKey), f)?,
            },
            Tag::IssueApiKey => Action::IssueApiKey {
                licence: next(f)?,
                hash: next(f)?,
                terms: next(f)?,
            },
            Tag::Conditional => Action::Conditional(Conditional {
                caller: next(f)?,
                keys: LockKeys::try_from(next::<Vec<Key>, _>(f)?).map_err(Error::custom)?,
                expected: next(f)?,
                effect: next(f)?,
            }),
            Tag::CreateTrustRule => Action::CreateTrustRule(next(f)?),
            Tag::Session => Action::Session(Box::new(read_session(f)?)),
            #[cfg(feature = "next-version")]
            Tag::SkipToken => Action::SkipToken,
            Tag::Expire => Action::Expire,
            Tag::EndHoldOff => Action::EndHoldOff,
            Tag::Abandon => Action::Abandon(next(f)?),
            Tag::Reattach => Action::Reattach(next(f)?),
            Tag::RecordMember => Action::RecordMember(next(f)?),
            Tag::CreateLicence => Action::CreateLicence(next(f)?),
            Tag::RevokeLicence => Action::RevokeLicence(next(f)?),
            Tag::ChangeMember => Action::ChangeMember(next(f)?),
            Tag::RemoveMember => Action::RemoveMember(next(f)?),
            Tag::RaiseClusterVersion => Action::RaiseClusterVersion(next(f)?),
            Tag::UpdateLicence => Action::UpdateLicence(next(f)?),
            Tag::BeginAudit => Action::BeginAudit(next(f)?),
            Tag::ForceRelease => Action::ForceRelease(next(f)?),
            Tag::EvictWaiter => Action::EvictWaiter(next(f)?),
            Tag::RewindDate => Action::RewindDate(next(f)?),
            Tag::LogOut => Action::LogOut(next(f)?, next(f)?),
            Tag::SetLimit => Action::SetLimit(next(f)?),
            Tag::KeepSessions => Action::KeepSessions(next(f)?),
            Tag::CloseSession => Action::CloseSession(next(f)?),
            Tag::DetachNode => Action::DetachNode {
                node: next(f)?,
                incarnation: next(f)?,
            },
            Tag::AddApiKey => Action::AddApiKey {
                hash: next(f)?,
                identity: next(f)?,
            },
            Tag::DeleteApiKey => Action::DeleteApiKey {
                licence: next(f)?,
                hash: next(f)?,
            },
            Tag::DeleteApiKeyById => Action::DeleteApiKeyById {
                licence: next(f)?,
                key: next(f)?,
            },
            Tag::EndAudit => Action::EndAudit {
                event: next(f)?,
                outcome: next(f)?,
            },
            Tag::Initialize => Action::Initialize(Initialize {
                cluster_version: next(f)?,
                global_prefix: next(f)?,
                members: next(f)?,
                first_token: next(f)?,
                hold_off_ms: next(f)?,
            }),
            Tag::AdmitName => Action::AdmitName {
                name: next(f)?,
                role: next(f)?,
            },
            Tag::JoinMember => Action::JoinMember(next(f)?),
            Tag::NameMember => Action::NameMember {
                node: next(f)?,
                name: next(f)?,
            },
        })
    }
}

fn read_session<'de, A: SeqAccess<'de>>(f: &mut A) -> Result<SessionCommand, A::Error> {
    Ok(SessionCommand {
        caller: next(f)?,
        id: next(f)?,
        step: match next(f)? {
            step @ (StepTag::Open | StepTag::OpenOnce) => SessionStep::Open {
                ttl_ms: next(f)?,
                description: next(f)?,
                idempotency: next_if(matches!(step, StepTag::OpenOnce), f)?,
            },
            StepTag::KeepAlive => SessionStep::KeepAlive,
            StepTag::Close => SessionStep::Close,
        },
    })
}

/// Decodes the next field if `is_stored`, for fields that an older format version lacks.
fn next_if<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(
    is_stored: bool,
    f: &mut A,
) -> Result<Option<T>, A::Error> {
    is_stored.then(|| next(f)).transpose()
}

#[inline]
fn read_plain_acquire<'de, A: SeqAccess<'de>>(f: &mut A) -> Result<Acquire, A::Error> {
    let caller = next(f)?;
    let key = next(f)?;
    let holder = next(f)?;
    Ok(Acquire {
        caller,
        holder,
        claim: Claim::exclusive(LockKeys::One(key), next(f)?),
        retry_attempts: next(f)?,
        window_ms: next(f)?,
        fifo: next(f)?,
        idempotency: next(f)?,
    })
}

fn read_acquire<'de, A: SeqAccess<'de>>(f: &mut A) -> Result<Acquire, A::Error> {
    let (description, options): (_, ClaimOptions) = next(f)?;
    if options.value.is_some() {
        return Err(Error::custom("an acquire cannot have a value"));
    }
    let mut acquire = read_plain_acquire(f)?;
    acquire.claim.options = options;
    acquire.claim.description = description;
    Ok(acquire)
}

#[inline]
fn read_extend<'de, A: SeqAccess<'de>>(set: Option<KeySet>, f: &mut A) -> Result<Extend, A::Error> {
    Ok(Extend {
        caller: next(f)?,
        keys: LockKeys::new(next(f)?, set),
        holder: next(f)?,
        change: LeaseChange::Add(next(f)?),
        idempotency: next(f)?,
    })
}

#[inline]
fn read_release<'de, A: SeqAccess<'de>>(
    set: Option<KeySet>,
    after_ms: u64,
    f: &mut A,
) -> Result<Release, A::Error> {
    Ok(Release {
        caller: next(f)?,
        keys: LockKeys::new(next(f)?, set),
        holder: next(f)?,
        after_ms,
        outcome: None,
        idempotency: next(f)?,
    })
}

/// Decodes the list of options that follows the fields of `plain`.
fn read_list<'de, T: Options, A: SeqAccess<'de>>(plain: T, f: &mut A) -> Result<T, A::Error> {
    plain.with_list(&next(f)?)
}
