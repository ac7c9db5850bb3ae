//! Turns plans into entries of a log.

use std::collections::BTreeMap;

use evermind_lock::command::{
    Acquire, Action, AddMember, Attachment, AuditEntry, AuditId, ChangeMember, Claim, ClientId,
    ClientOperation, Command, CreateLicence, Description, EvictWaiter, Extend, ForceRelease,
    Idempotency, KeyHash, KeyId, KeySet, LicenceId, Lifetime, LockKeys, LockMode, MemberReport,
    OpId, Operation, Release, RequestName, Resume, SessionCommand, SessionId, SessionStep,
    SetLimit, Settled, Stamp, UpdateLicence,
};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::member::{NodeInfo, Role};
use evermind_lock::names::{
    AuditText, Holder, IdempotencyKey, IdentityId, Key, KeyName, LicenceName, Metadata, Owner,
    Reason, Resource,
};
use evermind_lock::table::{EntryContext, LockTable};

use crate::plans::{How, Named, Numbered, Planned, What};

const IDENTITIES: [&str; 2] = ["team-a", "team-b"];

pub(crate) struct Writer {
    index: u64,
    now_ms: u64,
    wall_ms: u64,
    /// Per server: incarnation, next sequence number, and the actions of this incarnation.
    servers: BTreeMap<usize, (u64, u64, Vec<Action>)>,
    /// Every acquire, with its attachment.
    acquires: Vec<(Acquire, Attachment)>,
    /// Number of operations that each client has numbered.
    numbered: [u64; 3],
}

fn key(number: usize) -> Key {
    Key::new(&format!("key-{number}")).unwrap()
}

fn holder(number: usize) -> Holder {
    Holder::new(&format!("holder-{number}")).unwrap()
}

fn resource(number: usize, identity: usize) -> Resource {
    Resource {
        identity: IdentityId::new(IDENTITIES[identity]).unwrap(),
        key: key(number),
    }
}

fn session(number: u64) -> SessionId {
    SessionId([u8::try_from(number).unwrap(); 16])
}

/// Some requests are for several keys.
fn several(lease_ms: u64) -> Option<KeySet> {
    let keys: &[usize] = match lease_ms % 12 {
        4 => &[0, 2],
        5 => &[0, 1, 2],
        6 => &[1, 2],
        _ => return None,
    };
    KeySet::try_from(keys.iter().map(|number| key(*number)).collect::<Vec<_>>()).ok()
}

/// Half of the clients send a description. The first key is a shared lock, the second mostly a
/// semaphore.
fn claim(key: Key, number: u64) -> Claim {
    let keys = LockKeys::new(key, several(number));
    let permits = u32::try_from(1 + number % 2).unwrap();
    let mode = match (keys.first().as_str(), number % 5) {
        ("key-0", 0..=2) => LockMode::Shared,
        ("key-1", 0..=3) => LockMode::Permits {
            permits,
            limit: if number.is_multiple_of(11) { 2 } else { 3 },
        },
        _ => LockMode::Exclusive,
    };
    let session = (number % 7 < 2).then(|| session(number % 2));
    Claim {
        keys,
        mode,
        lifetime: Lifetime::new(number, session),
        max_hold_ms: (number.is_multiple_of(6)).then_some(number * 3 / 2),
        lock_delay_ms: if number.is_multiple_of(3) { number } else { 0 },
        description: Description {
            owner: (number.is_multiple_of(2))
                .then(|| Owner::new(&format!("owner-{number}")).unwrap()),
            metadata: (number.is_multiple_of(4)).then(|| Metadata::new("{}").unwrap()),
        },
    }
}

/// Some nodes share an address.
fn info(disk: u64) -> NodeInfo {
    NodeInfo {
        peer: format!("p:{}", disk % 5),
        level: u8::try_from(1 + disk % 2).unwrap(),
        ..NodeInfo::default()
    }
}

fn hash(number: u8) -> KeyHash {
    KeyHash([number; 32])
}

impl Writer {
    pub(crate) fn new() -> Self {
        Self {
            index: 0,
            now_ms: 0,
            wall_ms: 1_700_000_000_000,
            servers: BTreeMap::new(),
            acquires: Vec::new(),
            numbered: [0; 3],
        }
    }

