//! Turns the steps of a plan into actions.

use evermind_lock::command::{
    Acquire, Action, AddMember, Attachment, AuditEntry, AuditId, ChangeMember, Claim, CloseSession,
    CreateLicence, Description, EvictWaiter, Extend, ForceRelease, KeyId, LicenceId, Lifetime,
    LockMode, MemberReport, Release, Resume, SessionCommand, SessionStep, SetLimit, UpdateLicence,
};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::logout::{Login, LoginGroup};
use evermind_lock::member::{InitialMember, Initialize, JoinMember, Role};
use evermind_lock::names::{AuditText, KeyName, LicenceName, NodeName, Owner, Reason};
use evermind_lock::table::LockTable;

use super::Writer;
use super::values::{
    self, claim, hash, holder, info, key, key_range, keys_from, resource, session, several,
};
use crate::plans::What;

fn node_name(number: u64) -> NodeName {
    NodeName::new(&format!("n{number}")).unwrap()
}

impl Writer {
    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    pub(super) fn action(&mut self, table: &LockTable, what: &What) -> Action {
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
                after_ms: if self.index.is_multiple_of(5) {
                    self.index * 10
                } else {
                    0
                },
                idempotency: self.idempotency(named.as_ref(), 0),
            }),
            What::Take(ref take) => Action::Acquire(Acquire {
                caller: KeyId(take.caller),
                claim: Claim {
                    keys: key_range(take.key, take.key_count),
                    mode: take.mode,
                    lifetime: Lifetime::new(take.lease_ms, take.session.map(session)),
                    ..Claim::exclusive(key(take.key), take.lease_ms)
                },
                holder: holder(take.holder),
                retry_attempts: 2,
                window_ms: take.window_ms,
                fifo: false,
                idempotency: self.idempotency(take.named.as_ref(), 0),
            }),
            What::Repeat(back, window_ms, shares, ref named) => {
                let Some((mut acquire, _)) = asked(back) else {
                    return Action::Expire;
                };
                if shares {
                    acquire.claim.mode = LockMode::Shared;
                }
                acquire.window_ms = window_ms;
                acquire.idempotency = self.idempotency(named.as_ref(), 0);
                Action::Acquire(acquire)
            }
            What::ReleaseRecent(back, after_ms, by, ref named) => {
                let Some((acquire, _)) = asked(back) else {
                    return Action::Expire;
                };
                Action::Release(Release {
                    caller: by.map_or(acquire.caller, KeyId),
                    keys: acquire.claim.keys.first().clone().into(),
                    holder: acquire.holder,
                    after_ms,
                    idempotency: self.idempotency(named.as_ref(), 0),
                })
            }
            What::CloseSession(at, by) => {
                let open = table.list_sessions(None, None, 100).sessions;
                let named = open
                    .get(at)
                    .map(|view| (view.identity.clone(), view.number));
                let (identity, number) = named.unwrap_or((values::identity(0), at as u64));
                Action::CloseSession(CloseSession {
                    caller: by.map(KeyId),
                    identity,
                    number,
                })
            }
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
                identity: values::identity(identity),
            },
            What::CreateLicence(licence, limit, month, date) => {
                Action::CreateLicence(CreateLicence {
                    name: LicenceName::new("a licence").unwrap(),
                    identity: values::identity(usize::from(licence % 2)),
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
                    Permission::Read
                };
                Action::CreateApiKey {
                    licence: hash(100 + licence),
                    hash: hash(number),
                    terms: Some(KeyTerms {
                        name: KeyName::new("limited").ok(),
                        expires_ms: date.map(|date| self.wall_ms + date),
                        prefix: prefix.map(values::prefix),
                        permissions: Permissions::of([Permission::Force, more]),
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
            What::Initialize(names, first_token, hold_off_ms) => {
                let member = |(node, name): (u64, Option<u64>)| {
                    let (name, peer) = (name.map(node_name), info(name.unwrap_or(node)).peer);
                    (node, InitialMember { name, peer })
                };
                Action::Initialize(Initialize {
                    cluster_version: 2 + u8::from(first_token == 2),
                    global_prefix: "Named".to_owned(),
                    members: (1..).zip(names).map(member).collect(),
                    first_token,
                    hold_off_ms,
                })
            }
            What::EndHoldOff => Action::EndHoldOff,
            What::Admit(name, role) => Action::AdmitName {
                name: node_name(name),
                role,
            },
            What::JoinAs(name, disk) => Action::JoinMember(JoinMember {
                name: node_name(name),
                disk: disk.into(),
                info: info(disk),
            }),
            What::Name(node, name) => Action::NameMember {
                node,
                name: node_name(name),
            },
            What::Reserve(token) => Action::ReserveNode { token },
            What::Change(node, role, replaces) => Action::ChangeMember(ChangeMember {
                node,
                role,
                replaces,
            }),
            What::Remove(node) => Action::RemoveMember(node),
            What::RewindDate(back_ms) => {
                self.wall_ms -= back_ms;
                Action::RewindDate(self.wall_ms)
            }
            What::LogOut(group, hours) => Action::LogOut(
                LoginGroup([group; 8]),
                Login {
                    expires_ms: u64::from(hours) * 3_600_000,
                    id: [0; 12],
                },
            ),
            What::ClusterVersion(cluster_version) => Action::RaiseClusterVersion(cluster_version),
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
}
