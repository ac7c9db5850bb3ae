//! The reference model: an executable form of `docs/reference/spec.md` that computes each log entry's result.
//!
//! It shares no code with the server's lock table, but follows its design, so it finds slips. Where the
//! two differ, one of them is wrong. It uses plain maps, and scans them where that is simpler.

mod acquire;
mod attachments;
mod conditional;
mod expiry;
mod extend_release;
mod forced_releases;
mod freezes;
mod grants;
mod holders;
mod idempotency;
mod licences;
mod limits;
mod logouts;
mod long_locks;
mod members;
mod multi_key;
mod pools;
mod receipts;
mod sessions;
mod stages;
mod views;
mod wait_queue;

use std::collections::{BTreeMap, BTreeSet};

use evermind_lock::audit::{AuditEntry, AuditEvent};
use evermind_lock::command::{
    Action, AuditId, Command, Description, KeyHash, KeyId, LicenceId, NodeId, OpId, SessionId,
};
use evermind_lock::freeze::FreezeKey;
use evermind_lock::key_terms::KeyTerms;
use evermind_lock::lock_event::LockEvent;
use evermind_lock::logout::LoginGroup;
use evermind_lock::member::Member;
use evermind_lock::names::{Holder, LockValue, Resource, TenantId};
use evermind_lock::outcome::{Decision, Event, Outcome, Refusal, RevokeReason};
use evermind_lock::record::{ClientKey, ReceiptKey, RecordKey};
use evermind_lock::table::EntryContext;

use self::holders::Holding;
use crate::records::{
    ApiKeyRecord, ClientRecord, ForcedReleaseRecord, FreezeRecord, IdempotencyRecord,
    LicenceRecord, RosterRecord, SessionAdditionsRecord, SessionRecord, SweepRecord,
    TrustRuleRecord, WaiterRecord,
};
use expiry::{Budget, Scheduled};
use idempotency::nodes::NodeState;
use limits::{AUDIT_EVENTS_MAX, CLEANUP_MAX, FREE_HAND_OFFS_MAX, LOG_GAP_MS};

pub use expiry::overdue::Overdue;
pub(crate) use views::claims::{Party, Wait};
pub use views::{HeldLock, LockState};

/// The result of applying one log entry to the reference model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The decision; blank and membership entries have none.
    pub decision: Option<Decision>,
    /// The notifications for waiting requests, in order.
    pub events: Vec<Event>,
    /// The events for watchers, in order.
    pub lock_events: Vec<LockEvent>,
    /// True if the decision repeats an earlier one, for a duplicate operation or a retried request.
    pub repeated: bool,
    /// The cluster time at which each waiting request's outcome was due, in ms.
    pub due_ms: BTreeMap<OpId, u64>,
    /// The backlog before this entry.
    pub overdue: Overdue,
}

/// The kinds of deadline, in processing order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Ends {
    /// The window of a waiter.
    Window,
    /// The lease of a lock that has waiters.
    ContendedLease,
    /// The position of a waiter without a connected request.
    Position,
    /// The lease of a lock without waiters.
    Lease,
    /// The outcome under an `Idempotency-Key`.
    Idempotency,
    /// The record of an inactive client.
    Client,
    /// The notice of a forced release.
    ForcedRelease,
}

/// The kind, the time, and a number (a token, a ticket or a record number).
type Deadline = (Ends, u64, u64);

#[derive(Debug, Clone)]
enum Subject {
    Lock(Resource),
    Idempotency(RecordKey),
    Client(ClientKey),
    Forced((Resource, Holder)),
}

