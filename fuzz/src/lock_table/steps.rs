//! The log entries that are decoded from a fuzz input.

use arbitrary::Arbitrary;
use evermind_lock::command::{
    Acquire, Action, AddMember, Attachment, ChangeMember, Claim, ClientId, ClientOperation,
    CloseSession, CreateLicence, Description, EvictWaiter, Extend, ForceRelease, Idempotency,
    KeyHash, KeyId, KeySet, LicenceId, Lifetime, LockKeys, LockMode, MemberReport, OpId, Release,
    RequestName, SessionCommand, SessionId, SessionStep, SetLimit, Settled, UpdateLicence,
};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::logout::{Login, LoginGroup};
use evermind_lock::member::{InitialMember, Initialize, JoinMember, NodeInfo, Role};
use evermind_lock::names::{
    Holder, IdempotencyKey, IdentityId, Key, LicenceName, NodeName, Owner, Reason, Resource,
};

/// A number, usually a small one, so that operations affect each other.
#[derive(Debug, Clone, Copy, Arbitrary)]
pub(super) enum Number {
    Small(u8),
    Middle(u16),
    Any(u64),
    NearMax(u8),
}

impl Number {
    pub(super) fn value(self) -> u64 {
        match self {
            Number::Small(number) => u64::from(number % 8),
            Number::Middle(number) => u64::from(number),
            Number::Any(number) => number,
            Number::NearMax(number) => u64::MAX - u64::from(number),
        }
    }
}

/// One entry.
#[derive(Debug, Clone, Arbitrary)]
pub(crate) struct Step {
    /// Node, incarnation, sequence number and `answered_below`.
    pub(super) operation: Option<(u8, u8, Number, Number)>,
    /// The increments of cluster time and wall-clock time.
    pub(super) time: Option<(Number, Number)>,
    /// The stamp is from another term.
    pub(super) is_stale: bool,
    pub(super) what: What,
}

#[derive(Debug, Clone, Arbitrary)]
pub(super) enum What {
    Acquire {
        caller: u8,
        on: u8,
        by: u8,
        lease_ms: Number,
        retry_attempts: u32,
        window_ms: Number,
        fifo: bool,
        named: Option<(u8, u8)>,
    },
    Extend {
        caller: u8,
        on: u8,
        by: u8,
        extend_by_ms: Number,
        named: Option<(u8, u8)>,
    },
    Release {
        caller: u8,
        on: u8,
        by: u8,
        named: Option<(u8, u8)>,
    },
    /// Acquires with an owner and a window of a minute.
    AcquireWithOptions(u8, u8, u8),
    /// Force-releases the grant with this token, or evicts the waiter with this ticket.
    End(u8, u8, Number, bool),
    /// Opens a session, keeps it alive, or closes it.
    Session(u8, u8, u8),
    Abandon(u8, u8, Number, u8, u8),
    Reattach(u8, u8, Number, u8, u8),
    DetachNode(u8, Number),
    Expire,
    Bootstrap(u8),
    RecordMember(u8, u8),
    AddApiKey(u8, u8),
    CreateLicence {
        identity: u8,
        key: u8,
        limit: Option<Number>,
        monthly: bool,
        expires_ms: Option<Number>,
    },
    RevokeLicence(Number),
    CreateApiKey(u8, u8),
    /// Creates an API key of a licence, with a prefix and an expiry.
    CreateLimitedKey(u8, u8, Option<u8>, Option<Number>, bool),
    DeleteApiKey(u8, u8),
    DeleteApiKeyById(Number, Number),
    /// Repeats the previous entry.
    Again,
    /// Resumes the last acquire, with the time waited and the attempts charged so far.
    Resume(Number, u32),
    AddMember(u8, u8),
    ReserveNode(u8),
    ChangeMember(u8, u8, Option<u8>),
    RemoveMember(u8),
    RaiseClusterVersion(u8),
    UpdateLicence {
        licence: Number,
        /// Each field has a flag that is true if the field changes.
        limit: (bool, Option<Number>),
        expires_ms: (bool, Option<Number>),
    },
    /// Sets the limit of a semaphore.
    SetLimit(u8, u8, u8),
    /// Releases a lock with a delay.
    ReleaseAfter(u8, u8, u8, Number),
    /// Force-closes the session with this public number.
    CloseSession(u8, u8, Number),
    /// Waits for a lock with a numbered operation: its number, the number of earlier operations
    /// that stay unsettled, and whether it closes the client.
    AcquireNumbered(u8, u8, u8, u8, u8, bool),
}

