//! The operations in the log, reduced to the fields that a client's record also has.

use std::collections::{BTreeMap, HashSet};

use evermind_lock::command::{
    Action, Claim, Command, Idempotency, KeyId, KeySet, LeaseChange, OpId, RequestName, SessionId,
    StageRequest, StageStep,
};
use evermind_lock::names::{Holder, Key, Resource, TenantId};

use crate::history::options::Options;
use crate::history::{Op, Record, Reply};
use crate::spec::Model;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum LoggedOp {
    Acquire {
        lease_ms: u64,
        retry_attempts: u32,
        fifo: bool,
        /// Randomised by the server if the client requested jitter.
        window_ms: u64,
    },
    Extend {
        extend_by_ms: u64,
    },
    SetLease {
        lease_ms: u64,
    },
    Renew {
        at_least_ms: u64,
        token: Option<u64>,
    },
    Release,
}

impl LoggedOp {
    /// Returns `true` if the client operation `op` could have produced this one.
    fn is(&self, op: &Op) -> bool {
        match (*self, op) {
            (
                Self::Acquire {
                    lease_ms,
                    retry_attempts,
                    fifo,
                    window_ms,
                },
                Op::Acquire {
                    lease_ms: lease,
                    retry_attempts: retries,
                    retry_delay_ms,
                    retry_jitter_ms,
                    fifo: in_order,
                },
            ) => {
                let least_ms = u64::from(*retries) * retry_delay_ms;
                let most_ms = least_ms + u64::from(*retries) * retry_jitter_ms;
                (lease_ms, retry_attempts, fifo) == (*lease, *retries, *in_order)
                    && (least_ms..=most_ms).contains(&window_ms)
            }
            (Self::Extend { extend_by_ms }, Op::Extend { extend_by_ms: by }) => extend_by_ms == *by,
            (Self::SetLease { lease_ms }, Op::SetLease { lease_ms: to }) => lease_ms == *to,
            (
                Self::Renew { at_least_ms, token },
                Op::Renew {
                    at_least_ms: ms,
                    token: sent,
                },
            ) => (at_least_ms, token) == (*ms, Some(*sent)),
            (Self::Release, Op::Release) => true,
            _ => false,
        }
    }
}

/// An operation, at its first log entry.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Logged {
    pub(super) index: u64,
    pub(super) caller: KeyId,
    pub(super) op: LoggedOp,
    /// The options of an acquire or of a release, or the stage of an extend.
    options: Options,
    /// As in [`Record::key`].
    pub(super) lock: String,
    pub(super) resource: Option<Resource>,
    pub(super) holder: Holder,
    /// As in [`Record::uuid`]; empty where the server chose it.
    pub(super) uuid: String,
    pub(super) idempotency: Option<String>,
    /// The record that this operation answered.
    pub(super) claimed_by: Option<usize>,
    /// True if this operation, and not an earlier one, granted, extended or released the lock.
    pub(super) took_effect: bool,
    /// The specified reply, if this is a release.
    pub(super) release_reply: Option<Reply>,
    /// True if its first outcome was to wait.
    pub(super) was_queued: bool,
    /// True if it was ever detached from its waiter, or its client disconnected.
    pub(super) left: bool,
    /// True if it was ignored because its node had marked it as answered.
    pub(super) is_stale: bool,
    /// Cluster time at which the reference model decided it.
    pub(super) ended_ms: Option<u64>,
    /// Cluster time at which its client's disconnect was logged.
    pub(super) given_up_ms: Option<u64>,
    /// The periods for which it was detached with its node, in cluster time.
    pub(super) detached: Vec<(u64, Option<u64>)>,
}

impl Logged {
    /// Returns `None` for a command that does not come from a client.
    pub(super) fn new(index: u64, command: &Command, names: &Names<'_>) -> Option<(OpId, Self)> {
        let operation = command.operation?.id;
        let mut options = Options::default();
        let (caller, key, holder, idempotency, op) = match &command.action {
            Action::Extend(e) => {
                let op = match e.change {
                    LeaseChange::Add(extend_by_ms) => LoggedOp::Extend { extend_by_ms },
                    LeaseChange::Set(lease_ms) => LoggedOp::SetLease { lease_ms },
                    LeaseChange::AtLeast(at_least_ms) => LoggedOp::Renew {
                        at_least_ms,
                        token: e.fencing_token,
                    },
                };
                options.stage = e.stage.as_deref().cloned();
                (e.caller, e.keys.first(), &e.holder, &e.idempotency, op)
            }
            Action::Release(r) => {
                let op = LoggedOp::Release;
                options.after_ms = r.after_ms;
                options.adopted_token = r.fencing_token;
                options.is_success = r.outcome.as_ref().map(|outcome| outcome.is_success);
                options.stage = r.stage.as_deref().cloned().map(|name| StageRequest {
                    name,
                    step: StageStep::End(None),
                });
                (r.caller, r.keys.first(), &r.holder, &r.idempotency, op)
            }
            other => {
                let a = other.as_acquire()?;
                options = names.options(a.caller, &a.claim);
                let lease_ms = a.claim.lease_ms;
                let op = LoggedOp::Acquire {
                    lease_ms: options.session.as_ref().map_or(lease_ms, |_| 0),
                    retry_attempts: a.retry_attempts,
                    fifo: a.fifo,
                    window_ms: a.window_ms,
                };
                (a.caller, a.claim.first_key(), &a.holder, &a.idempotency, op)
            }
        };
        let is_acquire = matches!(op, LoggedOp::Acquire { .. });
        let uuid = (*holder.text()).to_owned();
        let server_uuid = is_acquire && !names.client_uuids.contains(uuid.as_str());
        let resource = names.resource(caller, key);
        let logged = Self {
            index,
            caller,
            op,
            options,
            lock: names.lock_of(caller, key),
            resource,
            holder: holder.clone(),
            uuid: if server_uuid { String::new() } else { uuid },
            idempotency: idempotency.as_ref().map(name),
            claimed_by: None,
            took_effect: false,
            release_reply: None,
            was_queued: false,
            left: false,
            is_stale: false,
            ended_ms: None,
            given_up_ms: None,
            detached: Vec::new(),
        };
        Some((operation, logged))
    }

