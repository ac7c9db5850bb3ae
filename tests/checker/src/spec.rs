//! The second model: the contract (`docs/spec.md`) as a program that computes the result of each log entry.
//!
//! It was written from the contract and shares no code with the server's lock table. Where the two differ,
//! one of them is wrong. It keeps plain maps, so that an entry costs O(log n).

mod acquire;
mod attachments;
mod calendar;
mod clients;
mod expiry;
mod extend_release;
mod grants;
mod holders;
mod idempotency;
mod licences;
mod limits;
mod members;
mod nodes;
mod oversight;
mod pinned_limits;
mod sessions;
mod several;
mod views;
mod wait_queue;
mod watched;

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::audit::AuditEvent;
use evermind_lock::claim::Details;
use evermind_lock::command::{
    Action, AuditId, Command, Description, KeyHash, KeyId, LicenceId, NodeId, OpId, SessionId,
};
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::member::Member;
use evermind_lock::names::{Holder, IdentityId, Resource};
use evermind_lock::outcome::{Decision, Event, Outcome, Refusal, RevokeReason};
use evermind_lock::record::{ClientKey, RecordKey};
use evermind_lock::table::EntryContext;

use self::holders::Holding;
use crate::records::{
    ApiKeyRecord, ClientRecord, ForcedReleaseRecord, IdempotencyRecord, LicenceRecord,
    SessionRecord, WaiterRecord,
};
use expiry::{Budget, Scheduled};
use limits::{AUDIT_EVENTS_MAX, LOG_GAP_MS};
use nodes::NodeState;

pub use views::{HeldLock, LockState};

/// The result of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The decision; blank and membership entries have none.
    pub decision: Option<Decision>,
    /// What happened to waiting requests, in order.
    pub events: Vec<Event>,
    /// What those who watch locks are told, in order.
    pub lock_events: Vec<LockEvent>,
    /// Whether the decision repeats an earlier one: of the same operation, or of a request that was
    /// sent before.
    pub repeated: bool,
    /// When the outcome of each waiting request was due, in cluster time.
    pub due_ms: BTreeMap<OpId, u64>,
    /// How many ends and grants were due before this entry.
    pub overdue: u64,
}

/// What ends, in the order in which it is processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ends {
    /// The window of a waiter.
    Window,
    /// The lease of a lock that has waiters.
    ContendedLease,
    /// The position of a waiter without a connected request.
    Position,
    /// The lease of a lock that has none.
    Lease,
    /// The outcome under an `Idempotency-Key`.
    Idempotency,
    /// What is known of a client, unless it was heard of since.
    Client,
    /// What the former holder of a lock is told.
    ForcedRelease,
}

/// What ends, when, and its number (a token, a ticket, or that of a record).
type Deadline = (Ends, u64, u64);

#[derive(Debug, Clone)]
enum Subject {
    Lock(Resource),
    Idempotency(RecordKey),
    Client(ClientKey),
    Forced((Resource, Holder)),
}