pub(super) fn info(number: u8) -> NodeInfo {
    NodeInfo {
        peer: format!("a:{}", number % 4),
        cluster_version: number % 4,
        ..NodeInfo::default()
    }
}

fn node_name(number: u8) -> NodeName {
    NodeName::new(&format!("n{}", number % 4)).expect("a name")
}

/// Returns the newer action that a step selects with a number from 128. These actions have no
/// variants of their own, because a new variant changes the meaning of every input in the corpus.
fn named_action(what: &What) -> Option<Action> {
    Some(match *what {
        What::Bootstrap(number @ 128..) => {
            let member = |node: u8| InitialMember {
                name: (number >> node & 1 == 0).then(|| node_name(node % (2 + number % 2))),
                peer: info(node).peer,
            };
            Action::Initialize(Initialize {
                cluster_version: 2 + (number >> 6 & 1),
                global_prefix: "p".to_owned(),
                members: (1..=3).map(|node| (node.into(), member(node))).collect(),
                first_token: u64::from(number % 4) << 50,
                hold_off_ms: [0, 0, 100, u64::MAX][usize::from(number >> 4 & 3)],
            })
        }
        What::AddMember(disk, name @ 128..) => Action::JoinMember(JoinMember {
            name: node_name(name),
            disk: disk.into(),
            info: info(disk),
        }),
        What::ChangeMember(name @ 128.., role, _) => Action::AdmitName {
            name: node_name(name),
            role: [Role::Voter, Role::Learner, Role::Leaving][usize::from(role % 3)],
        },
        What::ReserveNode(number @ 128..) => Action::NameMember {
            node: u64::from(number % 8),
            name: node_name(number / 8),
        },
        What::RaiseClusterVersion(number @ 208..) => Action::RewindDate(1 << (number - 208)),
        What::RemoveMember(number @ 128..) => Action::LogOut(
            LoginGroup([number.saturating_sub(248); 8]),
            Login {
                expires_ms: u64::from(number) << 20,
                id: [0; 12],
            },
        ),
        What::RaiseClusterVersion(128..) => Action::EndHoldOff,
        _ => return None,
    })
}

pub(super) fn key(number: u8) -> Key {
    Key::new(&format!("k{}", number % 4)).expect("a key")
}

fn session(number: u8) -> SessionId {
    SessionId([number % 6; 16])
}

pub(super) fn holder(number: u8) -> Holder {
    Holder::new(&format!("h{}", number % 6)).expect("a holder")
}

pub(super) fn identity(number: u8) -> IdentityId {
    IdentityId::new(&format!("t{}", number % 3)).expect("an identity")
}

pub(super) fn hash(number: u8) -> KeyHash {
    KeyHash([number % 12; 32])
}

pub(super) fn idempotency(named: Option<(u8, u8)>) -> Option<Idempotency> {
    named.map(|(key, print)| Idempotency {
        name: IdempotencyKey::new(&format!("i{}", key % 4))
            .expect("an idempotency key")
            .into(),
        fingerprint: [print % 3; 16],
    })
}

pub(super) fn attachment(
    node: u8,
    incarnation: u8,
    sequence: Number,
    on: u8,
    by: u8,
) -> Attachment {
    Attachment {
        operation: OpId {
            node: u64::from(node % 4),
            incarnation: u64::from(incarnation % 4),
            sequence: sequence.value(),
        },
        resource: resource(on),
        holder: holder(by),
    }
}

pub(super) fn resource(on: u8) -> Resource {
    Resource {
        identity: identity(on / 4),
        key: key(on),
    }
}