    /// Returns `true` if `record` may be the request for this operation.
    pub(super) fn is_of(&self, record: &Record) -> bool {
        let options = &record.details.options;
        self.op.is(&record.op)
            && self.options.is_success == options.is_success
            && self.options.after_ms == options.after_ms
            && self.options.adopted_token == options.adopted_token
            && self.options.stage == options.stage
            && (!self.is_acquire() || self.options == *options)
            && self.lock == record.first_key()
            && self.uuid == logged_uuid(record)
            && self.idempotency == record.idempotency
    }

    pub(super) fn is_acquire(&self) -> bool {
        matches!(self.op, LoggedOp::Acquire { .. })
    }

    /// Returns `true` for an acquire that neither waits nor makes a new grant.
    pub(super) fn is_adoption(&self) -> bool {
        self.options.adopts
    }

    pub(super) fn is_same_request(&self, other: &Self) -> bool {
        (
            self.caller,
            self.op,
            &self.options,
            &self.lock,
            &self.holder,
            &self.idempotency,
        ) == (
            other.caller,
            other.op,
            &other.options,
            &other.lock,
            &other.holder,
            &other.idempotency,
        )
    }
}

/// As in [`Record::idempotency`].
fn name(idempotency: &Idempotency) -> String {
    match &idempotency.name {
        RequestName::Key(key) => key.as_str().to_owned(),
        RequestName::Client(operation) => format!("{}/{}", operation.client, operation.sequence),
    }
}

/// The id of a session as clients see it.
pub(super) fn session_text(SessionId(id): SessionId) -> String {
    format!("evs_{:032x}", u128::from_be_bytes(id))
}

/// The uuid of a record as in [`Logged::uuid`].
pub(super) fn logged_uuid(record: &Record) -> &str {
    if record.details.server_uuid {
        ""
    } else {
        &record.uuid
    }
}

/// Maps the ids in the log to the names that clients use.
#[derive(Debug, Default)]
pub(super) struct Names<'a> {
    /// The uuids that clients chose for their acquires.
    client_uuids: HashSet<&'a str>,
    /// The tenant of every API key ever made.
    tenants: BTreeMap<KeyId, TenantId>,
}

impl<'a> Names<'a> {
    pub(super) fn new(records: &'a [Record]) -> Self {
        let acquires = records.iter().filter(|record| {
            matches!(record.op, Op::Acquire { .. }) && !record.details.server_uuid
        });
        Self {
            client_uuids: acquires.map(|record| record.uuid.as_str()).collect(),
            tenants: BTreeMap::new(),
        }
    }

    /// Must be called after each entry, while a newly created API key is still valid.
    pub(super) fn learn(&mut self, model: &Model) {
        let known = self.tenants.last_key_value().map_or(0, |(id, _)| id.0);
        for id in known + 1..=model.keys_made() {
            let tenant = model.tenant_of(KeyId(id));
            self.tenants.extend(tenant.map(|i| (KeyId(id), i)));
        }
    }

    fn resource(&self, caller: KeyId, key: &Key) -> Option<Resource> {
        let tenant = self.tenants.get(&caller)?.clone();
        let key = key.clone();
        Some(Resource { tenant, key })
    }

    fn lock_of(&self, caller: KeyId, key: &Key) -> String {
        let resource = self.resource(caller, key);
        resource.map_or_else(|| key.as_str().to_owned(), |resource| self.lock(&resource))
    }

    fn options(&self, caller: KeyId, claim: &Claim) -> Options {
        let locks = |keys: Option<&KeySet>| {
            let keys = keys.into_iter().flat_map(KeySet::iter);
            keys.map(|key| self.lock_of(caller, key)).collect()
        };
        Options {
            keys: locks(claim.options.keys.all()),
            any_of: locks(claim.options.keys.pool()),
            mode: claim.options.mode,
            session: claim.options.session.map(session_text),
            max_hold_ms: claim.options.max_hold_ms,
            lock_delay_ms: claim.options.lock_delay_ms,
            adopts: claim.options.adoption().is_some(),
            adopted_token: claim
                .options
                .adoption()
                .and_then(|adoption| adoption.fencing_token),
            ..Options::default()
        }
    }

    /// The inverse of [`Self::lock`].
    pub(super) fn parse(&self, name: &str) -> Option<Resource> {
        let of_other = self.tenants.values().find_map(|tenant| {
            let key = name.strip_prefix(tenant.as_str())?.strip_prefix(':')?;
            Some((tenant, key))
        });
        let (tenant, key) = of_other.or_else(|| Some((self.tenants.values().next()?, name)))?;
        let (tenant, key) = (tenant.clone(), Key::new(key).ok()?);
        Some(Resource { tenant, key })
    }

    /// The name of a lock, as in [`Record::key`].
    pub(super) fn lock(&self, resource: &Resource) -> String {
        let first = self.tenants.first_key_value().map(|(_, first)| first);
        if first == Some(&resource.tenant) {
            resource.key.as_str().to_owned()
        } else {
            format!("{}:{}", resource.tenant, resource.key)
        }
    }
}
