//! The log entries that the lines of a script mean.

use evermind_lock::audit::AuditEntry;
use evermind_lock::claim::{Adoption, GrantSource};
use evermind_lock::command::{
    Acquire, Action, AuditId, ChangeMember, Claim, CloseSession, CreateLicence, Description,
    EvictWaiter, Extend, ForceRelease, JobOutcome, KeyId, LeaseChange, LicenceId, LockKeys,
    LockMode, MemberReport, Release, Resume, SessionCommand, SessionId, SessionStep, SetLimit,
    UpdateLicence,
};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::logout::{Login, LoginGroup};
use evermind_lock::member::{InitialMember, Initialize, JoinMember, NodeInfo, Role};
use evermind_lock::names::{
    AuditText, Key, KeyName, LicenceName, Metadata, NodeName, OutcomeMessage, Owner, Reason,
    TenantId,
};

use crate::support::line::Line;

fn acquire(line: &Line<'_>) -> Result<Acquire, String> {
    Ok(Acquire {
        caller: line.caller()?,
        claim: claim(line)?,
        holder: line.holder(2)?,
        retry_attempts: u32::try_from(line.option("retries", 10)?).unwrap(),
        window_ms: line.option("window", 5_000)?,
        fifo: line.words.contains(&"fifo"),
        idempotency: line.idempotency()?,
    })
}

pub(crate) fn keys(line: &Line<'_>) -> Result<LockKeys, String> {
    Ok(LockKeys::new(line.resource(1)?.key, line.keys()?))
}

pub(crate) fn description(line: &Line<'_>) -> Description {
    let (owner, metadata) = (line.options.get("owner"), line.options.get("metadata"));
    Description {
        owner: owner.map(|text| Owner::new(text).unwrap()),
        metadata: metadata.map(|text| Metadata::new(text).unwrap()),
    }
}

fn claim(line: &Line<'_>) -> Result<Claim, String> {
    let words = &line.words;
    let mode = match line.given("permits")? {
        _ if words.contains(&"shared") => LockMode::Shared,
        None => LockMode::Exclusive,
        Some(permits) => LockMode::Permits {
            permits: u32::try_from(permits).unwrap(),
            limit: u32::try_from(line.option("limit", 3)?).unwrap(),
        },
    };
    let new = if words.contains(&"any") {
        Claim::any_of
    } else {
        Claim::exclusive
    };
    let mut claim = new(keys(line)?, line.option("lease", 10_000)?);
    claim.options.mode = mode;
    claim.options.session = line.given("session")?.map(session);
    claim.options.max_hold_ms = line.given("hold")?;
    claim.options.lock_delay_ms = line.option("delay", 0)?;
    if words.contains(&"adopt") {
        let fencing_token = line.given("token")?;
        claim
            .options
            .set_source(GrantSource::Adoption(Adoption { fencing_token }));
    }
    claim.description = description(line);
    Ok(claim)
}

/// The third word is the address for clients, the fourth that for peers.
fn node_info(line: &Line<'_>) -> Result<NodeInfo, String> {
    Ok(NodeInfo {
        http: line.word(3)?.to_owned(),
        peer: line.word(4)?.to_owned(),
        cluster_version: u8::try_from(line.option("version", 5)?).unwrap(),
        ..NodeInfo::default()
    })
}

fn role(word: &str) -> Result<Role, String> {
    match word {
        "voter" => Ok(Role::Voter),
        "learner" => Ok(Role::Learner),
        "leaving" => Ok(Role::Leaving),
        other => Err(format!("no such role: {other}")),
    }
}

/// `GROUP EXPIRY`: a login to the console.
pub(crate) fn login(line: &Line<'_>) -> Result<(LoginGroup, Login), String> {
    let login = Login {
        expires_ms: line.number(2)?,
        id: [7; 12],
    };
    Ok((LoginGroup(line.number(1)?.to_be_bytes()), login))
}

fn node_name(word: &str) -> Result<NodeName, String> {
    NodeName::new(word).map_err(|e| e.to_string())
}

/// `initialize PREFIX NAME...`: the members get ids from 1, and the address `NAME:2`. The name `-`
/// is a member without a name.
fn initialize(line: &Line<'_>) -> Result<Initialize, String> {
    let member = |word: &&str| InitialMember {
        name: node_name(word).ok(),
        peer: format!("{word}:2"),
    };
    Ok(Initialize {
        cluster_version: u8::try_from(line.option("version", 5)?).unwrap(),
        global_prefix: line.word(1)?.to_owned(),
        members: (1..).zip(line.words[2..].iter().map(member)).collect(),
        first_token: line.option("first", 1)?,
        hold_off_ms: line.option("hold-off", 0)?,
    })
}