/// The state of the reference model: a second implementation of the lock table.
#[derive(Debug, Default)]
pub struct Model {
    now_ms: u64,
    wall_ms: u64,
    /// Start and end of the last long gap between log entries.
    log_gap: (u64, u64),
    /// Counters: each is the last number assigned.
    tokens: u64,
    tickets: u64,
    idempotency_records: u64,
    clients_opened: u64,
    keys_made: u64,
    holdings: BTreeMap<Resource, Holding>,
    /// Maps each lock of a multi-key grant to the first lock, under which `holdings` has the grant.
    taken: BTreeMap<Resource, Resource>,
    /// The locks that have been granted from a pool, and are still held.
    pooled: BTreeSet<Resource>,
    /// Waiters by ticket.
    queues: BTreeMap<Resource, BTreeMap<u64, WaiterRecord>>,
    /// The tickets of multi-key and pool waiters in the queues of their other locks.
    places: BTreeMap<Resource, BTreeMap<u64, Resource>>,
    ticket_of: BTreeMap<(Resource, Holder), u64>,
    /// The tickets of waiters that have a connected request, and are not suspended.
    connected: BTreeMap<Resource, BTreeSet<u64>>,
    /// The tickets of suspended waiters that have a connected request.
    suspended: BTreeMap<Resource, BTreeSet<u64>>,
    freezes: BTreeMap<FreezeKey, FreezeRecord>,
    sweeps: BTreeMap<TenantId, SweepRecord>,
    /// The locks whose queues a freeze has stopped.
    parked: BTreeSet<Resource>,
    /// The latest time at which a freeze of each tenant was due to end.
    unfrozen_ms: BTreeMap<TenantId, u64>,
    deadlines: BTreeMap<Deadline, Subject>,
    /// The entries that each lock has in `deadlines` (for its first lease) and in `to_grant`.
    scheduled: BTreeMap<Resource, Scheduled>,
    /// Free locks with waiters, by the ticket of the first.
    to_grant: BTreeSet<(u64, Resource)>,
    /// API keys that became invalid while requests waited with them, with the time and the reason.
    revoked: BTreeMap<KeyId, (u64, RevokeReason)>,
    budget: Budget,
    /// The remaining work budget of the current entry.
    left: u32,
    /// Readers that the current command may still admit in addition to that budget.
    readers_left: u32,
    /// Multi-key grants that the current entry may still hand off without budget.
    hand_offs_left: u32,
    /// The expired grants and waits that the current command may still remove for its own outcome.
    cleanup_left: u32,
    /// True if the current command has met more of them than it may remove.
    is_cleanup_pending: bool,
    /// The resource and the ticket that each waiting request belongs to, detached ones included.
    requests: BTreeMap<OpId, (Resource, u64)>,
    nodes: BTreeMap<NodeId, NodeState>,
    idempotency: BTreeMap<RecordKey, IdempotencyRecord>,
    clients: BTreeMap<ClientKey, ClientRecord>,
    keys: BTreeMap<KeyId, (KeyHash, ApiKeyRecord)>,
    terms: BTreeMap<KeyId, KeyTerms>,
    trust_rules: BTreeMap<KeyId, TrustRuleRecord>,
    hashes: BTreeMap<KeyHash, KeyId>,
    deleted: BTreeSet<KeyHash>,
    licences: BTreeMap<LicenceId, LicenceRecord>,
    /// Future expiry dates of licences that were not revoked.
    dates: BTreeSet<(u64, LicenceId)>,
    leases_of: BTreeMap<TenantId, usize>,
    /// Number of waiters for a shared grant, by tenant.
    sharing_of: BTreeMap<TenantId, usize>,
    waiters_of: BTreeMap<TenantId, usize>,
    members: BTreeMap<NodeId, Member>,
    roster: RosterRecord,
    /// The expiry and the id of each ended console login.
    logouts: BTreeMap<LoginGroup, BTreeSet<(u64, [u8; 12])>>,
    /// The cluster time before which nothing new is granted.
    hold_off_until_ms: u64,
    sessions: BTreeMap<SessionId, SessionRecord>,
    /// The sessions that are supervised, or whose close had an outcome or a named caller.
    session_additions: BTreeMap<SessionId, SessionAdditionsRecord>,
    /// The descriptions that holders and waiters supplied.
    descriptions: BTreeMap<(Resource, Holder), Description>,
    forced: BTreeMap<(Resource, Holder), ForcedReleaseRecord>,
    /// The pinned limits of semaphores, with their expiry.
    pinned: BTreeMap<Resource, (u32, u64)>,
    /// The value and the expiry of each receipt.
    receipts: BTreeMap<ReceiptKey, (LockValue, u64)>,
    audit: BTreeMap<AuditId, AuditEvent>,
    global_prefix: Option<String>,
    /// The id of the next node to join; 0 before the cluster is bootstrapped.
    next_node: NodeId,
    /// The cluster version, which determines the entry formats that the log may contain.
    cluster_version: u8,
    /// For each day of cluster time, the most that was left on a lease when it was granted or extended.
    leases_by_day: BTreeMap<u64, u64>,
    /// The time at which each lock with waiters became free.
    free_since_ms: BTreeMap<Resource, u64>,
    // State of the current entry.
    log_index: u64,
    events: Vec<Event>,
    lock_events: Vec<LockEvent>,
    due_ms: BTreeMap<OpId, u64>,
    repeated: bool,
    /// The coverage names of the cases that only the model can tell apart.
    situations: Vec<String>,
}