/// The whole state of the contract.
#[derive(Debug, Default)]
pub struct Model {
    now_ms: u64,
    wall_ms: u64,
    /// The last long time without an entry: from, until.
    log_gap: (u64, u64),
    /// Numbers given out so far; the last one is equal to the count.
    tokens: u64,
    tickets: u64,
    idempotency_records: u64,
    clients_opened: u64,
    keys_made: u64,
    holdings: BTreeMap<Resource, Holding>,
    /// Locks whose holder has them together with others, and the first of those, under which `holdings` has it.
    taken: BTreeMap<Resource, Resource>,
    /// Waiters by ticket.
    queues: BTreeMap<Resource, BTreeMap<u64, WaiterRecord>>,
    /// The same for those who wait for several: their tickets in the queues of the other locks.
    places: BTreeMap<Resource, BTreeMap<u64, Resource>>,
    ticket_of: BTreeMap<(Resource, Holder), u64>,
    /// The tickets of waiters that have a connected request.
    connected: BTreeMap<Resource, BTreeSet<u64>>,
    deadlines: BTreeMap<Deadline, Subject>,
    /// The entries that each lock has in `deadlines` (for its first lease) and in `to_grant`.
    scheduled: BTreeMap<Resource, Scheduled>,
    /// Free locks with waiters, by the ticket of the first.
    to_grant: BTreeMap<u64, Resource>,
    /// API keys that became invalid while requests waited with them: since when, and why.
    revoked: BTreeMap<KeyId, (u64, RevokeReason)>,
    budget: Budget,
    /// The work that the present entry may still do.
    left: u32,
    /// Readers that the present command may still admit beside that work.
    readers_left: u32,
    /// The resource and the ticket that each waiting request belongs to, detached ones included.
    requests: BTreeMap<OpId, (Resource, u64)>,
    nodes: BTreeMap<NodeId, NodeState>,
    idempotency: BTreeMap<RecordKey, IdempotencyRecord>,
    clients: BTreeMap<ClientKey, ClientRecord>,
    keys: BTreeMap<KeyId, (KeyHash, ApiKeyRecord)>,
    /// What some API keys may do.
    terms: BTreeMap<KeyId, KeyTerms>,
    hashes: BTreeMap<KeyHash, KeyId>,
    /// Deleted API keys that a licence remembers.
    deleted: BTreeSet<KeyHash>,
    licences: BTreeMap<LicenceId, LicenceRecord>,
    /// Future expiry dates of licences that were not revoked.
    dates: BTreeSet<(u64, LicenceId)>,
    leases_of: BTreeMap<IdentityId, usize>,
    /// Waiters that may get a resource beside others.
    sharing_of: BTreeMap<IdentityId, usize>,
    waiters_of: BTreeMap<IdentityId, usize>,
    members: BTreeMap<NodeId, Member>,
    /// What clients keep alive.
    sessions: BTreeMap<SessionId, SessionRecord>,
    /// The join tokens that ids are kept for.
    reserved: BTreeMap<NodeId, u64>,
    /// What clients said when they began to hold a lock or to wait for it.
    descriptions: BTreeMap<(Resource, Holder), Description>,
    forced: BTreeMap<(Resource, Holder), ForcedReleaseRecord>,
    /// The limits of semaphores that someone has set, and until when.
    pinned: BTreeMap<Resource, (u32, u64)>,
    audit: BTreeMap<AuditId, AuditEvent>,
    global_prefix: Option<String>,
    /// The id of the next node that joins; 0 before the founding.
    next_node: NodeId,
    /// What the log may have.
    level: u8,
    /// For each day of cluster time, the most that was left on a lease when it was granted or extended.
    leases_by_day: BTreeMap<u64, u64>,
    /// Since when a lock with waiters is free.
    free_since_ms: BTreeMap<Resource, u64>,
    // Of the present entry.
    log_index: u64,
    events: Vec<Event>,
    lock_events: Vec<LockEvent>,
    due_ms: BTreeMap<OpId, u64>,
    repeated: bool,
}

impl Model {
    /// An empty table at cluster time 0.
    pub fn new() -> Self {
        Self {
            level: 1,
            ..Self::default()
        }
    }

    /// Applies the next entry.
    pub fn apply(&mut self, at: EntryContext, command: Option<Command>) -> Step {
        let Some(command) = command else {
            // Blank and membership entries have neither a time nor a command.
            return Step {
                decision: None,
                events: Vec::new(),
                lock_events: Vec::new(),
                repeated: false,
                due_ms: BTreeMap::new(),
                overdue: 0,
            };
        };
        self.log_index = at.log_index;
        self.repeated = false;
        // A stamp of another term's leader says nothing about time.
        if let Some(stamp) = at.stamp.filter(|stamp| stamp.term == at.term) {
            if stamp.cluster_ms > self.now_ms + LOG_GAP_MS {
                self.log_gap = (self.now_ms, stamp.cluster_ms);
            }
            self.now_ms = self.now_ms.max(stamp.cluster_ms);
            self.wall_ms = self.wall_ms.max(stamp.wall_ms);
        }
        let overdue = self.overdue();
        let is_expire = matches!(command.action, Action::Expire);
        let budget = self.budget.of(is_expire);
        // What is due ends before the command, and what the command makes due after it. A command has a
        // budget for each, an expiry entry one for both.
        self.left = budget;
        self.end_expired_licences();
        self.end_due();
        if !is_expire {
            self.left = budget;
            self.readers_left = budget.saturating_mul(2);
        }
        let decision = self.decide(command);
        self.readers_left = 0;
        self.end_due();
        Step {
            decision: Some(decision),
            events: std::mem::take(&mut self.events),
            lock_events: std::mem::take(&mut self.lock_events),
            repeated: self.repeated,
            due_ms: std::mem::take(&mut self.due_ms),
            overdue,
        }
    }