    fn idempotency(&mut self, named: Option<&Named>, fingerprint: u64) -> Option<Idempotency> {
        let name = match named? {
            Named::Key(number) => {
                let key = IdempotencyKey::new(&format!("name-{number}"));
                RequestName::Key(key.unwrap())
            }
            Named::Numbered(numbered) => RequestName::Client(self.numbered(numbered)),
        };
        Some(Idempotency {
            name,
            // Most requests with the same name are identical.
            fingerprint: [u8::try_from(fingerprint % 2).unwrap(); 16],
        })
    }

    fn numbered(&mut self, numbered: &Numbered) -> ClientOperation {
        let newest = &mut self.numbered[usize::from(numbered.client)];
        let sequence = match numbered.back {
            Some(back) => newest.saturating_sub(back).max(1),
            None => *newest + 1,
        };
        *newest = sequence.max(*newest);
        let mark = sequence.saturating_sub(numbered.open).max(1);
        let range = numbered.range.map(|(from, length)| {
            let first = mark + 1 + from;
            (first, first + length)
        });
        let range = range.filter(|(first, last)| !(*first..=*last).contains(&sequence));
        ClientOperation {
            client: ClientId([numbered.client; 16]),
            sequence,
            settled: Settled::new(mark, range.as_slice()).unwrap(),
            opened_ms: numbered
                .opened_ms_ago
                .map(|ms| self.now_ms.saturating_sub(ms)),
            closes: numbered.closes,
        }
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    fn action(&mut self, table: &LockTable, what: &What) -> Action {
        let asked = |back: usize| {
            let at = self.acquires.len().checked_sub(1 + back);
            at.map(|at| self.acquires[at].clone())
        };
        let attachment = |back| asked(back).map(|(_, attachment)| attachment);
        match *what {
            What::Acquire {
                caller,
                key: number,
                holder: uuid,
                lease_ms,
                retry_attempts,
                window_ms,
                ref named,
            } => Action::Acquire(Acquire {
                caller: KeyId(caller),
                claim: claim(key(number), lease_ms),
                holder: holder(uuid),
                retry_attempts,
                window_ms,
                fifo: lease_ms % 2 == 0,
                idempotency: self.idempotency(named.as_ref(), u64::from(lease_ms % 16 == 0)),
            }),
            What::Extend {
                caller,
                key: number,
                holder: uuid,
                by_ms,
                ref named,
            } => {
                // Half of them extend what was acquired just before.
                let recent = asked(usize::try_from(by_ms / 2 % 4).unwrap());
                let recent = recent.filter(|_| by_ms.is_multiple_of(2));
                let (caller, key, holder) = match recent {
                    Some((acquire, _)) => (
                        acquire.caller,
                        acquire.claim.keys.first().clone(),
                        acquire.holder,
                    ),
                    None => (KeyId(caller), key(number), holder(uuid)),
                };
                Action::Extend(Extend {
                    caller,
                    keys: keys_from(key, several(by_ms)),
                    holder,
                    extend_by_ms: by_ms,
                    idempotency: self.idempotency(named.as_ref(), u64::from(by_ms % 16 == 0)),
                })
            }
            What::Release {
                caller,
                key: number,
                holder: uuid,
                ref named,
            } => Action::Release(Release {
                caller: KeyId(caller),
                keys: keys_from(key(number), several(self.index % 12)),
                holder: holder(uuid),
                idempotency: self.idempotency(named.as_ref(), 0),
            }),
            What::Abandon(back) => attachment(back).map_or(Action::Expire, Action::Abandon),
            What::Reattach(back) => attachment(back).map_or(Action::Expire, Action::Reattach),
            What::Resume(back, waited_ms, attempts) => {
                let resume = asked(back).map(|(acquire, _)| Resume {
                    acquire,
                    waited_ms,
                    attempts,
                });
                resume.map_or(Action::Expire, Action::Resume)
            }
            What::ForceRelease(number, identity, back, by) => Action::ForceRelease(ForceRelease {
                caller: by.map(KeyId),
                resource: resource(number, identity),
                fencing_token: table.next_fencing_token().saturating_sub(back),
                reason: Reason::new("it hangs").unwrap(),
            }),
            What::SetLimit(back, limit, by) => {
                // Prefer a semaphore that has holders or waiters.
                let is_semaphore =
                    |asked: &(Acquire, Attachment)| *asked.0.claim.keys.first() == key(1);
                let semaphore = (0..back).filter_map(asked).find(is_semaphore);
                Action::SetLimit(SetLimit {
                    caller: by.map(KeyId),
                    resource: semaphore
                        .map_or_else(|| resource(back % 3, 0), |(_, at)| at.resource),
                    limit,
                })
            }
            What::Evict(number, identity, uuid, by) => {
                let resource = resource(number, identity);
                Action::EvictWaiter(EvictWaiter {
                    caller: by.map(KeyId),
                    ticket: table.ticket(&resource, &holder(uuid)).unwrap_or(1),
                    resource,
                })
            }
            What::DetachNode { server, back } => self.detach_node(server, back),
            What::Expire => Action::Expire,
            What::AddConfigured(number, identity) => Action::AddApiKey {
                hash: hash(number),
                identity: IdentityId::new(IDENTITIES[identity]).unwrap(),
            },
            What::CreateLicence(licence, limit, month, date) => {
                Action::CreateLicence(CreateLicence {
                    name: LicenceName::new("a licence").unwrap(),
                    identity: IdentityId::new(IDENTITIES[usize::from(licence % 2)]).unwrap(),
                    key: hash(100 + licence),
                    limit,
                    period: if month { Period::Month } else { Period::None },
                    expires_ms: date.map(|date| self.wall_ms + date),
                })
            }
            What::Revoke(licence) => Action::RevokeLicence(LicenceId(licence)),
            What::Update(licence, limit, date) => Action::UpdateLicence(UpdateLicence {
                licence: LicenceId(licence),
                name: limit.map(|limit| LicenceName::new(&format!("{limit:?}")).unwrap()),
                limit,
                expires_ms: date.map(|date| Some(self.wall_ms - 100_000 + date?)),
            }),
            What::CreateKey(licence, number) => Action::CreateApiKey {
                licence: hash(100 + licence),
                hash: hash(number),
                terms: None,
            },
            What::CreateLimitedKey(licence, number, prefix, acquires, date) => {
                let more = if acquires {
                    Permission::Acquire
                } else {
                    Permission::Force
                };
                Action::CreateApiKey {
                    licence: hash(100 + licence),
                    hash: hash(number),
                    terms: Some(KeyTerms {
                        name: KeyName::new("limited").ok(),
                        expires_ms: date.map(|date| self.wall_ms + date),
                        prefix: prefix.map(key),
                        permissions: Permissions::of([Permission::Read, more]),
                    }),
                }
            }
            What::DeleteKey(licence, number) => Action::DeleteApiKey {
                licence: hash(100 + licence),
                hash: hash(number),
            },
            What::DeleteKeyById(licence, number) => Action::DeleteApiKeyById {
                licence: LicenceId(licence),
                key: KeyId(number),
            },
            What::Member(node) => Action::RecordMember(MemberReport {
                node,
                disk: node.into(),
                info: info(node),
            }),
            What::Found => Action::Bootstrap {
                global_prefix: "Evermind".to_owned(),
                initial_members: [1, 2, 3].into(),
            },
            What::Join(disk, token) => Action::AddMember(AddMember {
                disk: disk.into(),
                info: info(disk),
                role: Role::Voter,
                token,
                uses: 2,
            }),
            What::Session(caller, id, None, true) if id % 2 == 1 => Action::KeepSessions(vec![
                (KeyId(caller + 1), session(id - 1)),
                (KeyId(caller), session(id)),
            ]),
            What::Session(caller, id, ttl_ms, goes_on) => {
                Action::Session(Box::new(SessionCommand {
                    caller: KeyId(caller),
                    id: session(id),
                    step: match (ttl_ms, goes_on) {
                        (Some(ttl_ms), _) => SessionStep::Open {
                            ttl_ms,
                            description: Description {
                                owner: Owner::new("a session").ok(),
                                metadata: None,
                            },
                            idempotency: None,
                        },
                        (None, true) => SessionStep::KeepAlive,
                        (None, false) => SessionStep::Close,
                    },
                }))
            }
            What::OpenOnce(caller, id, ref named) => Action::Session(Box::new(SessionCommand {
                caller: KeyId(caller),
                id: session(id),
                step: SessionStep::Open {
                    ttl_ms: 2_000,
                    description: Description::default(),
                    idempotency: self.idempotency(named.as_ref(), 0),
                },
            })),
            What::Reserve(token) => Action::ReserveNode { token },
            What::Change(node, role, replaces) => Action::ChangeMember(ChangeMember {
                node,
                role,
                replaces,
            }),
            What::Remove(node) => Action::RemoveMember(node),
            What::Level(level) => Action::RaiseLevel(level),
            What::Audit(event) => self.audit(event),
        }
    }

    fn audit(&self, event: Option<u64>) -> Action {
        let text = |text: &str| AuditText::new(text).unwrap();
        match event {
            Some(event) => Action::EndAudit {
                event: AuditId(event),
                outcome: text(&self.index.to_string()),
            },
            None => Action::BeginAudit(AuditEntry {
                by: text("alice"),
                address: text("10.0.0.1"),
                request: text(&self.index.to_string()),
                action: text("update-licence"),
                details: text("licence=lic_3"),
            }),
        }
    }

    fn detach_node(&self, server: usize, incarnations_back: u64) -> Action {
        let incarnation = self.servers.get(&server).map_or(1, |server| server.0);
        Action::DetachNode {
            node: server as u64 + 1,
            incarnation: incarnation.saturating_sub(incarnations_back),
        }
    }

    /// `table`: as it is before the entry.
    pub(crate) fn entry(&mut self, table: &LockTable, plan: &Planned) -> (EntryContext, Command) {
        const TERM: u64 = 3;
        self.index += 1;
        self.now_ms += plan.after_ms;
        self.wall_ms += plan.wall_after_ms;
        let mut action = self.action(table, &plan.what);
        let node = plan.server as u64 + 1;
        let server = self
            .servers
            .entry(plan.server)
            .or_insert((1, 1, Vec::new()));
        if matches!(plan.how, How::Reboot) {
            *server = (server.0 + 1, 1, Vec::new());
        }
        let (incarnation, next, before) = server;
        let operation = match plan.how {
            How::Nameless => None,
            How::Again(back) if back <= before.len() => {
                action = before[before.len() - back].clone();
                Some(Operation {
                    id: OpId {
                        node,
                        incarnation: *incarnation,
                        sequence: *next - back as u64,
                    },
                    answered_below: 1,
                })
            }
            How::New(_) | How::Again(_) | How::Reboot | How::ForeignStamp => {
                let open = match plan.how {
                    How::New(open) => open,
                    _ => 40,
                };
                let operation = Operation {
                    id: OpId {
                        node,
                        incarnation: *incarnation,
                        sequence: *next,
                    },
                    answered_below: next.saturating_sub(open).max(1),
                };
                *next += 1;
                before.push(action.clone());
                Some(operation)
            }
        };
        if let (Some(acquire), Some(operation)) = (action.as_acquire(), operation) {
            let identity = IDENTITIES[usize::from(acquire.caller.0 % 2 == 0)];
            let attachment = Attachment {
                operation: operation.id,
                resource: Resource {
                    identity: IdentityId::new(identity).unwrap(),
                    key: acquire.claim.keys.first().clone(),
                },
                holder: acquire.holder.clone(),
            };
            self.acquires.push((acquire.clone(), attachment));
        }
        let stamp = Stamp {
            cluster_ms: self.now_ms,
            term: TERM - u64::from(matches!(plan.how, How::ForeignStamp)),
            wall_ms: self.wall_ms,
        };
        let at = EntryContext {
            log_index: self.index,
            term: TERM,
            stamp: Some(stamp),
        };
        (at, Command { operation, action })
    }
}

/// Keys 1 and 2 of the operator, keys 3 to 5 of three licences, one of which has a limit.
pub(crate) fn beginning() -> Vec<What> {
    vec![
        What::AddConfigured(1, 0),
        What::AddConfigured(2, 1),
        What::CreateLicence(0, None, true, None),
        What::CreateLicence(1, Some(9), false, None),
        What::CreateLicence(2, Some(5), true, Some(400_000)),
        What::CreateKey(0, 3),
        What::CreateKey(1, 4),
        What::CreateKey(2, 5),
    ]
}

/// Returns the key set if it starts with `key`, and otherwise only `key`.
fn keys_from(key: Key, set: Option<KeySet>) -> LockKeys {
    let set = set.filter(|set| *set.first() == key);
    LockKeys::new(key, set)
}