impl Model {
    /// An empty table at cluster time 0.
    pub fn new() -> Self {
        Self {
            cluster_version: 5,
            ..Self::default()
        }
    }

    /// Applies the next log entry, and returns its result.
    pub fn apply(&mut self, at: EntryContext, command: Option<Command>) -> Step {
        let Some(command) = command else {
            // Blank and membership entries have neither a time nor a command.
            return Step {
                decision: None,
                events: Vec::new(),
                lock_events: Vec::new(),
                repeated: false,
                due_ms: BTreeMap::new(),
                overdue: Overdue::default(),
            };
        };
        self.log_index = at.log_index;
        self.repeated = false;
        self.situations.clear();
        (self.cleanup_left, self.is_cleanup_pending) = (CLEANUP_MAX, false);
        self.hand_offs_left = FREE_HAND_OFFS_MAX;
        let last_wall_ms = self.wall_ms;
        // Ignore a timestamp from another term's leader.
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
        // Due work is processed before the command, and again after it. A command has a budget for
        // each pass; an expiry entry has one for both.
        self.left = budget;
        self.end_expired_licences(last_wall_ms);
        self.end_due();
        self.end_records(budget);
        if !is_expire {
            self.left = budget;
            self.readers_left = budget.saturating_mul(2);
        }
        let decision = self.decide(command);
        self.readers_left = 0;
        self.end_due();
        // A lock whose next waiter is still blocked is not due: that waiter's time starts later.
        let mut free_since_ms = std::mem::take(&mut self.free_since_ms);
        free_since_ms.retain(|lock, _| self.next_to_grant(lock).is_some());
        self.free_since_ms = free_since_ms;
        Step {
            decision: Some(decision),
            events: std::mem::take(&mut self.events),
            lock_events: std::mem::take(&mut self.lock_events),
            repeated: self.repeated,
            due_ms: std::mem::take(&mut self.due_ms),
            overdue,
        }
    }

    /// The coverage names that the rules have noted in the last entry.
    pub(crate) fn situations(&self) -> &[String] {
        &self.situations
    }

