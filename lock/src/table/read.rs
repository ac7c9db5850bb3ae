//! Read-only queries.

use std::collections::BTreeSet;

use super::listing::{is_waiting, view, waiter_view};
use super::{LockTable, TableView};
use crate::audit::AuditEvent;
use crate::claim::LockMode;
use crate::conditional::{Target, TargetState};
use crate::freeze::{FreezeKey, FreezeRecord, FreezeTarget, FreezeView};
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, OpId, SessionId};
use crate::key_set::KeySet;
use crate::licence::{ApiKeyView, FoundKey, FoundLicence, LicenceView};
use crate::limits::FORCED_RELEASES_REPORTED_MAX;
use crate::logout::{Login, LoginGroup};
use crate::member::{Member, Role};
use crate::names::{FreezeId, Holder, NodeName, Resource, TenantId};
use crate::outcome::{Granted, Refusal};
use crate::state::locks::grant::{Grant, remaining_ms};
use crate::state::locks::waiter::Waiter;
use crate::trust_rule::TrustRules;
use crate::view::{
    GRANTS_SHOWN_MAX, LockView, PAGE_BYTES, SessionReport, SessionView, SessionsPage, WaiterView,
    WaitersPage, shown_bytes,
};

/// The state of one acquire request. A node reads this after installing a Raft snapshot, because it
/// has missed the events of the log entries that the snapshot covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttachmentState {
    /// The request is waiting. An event will follow.
    Waiting,
    /// The request was marked as disconnected because its node was considered dead.
    /// [`crate::command::Action::Reattach`] reconnects it to its queue entry.
    Detached,
    /// The request was granted, and the lock is still held. Contains the response for a retry.
    Holds(Granted),
    /// The request neither waits nor holds the lock: it was never applied, or has finished.
    Gone,
}

impl LockTable {
    /// Returns the cluster time (the replicated clock by which leases expire), in ms.
    pub fn now_ms(&self) -> u64 {
        self.state.now_ms
    }

    /// Returns the cluster's date, in ms since 1970: the latest wall-clock time of the entries since
    /// the last [`crate::command::Action::RewindDate`]. 0 before the first entry.
    pub fn wall_ms(&self) -> u64 {
        self.state.wall_ms
    }