/// Reads `failed=MESSAGE` or `succeeded=MESSAGE`.
pub(crate) fn outcome(line: &Line<'_>) -> Option<JobOutcome> {
    let failed = line.options.get("failed");
    let message = failed.or(line.options.get("succeeded"))?;
    Some(JobOutcome {
        is_success: failed.is_none(),
        message: OutcomeMessage::new(message).ok(),
    })
}

/// Reads an action. `named=NAME` names the caller of a forced release or close.
pub(crate) fn action(line: &Line<'_>) -> Result<Action, String> {
    let action = unnamed_action(line)?;
    Ok(match line.options.get("named") {
        Some(name) => action.by(Owner::new(name).unwrap(), u8::MAX),
        None => action,
    })
}

#[allow(clippy::too_many_lines, reason = "one arm for each action")]
fn unnamed_action(line: &Line<'_>) -> Result<Action, String> {
    Ok(match line.word(0)? {
        "acquire" => Action::Acquire(acquire(line)?),
        "resume" => Action::Resume(Box::new(Resume {
            acquire: acquire(line)?,
            waited_ms: line.option("waited", 0)?,
            attempts: u32::try_from(line.option("attempts", 1)?).unwrap(),
        })),
        "session" => Action::Session(Box::new(SessionCommand {
            caller: line.caller()?,
            id: session(line.number(2)?),
            step: match line.word(1)? {
                "open" => SessionStep::Open {
                    ttl_ms: line.option("ttl", 10_000)?,
                    description: description(line),
                    idempotency: line.idempotency()?,
                },
                "keep" => SessionStep::KeepAlive,
                "close" => SessionStep::Close,
                "keep-supervised" => SessionStep::KeepSupervised,
                "close-supervised" => SessionStep::CloseSupervised(outcome(line)),
                other => return Err(format!("no such step: {other}")),
            },
        })),
        "keep-sessions" => Action::KeepSessions(vec![
            (line.caller()?, session(line.number(1)?)),
            (line.caller()?, session(line.number(2)?)),
        ]),
        "close-session" => Action::CloseSession(CloseSession {
            caller: line.given("by")?.map(KeyId),
            tenant: line.resource(0)?.tenant,
            number: line.number(1)?,
            is_immediate: line.option("immediate", 0)? == 1,
        }),
        "force-release" => Action::ForceRelease(ForceRelease {
            caller: line.given("by")?.map(KeyId),
            resource: line.resource(1)?,
            fencing_token: line.number(2)?,
            reason: Reason::new(line.word(3)?).map_err(|e| e.to_string())?,
            is_immediate: line.option("immediate", 0)? == 1,
        }),
        "freeze" => crate::support::freezes::add(line)?,
        "unfreeze" => crate::support::freezes::remove(line)?,
        "change-freeze" => crate::support::freezes::change(line)?,
        "admit-waiter" => crate::support::freezes::admit(line)?,
        "evict" => Action::EvictWaiter(EvictWaiter {
            caller: line.given("by")?.map(KeyId),
            resource: line.resource(1)?,
            ticket: line.number(2)?,
        }),
        "set-limit" => Action::SetLimit(SetLimit {
            caller: line.given("by")?.map(KeyId),
            resource: line.resource(1)?,
            limit: u32::try_from(line.number(2)?).unwrap(),
        }),
        "extend" => Action::Extend(Extend {
            caller: line.caller()?,
            keys: keys(line)?,
            holder: line.holder(2)?,
            fencing_token: Some(line.option("token", 0)?).filter(|token| *token > 0),
            change: if line.words.contains(&"set") {
                LeaseChange::Set(line.number(3)?)
            } else if line.words.contains(&"at-least") {
                LeaseChange::AtLeast(line.number(3)?)
            } else {
                LeaseChange::Add(line.number(3)?)
            },
            stage: crate::support::stages::request(line)?,
            idempotency: line.idempotency()?,
        }),
        "release" => Action::Release(Release {
            caller: line.caller()?,
            keys: keys(line)?,
            holder: line.holder(2)?,
            fencing_token: line.given("token")?,
            after_ms: line.option("after", 0)?,
            outcome: outcome(line),
            stage: crate::support::stages::name(line)?.map(Box::new),
            idempotency: line.idempotency()?,
        }),
        "if" => Action::Conditional(crate::support::values::conditional(line)?),
        "abandon" => Action::Abandon(line.attachment()?),
        "reattach" => Action::Reattach(line.attachment()?),
        "detach-node" => Action::DetachNode {
            node: line.number(1)?,
            incarnation: line.number(2)?,
        },
        "rewind-date" => Action::RewindDate(line.number(1)?),
        "log-out" => {
            let (group, login) = login(line)?;
            Action::LogOut(group, login)
        }
        "expire" => Action::Expire,
        "end-hold-off" => Action::EndHoldOff,
        "member" => Action::RecordMember(MemberReport {
            node: line.number(1)?,
            disk: u128::from(line.number(2)?),
            info: node_info(line)?,
        }),
        "initialize" => Action::Initialize(initialize(line)?),
        "admit" => Action::AdmitName {
            name: node_name(line.word(1)?)?,
            role: role(line.word(2)?)?,
        },
        "join-as" => Action::JoinMember(JoinMember {
            name: node_name(line.word(1)?)?,
            disk: u128::from(line.number(2)?),
            info: node_info(line)?,
        }),
        "name" => Action::NameMember {
            node: line.number(1)?,
            name: node_name(line.word(2)?)?,
        },
        "change" => Action::ChangeMember(ChangeMember {
            node: line.number(1)?,
            role: role(line.word(2)?)?,
            replaces: line.given("replaces")?,
        }),
        "remove" => Action::RemoveMember(line.number(1)?),
        "version" => Action::RaiseClusterVersion(u8::try_from(line.number(1)?).unwrap()),
        "create-licence" => Action::CreateLicence(CreateLicence {
            name: LicenceName::new(line.word(1)?).map_err(|e| e.to_string())?,
            tenant: TenantId::new(line.word(2)?).map_err(|e| e.to_string())?,
            key: line.hash(3)?,
            limit: line.given("limit")?,
            period: if line.words.contains(&"month") {
                Period::Month
            } else {
                Period::None
            },
            expires_ms: line.given("expires")?,
        }),
        "update" => {
            let name = line.options.get("name");
            Action::UpdateLicence(UpdateLicence {
                licence: LicenceId(line.number(1)?),
                name: name.map(|name| LicenceName::new(name).unwrap()),
                limit: line.changed("limit")?,
                expires_ms: line.changed("expires")?,
            })
        }
        "revoke" => Action::RevokeLicence(LicenceId(line.number(1)?)),
        name @ ("create-key" | "create-limited-key") => Action::CreateApiKey {
            licence: line.hash(1)?,
            hash: line.hash(2)?,
            terms: (name != "create-key").then_some(key_terms(line)?),
        },
        "issue-key" => Action::IssueApiKey {
            licence: LicenceId(line.number(1)?),
            hash: line.hash(2)?,
            terms: key_terms(line)?,
        },
        "trust" => Action::CreateTrustRule(Box::new(crate::support::trust_rules::create(line)?)),
        "delete-key" => Action::DeleteApiKey {
            licence: line.hash(1)?,
            hash: line.hash(2)?,
        },
        "delete-key-by-id" => Action::DeleteApiKeyById {
            licence: LicenceId(line.number(1)?),
            key: KeyId(line.number(2)?),
        },
        "begin-audit" => {
            let text = |at| AuditText::new(line.word(at)?).map_err(|e| e.to_string());
            Action::BeginAudit(AuditEntry {
                by: text(1)?,
                address: text(2)?,
                request: text(3)?,
                action: text(4)?,
                details: text(5)?,
            })
        }
        "end-audit" => Action::EndAudit {
            event: AuditId(line.number(1)?),
            outcome: AuditText::new(line.word(2)?).map_err(|e| e.to_string())?,
        },
        "add-key" => Action::AddApiKey {
            hash: line.hash(1)?,
            tenant: TenantId::new(line.word(2)?).map_err(|e| e.to_string())?,
        },
        other => return Err(format!("no such command: {other}")),
    })
}

pub(crate) fn session(number: u64) -> SessionId {
    SessionId(u128::from(number).to_be_bytes())
}

pub(crate) fn key_terms(line: &Line<'_>) -> Result<KeyTerms, String> {
    Ok(KeyTerms {
        name: line.options.get("name").map(|n| KeyName::new(n).unwrap()),
        expires_ms: line.given("expires")?,
        prefix: line.options.get("prefix").map(|p| Key::new(p).unwrap()),
        permissions: match line.options.get("only") {
            None => Permissions::DEFAULT,
            Some(&"read") => Permissions::of([Permission::Read]),
            Some(&"force") => Permissions::of([Permission::Force]),
            Some(&"freeze") => Permissions::of([Permission::Freeze]),
            Some(&"force,freeze") => Permissions::of([Permission::Force, Permission::Freeze]),
            Some(_) => Permissions::of([Permission::Acquire]),
        },
    })
}