    fn note(&mut self, situation: &str) {
        self.situations.push(situation.to_owned());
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
            let mut kept = decision.clone();
            match &mut kept.outcome {
                Outcome::Compared(compared) => compared.states.clear(),
                Outcome::Released { keys } | Outcome::ReleaseDeferred { keys, .. } => keys.clear(),
                _ => {}
            }
            self.remember_operation(id, kept);
        }
        decision
    }

    fn act(&mut self, operation: Option<OpId>, action: Action) -> Outcome {
        match (action, operation) {
            (Action::Acquire(acquire), Some(operation)) => self.acquire(operation, &acquire, None),
            (Action::Resume(resume), Some(operation)) => self.resume(operation, &resume),
            (Action::Extend(extend), Some(_)) => self.extend(&extend),
            (Action::Release(release), Some(_)) => self.release(&release),
            (Action::Conditional(action), Some(operation)) => self
                .conditional(operation, &action)
                .map_or_else(no, Outcome::Compared),
            // Without an operation id it could take effect twice.
            (
                Action::Acquire(_)
                | Action::Resume(_)
                | Action::Extend(_)
                | Action::Release(_)
                | Action::Conditional(_),
                None,
            ) => Outcome::Stale,
            (Action::KeepSessions(all), _) => self.keep_sessions(&all),
            (Action::Session(command), _) => self.session(&command),
            (Action::CloseSession(close), _) => self.force_close(close, None),
            (Action::CloseSessionBy(close, by), _) => self.force_close(close, Some(by)),
            (Action::ForceRelease(force), _) => self.force_release(&force, None),
            (Action::ForceReleaseBy(force, by), _) => self.force_release(&force, Some(by)),
            (Action::EvictWaiter(evict), _) => self.evict(&evict),
            (Action::SetLimit(set), _) => self.set_limit(&set),
            (Action::AddFreeze(add), _) => self.add_freeze(add).unwrap_or_else(no),
            (Action::ChangeFreeze(change), _) => self.change_freeze(change).unwrap_or_else(no),
            (Action::AdmitWaiter(admit), _) => self.admit_waiter(&admit).unwrap_or_else(no),
            (Action::RemoveFreeze(remove), _) => self.remove_freeze(remove).unwrap_or_else(no),
            (Action::Abandon(attachment), _) => self.abandon(&attachment),
            (Action::Reattach(attachment), _) => self.reattach(&attachment),
            (Action::DetachNode { node, incarnation }, _) => {
                self.detach_node(node, incarnation);
                Outcome::Done
            }
            (Action::Expire, _) => Outcome::Done,
            (Action::RecordMember(report), _) => self.record_member(report),
            (Action::ChangeMember(change), _) => self.change_member(change),
            (Action::RemoveMember(node), _) => self.remove_member(node),
            (Action::Initialize(initial), _) => self.initialize(initial),
            (Action::AdmitName { name, role }, _) => self.admit_name(name, role),
            (Action::JoinMember(join), _) => self.join_member(join),
            (Action::NameMember { node, name }, _) => self.name_member(node, name),
            (Action::EndHoldOff, _) => {
                self.hold_off_until_ms = self.hold_off_until_ms.min(self.now_ms);
                Outcome::Done
            }
            (Action::RewindDate(wall_ms), _) => self.rewind_date(wall_ms),
            (Action::LogOut(group, login), _) => self.log_out(group, login),
            (Action::RaiseClusterVersion(cluster_version), _) => {
                self.raise_cluster_version(cluster_version)
            }
            (Action::AddApiKey { hash, tenant }, _) => self.add_configured_key(hash, tenant),
            (Action::CreateLicence(create), _) => self.create_licence(create),
            (Action::RevokeLicence(licence), _) => self.revoke(licence),
            (Action::UpdateLicence(update), _) => self.update(update),
            (
                Action::CreateApiKey {
                    licence,
                    hash,
                    terms,
                },
                _,
            ) => self.create_key(&licence, hash, terms),
            (
                Action::IssueApiKey {
                    licence,
                    hash,
                    terms,
                },
                _,
            ) => self.issue_key(licence, hash, Some(terms)),
            (Action::CreateTrustRule(create), _) => self.create_trust_rule(*create),
            (Action::BeginAudit(entry), _) => self.begin_audit(entry),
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

    fn begin_audit(&mut self, entry: AuditEntry) -> Outcome {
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
}

fn no(refusal: Refusal) -> Outcome {
    Outcome::Refused(refusal)
}