    /// Returns the cluster time in ms at which [`crate::command::Action::Expire`] next has work to
    /// do: [`LockTable::now_ms`] if work is overdue, and `None` if there is no deadline.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        if self.state.has_backlog() {
            return Some(self.now_ms());
        }
        let first_ms = self.state.first_deadline_ms()?;
        Some(first_ms.saturating_add(1))
    }

    /// Returns `true` if a lease or a freeze is running, whose end depends on the cluster time.
    pub fn needs_ticks(&self) -> bool {
        self.live_leases() > 0 || self.state.freezes.first_end_ms().is_some()
    }

    /// Returns the number of stored leases, including expired leases that are not yet removed.
    pub fn live_leases(&self) -> usize {
        self.state.locks.leases()
    }

    /// Returns the number of waiters, including those whose clients have all disconnected.
    pub fn waiting(&self) -> usize {
        self.state.locks.waiters()
    }

    /// Returns the number of idempotency records.
    pub fn idempotency_keys(&self) -> usize {
        self.state.requests.keys.records().len()
    }

    /// Returns the number of client deduplication records, including closed and idle clients.
    pub fn clients(&self) -> usize {
        self.state.requests.clients.records().len()
    }

    /// Returns the number of sessions.
    pub fn sessions(&self) -> usize {
        self.state.sessions.records().len()
    }

    /// Returns the fencing token of the next grant.
    pub fn next_fencing_token(&self) -> u64 {
        self.state.locks.next_token()
    }

    /// Returns the time until grants resume after a restore, in ms; 0 if they are not paused.
    pub fn hold_off_ms(&self) -> u64 {
        self.state.hold_off.left_ms(self.now_ms())
    }

    /// Returns the API key with this hash; `None` if it is unknown or deleted.
    pub fn api_key(&self, hash: &KeyHash) -> Option<FoundKey> {
        self.state.accounts.find_key(hash, self.wall_ms())
    }

    /// Returns the API key with this id; `None` if it is unknown or deleted.
    pub fn api_key_by_id(&self, id: KeyId) -> Option<FoundKey> {
        self.state.accounts.find_key_by_id(id, self.wall_ms())
    }

    /// Returns the trust rules of all licences.
    pub fn trust_rules(&self) -> &TrustRules {
        self.state.accounts.trust_rules()
    }

    /// Returns the id of the oldest audit event, and up to `limit` events after the id `after`. If
    /// `after` is `None`, returns the newest events.
    pub fn audit_events(
        &self,
        after: Option<u64>,
        limit: usize,
    ) -> (u64, Vec<(AuditId, AuditEvent)>) {
        self.state.audit_log.after(after, limit)
    }

    /// Checks that an API key may currently be used.
    ///
    /// # Errors
    /// [`Refusal::Unauthorized`], [`Refusal::LicenceInactive`] or [`Refusal::KeyExpired`].
    pub fn check_key(&self, id: KeyId) -> Result<(), Refusal> {
        self.state.accounts.check_key(id, self.wall_ms())
    }

    /// Looks up a licence by the hash of its secret (the licence key); `None` if it is unknown.
    pub fn licence_key(&self, hash: &KeyHash) -> Option<FoundLicence> {
        self.state.accounts.find_licence(hash, self.wall_ms())
    }

    /// Returns `true` if [`crate::command::Action::AddApiKey`] would be refused, because the key
    /// was deleted or the tenant's built-in licence is revoked or expired.
    pub fn is_refused(&self, hash: &KeyHash, tenant: &TenantId) -> bool {
        let accounts = &self.state.accounts;
        accounts.is_refused(hash, tenant, self.wall_ms())
    }

    /// Returns the state of a tenant's lock or receipt, as a conditional action would find it now.
    /// If the removal of an expired grant is overdue, its lock counts as foreign.
    pub fn target_state(&self, tenant: &TenantId, target: &Target) -> TargetState {
        let resource = Resource {
            tenant: tenant.clone(),
            key: target.key.clone(),
        };
        self.state.target_state(&resource, target.receipt)
    }

    /// Returns `true` if a login to the console was ended before its expiry.
    pub fn is_logged_out(&self, group: LoginGroup, login: Login) -> bool {
        let logouts = self.state.logouts.records().get(&group);
        logouts.is_some_and(|logouts| logouts.covers(login))
    }

    /// Returns a licence with its status and usage as of `wall_ms` (ms since 1970), or as of the
    /// last applied entry if that is later. `None` if the id is unknown.
    pub fn licence(&self, id: LicenceId, wall_ms: u64) -> Option<LicenceView> {
        self.state.accounts.view(id, wall_ms.max(self.wall_ms()))
    }

    /// Returns up to `limit` licences with ids above `after`, in creation order, with their status
    /// and usage as of `wall_ms` (ms since 1970).
    pub fn licences(
        &self,
        after: Option<LicenceId>,
        limit: usize,
        wall_ms: u64,
    ) -> Vec<LicenceView> {
        let first = after
            .map_or(0, |LicenceId(number)| number)
            .saturating_add(1);
        let numbers = first..self.state.accounts.next().0;
        let all = numbers.filter_map(|number| self.licence(LicenceId(number), wall_ms));
        all.take(limit).collect()
    }

    /// Returns the API keys of a licence, in the order in which they were created: at most
    /// [`crate::limits::API_KEYS_PER_LICENCE_MAX`].
    pub fn api_keys_of(&self, id: LicenceId) -> Vec<ApiKeyView> {
        self.state.accounts.key_views(id)
    }

    /// Returns the number of API keys.
    pub fn api_keys(&self) -> usize {
        self.state.accounts.api_keys().len()
    }

    /// Returns a held lock; `None` if the resource is free.
    pub fn lock(&self, resource: &Resource) -> Option<LockView> {
        let lock = self.state.locks.get(resource)?;
        let lead = resource.first_lock(lock.grants.keys());
        let describe = |holder: &Holder| self.state.descriptions.get(&lead, holder).cloned();
        let end_ms = |grant: &Grant| self.state.end_ms(lock, grant);
        view(
            &resource.key,
            lock,
            self.now_ms(),
            GRANTS_SHOWN_MAX,
            end_ms,
            describe,
        )
    }

    /// Returns the number of connected waiters of a shared lock or a semaphore; `None` if the grant
    /// with `fencing_token` is exclusive or no longer exists.
    pub fn waiting_behind_shared(&self, resource: &Resource, fencing_token: u64) -> Option<u64> {
        let lock = self.state.locks.get(resource)?;
        let is_shared = lock.grants.options_of(fencing_token).mode != LockMode::Exclusive;
        is_shared.then(|| lock.queue.waiting() as u64)
    }

    /// Returns the keys of the multi-key grant with `fencing_token`; `None` if that grant has one
    /// key, or no longer exists.
    pub fn keys_of_grant(&self, resource: &Resource, fencing_token: u64) -> Option<KeySet> {
        let grants = &self.state.locks.get(resource)?.grants;
        let keys = grants.options_of(fencing_token).keys.all()?;
        grants.with_token(fencing_token).map(|_| keys.clone())
    }

    /// Returns a page of a lock's waiters with queue tickets above `after`, in queue order: up to
    /// `limit` waiters (0 counts as 1) and about 1 MiB.
    pub fn waiters(&self, resource: &Resource, after: u64, limit: usize) -> WaitersPage {
        let now_ms = self.now_ms();
        let lock = self.state.locks.get(resource);
        let queue = lock.into_iter().flat_map(|lock| lock.queue.after(after));
        let sessions = self.state.sessions.records();
        let mut waiting = queue.filter(|waiter| is_waiting(waiter, sessions, now_ms));
        let view = |waiter| self.waiter_view(resource, waiter);
        let mut waiters = Vec::new();
        let mut bytes = 0;
        while waiters.len() < limit.max(1)
            && bytes < PAGE_BYTES
            && let Some(waiter) = waiting.next().map(view)
        {
            bytes += shown_bytes(&waiter.description, waiter.keys.set());
            waiters.push(waiter);
        }
        let last = waiters.last().map(|waiter| waiter.ticket);
        WaitersPage {
            next_after: last.filter(|_| waiting.next().is_some()),
            waiters,
        }
    }

    /// Returns the multi-key waiter for which a free lock is reserved. Such a waiter is first in
    /// the lock's queue, but is still waiting for its other locks. Returns `None` if the lock is
    /// held or has no such waiter.
    pub fn reservation(&self, resource: &Resource) -> Option<WaiterView> {
        let lock = self.state.locks.get(resource)?;
        let first = lock.queue.at(lock.queue.first_attached()?)?;
        let is_reserved =
            first.granted_keys().is_some() && self.state.reported_grant(lock).is_none();
        is_reserved.then(|| self.waiter_view(resource, first))
    }

    pub(super) fn waiter_view(&self, resource: &Resource, waiter: &Waiter) -> WaiterView {
        let lead = resource.first_lock(waiter.keys());
        let description = self.state.descriptions.get(&lead, &waiter.holder);
        waiter_view(waiter, description, self.now_ms())
    }

    /// Returns a member by its id.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.state.cluster.members().get(&node)
    }

    /// Returns the cluster members, ordered by node id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.state.cluster.members().values()
    }

    /// Returns the name of a member; `None` if there is no such member, or it has no name.
    pub fn member_name(&self, node: NodeId) -> Option<&NodeName> {
        self.state.cluster.roster().names.get(&node)
    }

    /// Returns the admitted names under which no node has joined yet, in order, with their roles.
    pub fn pending_names(&self) -> impl Iterator<Item = (&NodeName, Role)> {
        let pending = self.state.cluster.roster().pending.iter();
        pending.map(|(name, role)| (name, *role))
    }

    /// Returns the pending names and the names of the members that are not leaving.
    pub fn admitted_names(&self) -> BTreeSet<NodeName> {
        let roster = self.state.cluster.roster();
        let all = roster.names.values().chain(roster.pending.keys());
        all.filter(|name| self.is_admitted(name)).cloned().collect()
    }

    /// Returns `true` if the name is pending, or belongs to a member that is not leaving.
    pub fn is_admitted(&self, name: &NodeName) -> bool {
        let cluster = &self.state.cluster;
        cluster
            .roster()
            .admitted_role(cluster.members(), name)
            .is_some()
    }

    /// Returns the first fencing token since the bootstrap or the last restore; 0 before the
    /// bootstrap. A restore always raises it.
    pub fn first_token(&self) -> u64 {
        self.state.cluster.roster().first_token
    }

    /// Returns the prefix of displayed lock names; `None` before the cluster is bootstrapped.
    pub fn global_prefix(&self) -> Option<&str> {
        self.state.cluster.settings().global_prefix.as_deref()
    }

    /// Returns the cluster version: see [`crate::cluster_version`].
    pub fn cluster_version(&self) -> u8 {
        self.state.cluster.settings().cluster_version
    }

    /// Returns `true` if the node was removed from the cluster. Its id is never reused.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.state.cluster.is_removed(node)
    }

    /// Returns a counter that increases with each membership change, for cache invalidation.
    pub fn member_changes(&self) -> u64 {
        self.state.cluster.changes()
    }

    /// Returns `true` if `node` has queued acquire requests that are connected or may reconnect.
    pub fn has_requests_of(&self, node: NodeId) -> bool {
        self.state.has_requests_of(node)
    }

    /// Returns the number of nodes that have a deduplication record.
    pub fn node_records(&self) -> usize {
        self.state.node_records.records().len()
    }

    /// Returns the highest start count in a node's applied operations; `None` if there are none.
    pub fn newest_incarnation(&self, node: NodeId) -> Option<u64> {
        let record = self.state.node_records.get(node)?;
        Some(record.incarnation())
    }

    /// Returns each node that has waiting requests, paired with the highest node start count
    /// (incarnation) in those requests. The leader uses this list to propose
    /// [`crate::command::Action::DetachNode`] for the nodes that are unreachable.
    pub fn attached_nodes(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.state.attachments.nodes()
    }

    /// Returns whether an acquire request is waiting, disconnected, granted or finished. For a
    /// pool, only the granted member shows the grant.
    pub fn attachment(
        &self,
        operation: OpId,
        resource: &Resource,
        holder: &Holder,
    ) -> AttachmentState {
        if self.state.attachments.get(operation).is_some() {
            return AttachmentState::Waiting;
        }
        if self.state.attachments.detached(operation).is_some() {
            return AttachmentState::Detached;
        }
        let now_ms = self.now_ms();
        let lock = self.state.locks.get(resource);
        let grants = lock.into_iter().flat_map(|lock| {
            let grants = lock.grants.iter();
            grants.map(|grant| (grant, self.state.end_ms(lock, grant)))
        });
        let mut live = grants.filter(|(_, end_ms)| *end_ms >= now_ms);
        // If the grant went to a single other request, a disconnect of that client still releases
        // the lock. This acquire must not rely on such a grant, and has to request the lock through
        // the log.
        let grant = live.find(|(grant, _)| match &grant.release_on_disconnect {
            Some(sole) => sole.operation() == operation,
            None => grant.holder == *holder,
        });
        match grant {
            Some((grant, end_ms)) => AttachmentState::Holds(Granted {
                holder: grant.holder.clone(),
                fencing_token: grant.fencing_token,
                expires_in_ms: remaining_ms(end_ms, now_ms),
                waited_ms: 0,
                attempts: grant.attempts.into(),
                member: None,
            }),
            None => AttachmentState::Gone,
        }
    }

    /// Returns a waiter's queue sequence number (ticket); `None` if `holder` is not in the queue.
    pub fn ticket(&self, resource: &Resource, holder: &Holder) -> Option<u64> {
        let lock = self.state.locks.get(resource)?;
        lock.queue.of(holder).map(|waiter| waiter.ticket)
    }

    /// Returns a page of the open sessions of `tenant`, or of all tenants if `tenant` is
    /// `None`. The page starts after the cursor `after`, and is limited to `limit` sessions (0
    /// counts as 1) and about 1 MiB. A short or empty page does not mean that the listing is
    /// complete.
    pub fn list_sessions(
        &self,
        tenant: Option<&TenantId>,
        after: Option<&(TenantId, u64)>,
        limit: usize,
    ) -> SessionsPage {
        let start = tenant.map(|tenant| (tenant.clone(), 0));
        let all = self.state.sessions.after(start.max(after.cloned()));
        let mut all = all
            .take_while(|(session, _)| tenant.is_none_or(|filter| session.tenant == *filter))
            .peekable();
        let mut sessions = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        let now_ms = self.now_ms();
        for (session, claims) in all.by_ref().take(EXAMINED_MAX) {
            last = Some(session);
            if session.over_ms() > now_ms {
                bytes += shown_bytes(&session.description, None);
                sessions.push(SessionView {
                    tenant: session.tenant.clone(),
                    number: session.number,
                    api_key: session.api_key,
                    ttl_ms: session.ttl_ms,
                    expires_in_ms: session.ends_ms - now_ms,
                    open_ms: now_ms.saturating_sub(session.opened_ms),
                    is_forced: session.forced_ms.is_some(),
                    claims: claims as u64,
                    description: session.description.clone(),
                });
            }
            if sessions.len() >= limit.max(1) || bytes >= PAGE_BYTES {
                break;
            }
        }
        let last = last.filter(|_| all.peek().is_some());
        SessionsPage {
            sessions,
            next_after: last.map(|session| (session.tenant.clone(), session.number)),
        }
    }

    /// Returns a session's public number and its force-released grants; `None` if the session has
    /// ended and was removed.
    pub fn session_report(&self, id: SessionId) -> Option<SessionReport> {
        let session = self.state.sessions.records().get(&id)?;
        let forced = self.state.forced_releases.of_session(id);
        Some(SessionReport {
            number: session.number,
            forced_count: session.forced_count,
            forced: forced.take(FORCED_RELEASES_REPORTED_MAX).collect(),
        })
    }

    /// Returns the freezes of a tenant, first those of prefixes and then those of keys, each in byte
    /// order and then by id. There are at most [`crate::limits::FREEZES_PER_TENANT_MAX`].
    pub fn freezes(&self, tenant: &TenantId) -> impl Iterator<Item = FreezeView> {
        let records = self.state.freezes.index.of_tenant(tenant);
        records.filter_map(|(id, record)| freeze_view(id, record, self.now_ms()))
    }

    /// Returns the freezes of all tenants, ordered by tenant and then like [`Self::freezes`].
    pub fn all_freezes(&self) -> impl Iterator<Item = (&TenantId, FreezeView)> {
        let records = self.state.freezes.index.all();
        records.filter_map(|(tenant, (id, record))| {
            Some((tenant, freeze_view(id, record, self.now_ms())?))
        })
    }

    /// Returns the lowest tenant above `after` that may have freezes.
    pub fn next_tenant_with_freezes(&self, after: Option<&TenantId>) -> Option<&TenantId> {
        self.state.freezes.index.next_tenant(after)
    }

    /// Returns the target of a freeze that is in force, or whose id is still remembered.
    pub fn freeze_target(&self, key: &FreezeKey) -> Option<FreezeTarget> {
        Some(self.state.freezes.get(key, self.now_ms())?.target.clone())
    }

    /// Returns the ids of the freezes that an admission of this waiter has to name.
    pub fn freezes_of_waiter(&self, resource: &Resource, ticket: u64) -> BTreeSet<FreezeId> {
        let waiter = self.state.locks.waiter(resource, ticket);
        let mut ids = BTreeSet::new();
        for lock in resource.each(waiter.and_then(Waiter::granted_keys)) {
            let covering = self.state.freezes.covering(&lock);
            let in_force = covering.filter(|(_, record)| record.is_in_force(self.now_ms()));
            ids.extend(in_force.map(|(id, _)| id.clone()));
        }
        ids
    }

    /// Returns the freeze that covers a lock; if there are several, the one that ends last.
    pub fn freeze_of(&self, resource: &Resource) -> Option<FreezeView> {
        let covering = self.state.freezes.covering(resource);
        let (id, record) = covering.max_by_key(|(_, record)| Some(record.freeze()?.until_ms))?;
        freeze_view(id, record, self.now_ms())
    }

    /// Works like [`Self::freeze_of`] for all `keys` of a request whose first lock is `first`.
    pub fn freeze_of_any(&self, first: &Resource, keys: Option<&KeySet>) -> Option<FreezeView> {
        let freezes = first.each(keys).filter_map(|lock| self.freeze_of(&lock));
        freezes.max_by_key(|freeze| freeze.expires_in_ms)
    }
}

/// Maximum sessions that one page examines, including ended sessions that are not removed yet.
const EXAMINED_MAX: usize = 4_096;

fn freeze_view(id: &FreezeId, record: &FreezeRecord, now_ms: u64) -> Option<FreezeView> {
    record
        .view(id, now_ms)
        .filter(|_| record.is_in_force(now_ms))
}

impl TableView {
    /// Returns the freezes of all tenants, ordered by tenant and id.
    pub fn freezes(&self) -> impl Iterator<Item = (&TenantId, FreezeView)> {
        let records = self.freezes.iter();
        records.filter_map(|(key, record)| {
            Some((&key.tenant, freeze_view(&key.id, record, self.now_ms())?))
        })
    }
}