pub(super) fn action(what: &What) -> Action {
    if let Some(action) = named_action(what) {
        return action;
    }
    match *what {
        What::Acquire {
            caller,
            on,
            by,
            lease_ms,
            retry_attempts,
            window_ms,
            fifo,
            named,
        } => Action::Acquire(Acquire {
            caller: KeyId(u64::from(caller % 8)),
            claim: Claim::exclusive(key(on), lease_ms.value()),
            holder: holder(by),
            retry_attempts,
            window_ms: window_ms.value(),
            fifo,
            idempotency: idempotency(named),
        }),
        What::Extend {
            caller,
            on,
            by,
            extend_by_ms,
            named,
        } => Action::Extend(Extend {
            caller: KeyId(u64::from(caller % 8)),
            keys: key(on).into(),
            holder: holder(by),
            extend_by_ms: extend_by_ms.value(),
            idempotency: idempotency(named),
        }),
        What::Release {
            caller,
            on,
            by,
            named,
        } => Action::Release(Release {
            caller: KeyId(u64::from(caller % 8)),
            keys: key(on).into(),
            holder: holder(by),
            after_ms: 0,
            idempotency: idempotency(named),
        }),
        What::AcquireWithOptions(caller, on, by) => {
            let keys = KeySet::try_from(vec![key(0), key(1 + on % 3)]).ok();
            let keys = keys.filter(|_| caller / 32 % 2 == 1);
            let claim = Claim {
                keys: LockKeys::new(key(on), keys),
                mode: match caller / 8 % 4 {
                    0 | 1 => LockMode::Shared,
                    2 => LockMode::Permits {
                        permits: u32::from(by % 3),
                        limit: 3,
                    },
                    _ => LockMode::Exclusive,
                },
                lifetime: Lifetime::new(5, (by % 3 == 0).then(|| session(by))),
                max_hold_ms: (by % 2 == 0).then_some(20),
                lock_delay_ms: u64::from(caller / 64) * 10,
                description: Description {
                    owner: Owner::new(&format!("o{by}")).ok(),
                    metadata: None,
                },
            };
            Action::Acquire(Acquire {
                caller: KeyId(u64::from(caller % 8)),
                claim,
                holder: holder(by),
                retry_attempts: 1,
                window_ms: 60_000,
                fifo: false,
                idempotency: None,
            })
        }
        What::ReleaseAfter(caller, on, by, after_ms) => Action::Release(Release {
            caller: KeyId(u64::from(caller % 8)),
            keys: key(on).into(),
            holder: holder(by),
            after_ms: after_ms.value(),
            idempotency: None,
        }),
        What::CloseSession(caller, of, number) => Action::CloseSession(CloseSession {
            caller: (caller > 8).then_some(KeyId(u64::from(caller % 8))),
            identity: identity(of),
            number: number.value(),
        }),
        What::AcquireNumbered(caller, on, by, number, open, closes) => {
            let sequence = 1 + u64::from(number % 8);
            let mark = sequence.saturating_sub(u64::from(open % 4)).max(1);
            let operation = ClientOperation {
                client: ClientId([caller / 128; 16]),
                sequence,
                settled: Settled::new(mark, &[]).expect("a mark"),
                opened_ms: Some(0),
                closes,
            };
            Action::Acquire(Acquire {
                caller: KeyId(u64::from(caller % 8)),
                claim: Claim::exclusive(key(on), 5),
                holder: holder(by),
                retry_attempts: 1,
                window_ms: 60_000,
                fifo: false,
                idempotency: Some(Idempotency {
                    name: RequestName::Client(operation),
                    fingerprint: [0; 16],
                }),
            })
        }
        What::SetLimit(caller, on, limit) => Action::SetLimit(SetLimit {
            caller: (caller > 8).then_some(KeyId(u64::from(caller % 8))),
            resource: resource(on),
            limit: u32::from(limit),
        }),
        What::End(caller, on, number, true) => Action::ForceRelease(ForceRelease {
            caller: (caller > 8).then_some(KeyId(u64::from(caller % 8))),
            resource: resource(on),
            fencing_token: number.value(),
            reason: Reason::new("r").expect("a reason"),
        }),
        What::End(caller, on, number, false) => Action::EvictWaiter(EvictWaiter {
            caller: (caller > 8).then_some(KeyId(u64::from(caller % 8))),
            resource: resource(on),
            ticket: number.value(),
        }),
        What::Session(caller, id, step) if step % 8 == 5 => {
            let keep = |id| (KeyId(u64::from(caller % 8)), session(id));
            Action::KeepSessions([id, step / 8].map(keep).into())
        }
        What::Session(caller, id, step) => Action::Session(Box::new(SessionCommand {
            caller: KeyId(u64::from(caller % 8)),
            id: session(id),
            step: match step % 4 {
                0 => SessionStep::Close,
                1 => SessionStep::KeepAlive,
                _ => SessionStep::Open {
                    ttl_ms: u64::from(step) * 20,
                    description: Description::default(),
                    idempotency: None,
                },
            },
        })),
        What::Abandon(node, incarnation, sequence, on, by) => {
            Action::Abandon(attachment(node, incarnation, sequence, on, by))
        }
        What::Reattach(node, incarnation, sequence, on, by) => {
            Action::Reattach(attachment(node, incarnation, sequence, on, by))
        }
        What::DetachNode(node, incarnation) => Action::DetachNode {
            node: u64::from(node % 4),
            incarnation: incarnation.value(),
        },
        What::Expire | What::Again | What::Resume(..) => Action::Expire,
        What::Bootstrap(length) => Action::Bootstrap {
            global_prefix: "p".repeat(length.into()),
            initial_members: [1, 2, 3].into(),
        },
        What::RecordMember(node, disk) => Action::RecordMember(MemberReport {
            node: u64::from(node),
            disk: u128::from(disk),
            info: info(disk),
        }),
        What::AddMember(disk, token) => Action::AddMember(AddMember {
            disk: u128::from(disk),
            info: info(disk),
            role: if disk % 3 == 0 {
                Role::Learner
            } else {
                Role::Voter
            },
            token: u64::from(token % 4),
            uses: 3,
        }),
        What::ReserveNode(token) => Action::ReserveNode {
            token: u64::from(token % 4),
        },
        What::ChangeMember(node, role, replaces) => Action::ChangeMember(ChangeMember {
            node: u64::from(node % 8),
            role: [Role::Voter, Role::Learner, Role::Leaving][usize::from(role % 3)],
            replaces: replaces.map(|old| u64::from(old % 8)),
        }),
        What::RemoveMember(node) => Action::RemoveMember(u64::from(node % 8)),
        What::RaiseClusterVersion(cluster_version) => {
            Action::RaiseClusterVersion(cluster_version % 4)
        }
        What::AddApiKey(key, of) => Action::AddApiKey {
            hash: hash(key),
            identity: identity(of),
        },
        What::CreateLicence {
            identity: of,
            key,
            limit,
            monthly,
            expires_ms,
        } => Action::CreateLicence(CreateLicence {
            name: LicenceName::new("l").expect("a name"),
            identity: identity(of),
            key: hash(key),
            limit: limit.map(Number::value),
            period: if monthly { Period::Month } else { Period::None },
            expires_ms: expires_ms.map(Number::value),
        }),
        What::RevokeLicence(id) => Action::RevokeLicence(LicenceId(id.value())),
        What::UpdateLicence {
            licence,
            limit: (new_limit, limit),
            expires_ms: (new_expiry, expires_ms),
        } => Action::UpdateLicence(UpdateLicence {
            licence: LicenceId(licence.value()),
            name: new_limit.then(|| LicenceName::new("m").expect("a name")),
            limit: new_limit.then(|| limit.map(Number::value)),
            expires_ms: new_expiry.then(|| expires_ms.map(Number::value)),
        }),
        What::CreateApiKey(licence, key) => Action::CreateApiKey {
            licence: hash(licence),
            hash: hash(key),
            terms: None,
        },
        What::CreateLimitedKey(licence, number, prefix, expires_ms, acquires) => {
            let permission = if acquires {
                Permission::Acquire
            } else {
                Permission::Read
            };
            Action::CreateApiKey {
                licence: hash(licence),
                hash: hash(number),
                terms: Some(KeyTerms {
                    name: None,
                    expires_ms: expires_ms.map(Number::value),
                    prefix: prefix.map(key),
                    permissions: Permissions::of([permission]),
                }),
            }
        }
        What::DeleteApiKey(licence, key) => Action::DeleteApiKey {
            licence: hash(licence),
            hash: hash(key),
        },
        What::DeleteApiKeyById(licence, key) => Action::DeleteApiKeyById {
            licence: LicenceId(licence.value()),
            key: KeyId(key.value()),
        },
    }
}