    fn decide(&mut self, command: Command) -> Decision {
        let log_index = self.log_index;
        if let Some(operation) = command.operation
            && let Some(known) = self.admit(operation)
        {
            return known;
        }
        let id = command.operation.map(|operation| operation.id);
        let outcome = self.act(id, command.action);
        let decision = Decision { log_index, outcome };
        if let Some(id) = id {
            self.remember_operation(id, decision.clone());
        }
        decision
    }

    fn act(&mut self, operation: Option<OpId>, action: Action) -> Outcome {
        match (action, operation) {
            (Action::Acquire(acquire), Some(operation)) => {
                self.acquire(operation, &acquire, Details::default())
            }
            (Action::AcquireAs(detailed), Some(operation)) => {
                self.acquire(operation, &detailed.request, detailed.details)
            }
            (Action::Resume(resume), Some(operation)) => {
                self.resume(operation, &resume, Details::default())
            }
            (Action::ResumeAs(detailed), Some(operation)) => {
                self.resume(operation, &detailed.request, detailed.details)
            }
            (Action::Extend(extend), Some(_)) => self.extend(&extend, None),
            (Action::Release(release), Some(_)) => self.release(&release, None),
            (Action::ExtendSeveral(all), Some(_)) => self.extend(&all.request, Some(&all.keys)),
            (Action::ReleaseSeveral(all), Some(_)) => self.release(&all.request, Some(&all.keys)),
            // Without an operation id it could take effect twice.
            (
                Action::Acquire(_)
                | Action::AcquireAs(_)
                | Action::Resume(_)
                | Action::ResumeAs(_)
                | Action::Extend(_)
                | Action::Release(_)
                | Action::ExtendSeveral(_)
                | Action::ReleaseSeveral(_),
                None,
            ) => Outcome::Stale,
            (Action::KeepSessions(all), _) => self.keep_sessions(&all),
            (Action::Session(command), _) => self.session(&command),
            (Action::ForceRelease(force), _) => self.force_release(&force),
            (Action::EvictWaiter(evict), _) => self.evict(&evict),
            (Action::SetLimit(set), _) => self.set_limit(&set),
            (Action::Abandon(attachment), _) => self.abandon(&attachment),
            (Action::Reattach(attachment), _) => self.reattach(&attachment),
            (Action::DetachNode { node, incarnation }, _) => {
                self.detach_node(node, incarnation);
                Outcome::Done
            }
            (Action::Expire, _) => Outcome::Done,
            (
                Action::Bootstrap {
                    global_prefix,
                    founders,
                },
                _,
            ) => {
                self.found(global_prefix, &founders);
                Outcome::Done
            }
            (Action::RecordMember(report), _) => self.record_member(report),
            (Action::AddMember(add), _) => self.add_member(add),
            (Action::ReserveNode { token }, _) => self.reserve_node(token),
            (Action::ChangeMember(change), _) => self.change_member(change),
            (Action::RemoveMember(node), _) => self.remove_member(node),
            (Action::RaiseLevel(level), _) => self.raise_level(level),
            (Action::AddApiKey { hash, identity }, _) => self.add_configured_key(hash, identity),
            (Action::CreateLicence(create), _) => self.create_licence(create),
            (Action::RevokeLicence(licence), _) => self.revoke(licence),
            (Action::UpdateLicence(update), _) => self.update(update),
            (Action::CreateApiKey { licence, hash }, _) => self.create_key(&licence, hash, None),
            (Action::CreateLimitedKey(create), _) => {
                self.create_key(&create.licence, create.hash, Some(create.terms))
            }
            (Action::BeginAudit(entry), _) => {
                let id = self
                    .audit
                    .last_key_value()
                    .map_or(1, |(AuditId(last), _)| last + 1);
                let event = AuditEvent {
                    at_ms: self.wall_ms,
                    entry,
                    outcome: None,
                };
                self.audit.insert(AuditId(id), event);
                if self.audit.len() > AUDIT_EVENTS_MAX {
                    self.audit.pop_first();
                }
                Outcome::Audited(AuditId(id))
            }
            (Action::EndAudit { event, outcome }, _) => {
                if let Some(event) = self.audit.get_mut(&event) {
                    event.outcome.get_or_insert(outcome);
                }
                Outcome::Done
            }
            (Action::DeleteApiKey { licence, hash }, _) => self.delete_key(&licence, hash),
            (Action::DeleteApiKeyById { licence, key }, _) => self.delete_key_by_id(licence, key),
        }
    }
}

fn no(refusal: Refusal) -> Outcome {
    Outcome::Refused(refusal)
}
