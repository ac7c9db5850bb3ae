//! Turns the steps of a history into commands.

use evermind_lock::command::{
    Acquire, Action, Attachment, Claim, Command, Extend, KeyHash, KeyId, LicenceId, OpId,
    Operation, Release, UpdateLicence,
};
use evermind_lock::names::{Holder, Key, Resource};
use proptest::prelude::*;

use super::{Server, World};
use crate::observer::steps::{DAY_MS, LIMITED, What, idempotency, identity, licence_of, name};

/// The licence key of an API key's licence.
pub(super) fn licence_key(caller: u8) -> KeyHash {
    let LicenceId(number) = licence_of(caller);
    KeyHash([100 + u8::try_from(number).unwrap(); 32])
}

impl World {
    pub(super) fn server(&mut self, node: u8) -> &mut Server {
        self.servers.entry(u64::from(node)).or_insert(Server {
            incarnation: 1,
            sequence: 0,
            acquires: Vec::new(),
        })
    }

    pub(super) fn command(&mut self, node: u8, answered: bool, what: &What) -> Command {
        let server = self.server(node);
        server.sequence += 1;
        let id = OpId {
            node: u64::from(node),
            incarnation: server.incarnation,
            sequence: server.sequence,
        };
        let attachment = |which: &prop::sample::Index| {
            (!server.acquires.is_empty()).then(|| which.get(&server.acquires).clone())
        };
        let key = |key: u8| Key::new(&name('k', key)).unwrap();
        let holder = |holder: u8| Holder::new(&name('h', holder)).unwrap();
        let action = match *what {
            What::Acquire {
                caller,
                key: on,
                holder: by,
                lease_ms,
                window_ms,
                retries,
                named,
            } => {
                let resource = Resource {
                    identity: identity(caller),
                    key: key(on),
                };
                server.acquires.push(Attachment {
                    operation: id,
                    resource: resource.clone(),
                    holder: holder(by),
                });
                self.on.insert(id, resource);
                Action::Acquire(Acquire {
                    caller: KeyId(u64::from(caller)),
                    claim: Claim::exclusive(key(on), lease_ms),
                    holder: holder(by),
                    retry_attempts: retries,
                    window_ms,
                    fifo: false,
                    idempotency: idempotency(named, on, None),
                })
            }
            What::Extend {
                caller,
                key: on,
                holder: by,
                by_ms,
                named,
            } => Action::Extend(Extend {
                caller: KeyId(u64::from(caller)),
                keys: key(on).into(),
                holder: holder(by),
                extend_by_ms: by_ms,
                idempotency: idempotency(named, on, Some(by)),
            }),
            What::Release {
                caller,
                key: on,
                holder: by,
                named,
            } => Action::Release(Release {
                caller: KeyId(u64::from(caller)),
                keys: key(on).into(),
                holder: holder(by),
                after_ms: 0,
                idempotency: idempotency(named, on, Some(by)),
            }),
            What::DeleteKey { caller } => Action::DeleteApiKey {
                licence: licence_key(caller),
                hash: KeyHash([caller; 32]),
            },
            What::Revoke { caller } => Action::RevokeLicence(licence_of(caller)),
            What::Update {
                caller,
                limit,
                until_day,
            } => Action::UpdateLicence(UpdateLicence {
                licence: licence_of(caller),
                name: None,
                limit: limit.filter(|_| licence_of(caller) == LIMITED),
                expires_ms: until_day.map(|day| day.map(|day| day * DAY_MS)),
            }),
            What::Abandon(ref which) => attachment(which).map_or(Action::Expire, Action::Abandon),
            What::Reattach(ref which) => attachment(which).map_or(Action::Expire, Action::Reattach),
        };
        let answered_below = if answered {
            id.sequence.saturating_sub(4)
        } else {
            0
        };
        Command {
            operation: Some(Operation { id, answered_below }),
            action,
        }
    }
}
