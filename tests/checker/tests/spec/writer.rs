//! Turns plans into entries of a log.

mod actions;
mod values;

use std::collections::BTreeMap;

use evermind_lock::command::{
    Acquire, Action, Attachment, Claim, ClientId, ClientOperation, Command, Idempotency, OpId,
    Operation, RequestName, Settled, Stamp,
};
use evermind_lock::names::{IdempotencyKey, Resource};
use evermind_lock::table::{EntryContext, LockTable};

use self::values::identity;
use crate::plans::{How, Named, Numbered, Planned};

pub(crate) struct Writer {
    /// True if actions may use options that the cluster version lacks.
    ignores_version: bool,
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

impl Writer {
    pub(crate) fn new(ignores_version: bool) -> Self {
        Self {
            ignores_version,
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

    /// `table`: as it is before the entry.
    pub(crate) fn entry(&mut self, table: &LockTable, plan: &Planned) -> (EntryContext, Command) {
        const TERM: u64 = 3;
        self.index += 1;
        self.now_ms += plan.after_ms;
        self.wall_ms += plan.wall_after_ms;
        let mut action = self.action(table, &plan.what);
        if action.cluster_version() > table.cluster_version() && !self.ignores_version {
            action = for_version_1(action);
        }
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
            let identity = identity(match acquire.caller.0 {
                2 | 4 => 1,
                6 => 2,
                _ => 0,
            });
            let attachment = Attachment {
                operation: operation.id,
                resource: Resource {
                    identity,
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

/// The action without the options of cluster version 2, or an expiry if it has no such form.
fn for_version_1(mut action: Action) -> Action {
    match &mut action {
        Action::Acquire(Acquire { claim, .. }) => {
            *claim = Claim::exclusive(claim.keys.first().clone(), claim.lifetime.lease_ms());
        }
        Action::Extend(extend) => extend.keys = extend.keys.first().clone().into(),
        Action::Release(release) => {
            release.keys = release.keys.first().clone().into();
            release.after_ms = 0;
        }
        _ => return Action::Expire,
    }
    action
}
