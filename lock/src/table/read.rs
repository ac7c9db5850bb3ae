//! Read-only queries.

use super::LockTable;
use super::listing::view;
use crate::audit::AuditEvent;
use crate::claim::LockMode;
use crate::description::Description;
use crate::ids::{AuditId, KeyHash, KeyId, LicenceId, NodeId, OpId};
use crate::licence::{ApiKeyView, FoundKey, FoundLicence, LicenceView};
use crate::member::Member;
use crate::names::{Holder, IdentityId, Resource};
use crate::outcome::{Granted, Refusal};
use crate::state::locks::grant::Grant;
use crate::state::locks::waiter::Waiter;
use crate::view::{
    GRANTS_SHOWN_MAX, GrantStatus, LockView, PAGE_BYTES, WaiterView, WaitersPage, shown_bytes,
};

/// The state of one acquire, for a node that installed a snapshot and so missed events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttachmentState {
    /// The request is waiting. An event will follow.
    Waiting,
    /// The request was detached from its wait because its node was considered dead.
    /// [`crate::command::Action::Reattach`] restores it.
    Detached,
    /// The request's uuid holds the lock. Contains the response that a retry would get now.
    Holds(Granted),
    /// The request neither waits nor holds the lock: it was never applied, or has finished.
    Gone,
}

impl LockTable {
    /// Cluster time, in ms.
    pub fn now_ms(&self) -> u64 {
        self.state.now_ms
    }

    /// Returns the newest wall clock of any entry, in ms since 1970; 0 before the first.
    pub fn wall_ms(&self) -> u64 {
        self.state.wall_ms
    }

    /// Returns the cluster time in ms at which [`crate::command::Action::Expire`] next has work to
    /// do: [`LockTable::now_ms`] if work is overdue, and `None` if there is no deadline.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        if self.state.is_behind() {
            return Some(self.now_ms());
        }
        let first_ms = self.state.first_deadline_ms()?;
        Some(first_ms.saturating_add(1))
    }

    /// Returns the number of leases.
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

    /// Returns the id of the oldest audit event, and up to `limit` events after the id `after`. If
    /// `after` is `None`, returns the newest events.
    pub fn audit_events(
        &self,
        after: Option<u64>,
        limit: usize,
    ) -> (u64, Vec<(AuditId, AuditEvent)>) {
        self.state.audit_log.after(after, limit)
    }

    /// Checks that operations with this API key are accepted.
    ///
    /// # Errors
    /// The refusal that they would get.
    pub fn check_key(&self, id: KeyId) -> Result<(), Refusal> {
        self.state.accounts.check_key(id, self.wall_ms())
    }

    /// Returns the licence with this licence key.
    pub fn licence_key(&self, hash: &KeyHash) -> Option<FoundLicence> {
        self.state.accounts.find_licence(hash, self.wall_ms())
    }

    /// Returns `true` if [`crate::command::Action::AddApiKey`] would be refused: the key was
    /// deleted, or the built-in licence of the identity was revoked.
    pub fn is_refused(&self, hash: &KeyHash, identity: &IdentityId) -> bool {
        let accounts = &self.state.accounts;
        accounts.is_refused(hash, identity, self.wall_ms())
    }

    /// Returns a licence as it is at `wall_ms`, or at the newest entry's wall clock if that is
    /// later.
    pub fn licence(&self, id: LicenceId, wall_ms: u64) -> Option<LicenceView> {
        self.state.accounts.view(id, wall_ms.max(self.wall_ms()))
    }

    /// Returns at most `limit` licences after `after`, in creation order. `wall_ms` is used as in
    /// [`LockTable::licence`].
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
        let describe = |holder: &Holder| self.state.descriptions.get(resource, holder).cloned();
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

    /// Returns the owner label and metadata of a grant; `None` if it has none or no longer exists.
    pub fn description(&self, resource: &Resource, fencing_token: u64) -> Option<Description> {
        let descriptions = &self.state.descriptions;
        if descriptions.records().len() == 0 {
            return None;
        }
        let grant = self
            .state
            .locks
            .get(resource)?
            .grants
            .with_token(fencing_token)?;
        descriptions.get(resource, &grant.holder).cloned()
    }

    /// Returns the lowest valid fencing token for a grant: the first token of an unbroken series of
    /// shared holders. `None` if the grant no longer exists.
    pub fn fence_from(&self, resource: &Resource, fencing_token: u64) -> Option<u64> {
        let lock = self.state.locks.get(resource)?;
        lock.grants.with_token(fencing_token)?;
        lock.grants.fence_from()
    }

    /// Returns the status of a grant, for responses.
    pub fn grant_status(&self, resource: &Resource, fencing_token: u64) -> GrantStatus {
        match self.state.locks.get(resource) {
            Some(lock)
                if lock
                    .grants
                    .delay()
                    .is_some_and(|(_, token)| token == fencing_token) =>
            {
                GrantStatus::Delayed
            }
            Some(lock) if lock.grants.options_of(fencing_token).mode != LockMode::Exclusive => {
                GrantStatus::Sharing {
                    waiting: lock.queue.waiting() as u64,
                }
            }
            _ => GrantStatus::Plain,
        }
    }

    /// Returns the pinned limit of a semaphore, which overrides the limits in requests.
    pub fn pinned_limit(&self, resource: &Resource) -> Option<u32> {
        self.state.pinned_limit(resource)
    }

    /// Returns at most `limit` waiters for a lock (at least 1) with tickets above `after`, in the
    /// order of the queue.
    pub fn waiters(&self, resource: &Resource, after: u64, limit: usize) -> WaitersPage {
        let now_ms = self.now_ms();
        let lock = self.state.locks.get(resource);
        let queue = lock.into_iter().flat_map(|lock| lock.queue.after(after));
        let sessions = &self.state.sessions;
        let is_over = |waiter: &Waiter| {
            waiter
                .session()
                .is_some_and(|id| sessions.over_ms(id) <= now_ms)
        };
        let mut waiting = queue.filter(|waiter| waiter.ends_ms() >= now_ms && !is_over(waiter));
        let view = |waiter: &Waiter| WaiterView {
            ticket: waiter.ticket,
            description: (self.state.descriptions.get(resource, &waiter.holder))
                .cloned()
                .unwrap_or_default(),
            waited_ms: now_ms.saturating_sub(waiter.joined_ms),
            fifo: waiter.fifo,
            mode: waiter.mode(),
            keys: waiter.keys().cloned(),
            connected: !waiter.attached.is_empty(),
        };
        let (mut waiters, mut bytes) = (Vec::new(), 0);
        while waiters.len() < limit.max(1)
            && bytes < PAGE_BYTES
            && let Some(waiter) = waiting.next().map(view)
        {
            bytes += shown_bytes(&waiter.description, waiter.keys.as_ref());
            waiters.push(waiter);
        }
        let last = waiters.last().map(|waiter| waiter.ticket);
        WaitersPage {
            next_after: last.filter(|_| waiting.next().is_some()),
            waiters,
        }
    }

    /// Returns a member by its id.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.state.cluster.members().get(&node)
    }

    /// Returns the members, by id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.state.cluster.members().values()
    }

    /// Returns the prefix shown before each resource, once the cluster is bootstrapped.
    pub fn global_prefix(&self) -> Option<&str> {
        self.state.cluster.settings().global_prefix.as_deref()
    }

    /// Returns the cluster version: see [`crate::level`].
    pub fn level(&self) -> u8 {
        self.state.cluster.settings().level
    }

    /// Returns `true` if the node was removed from the cluster. Its id is never reused.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.state.cluster.is_removed(node)
    }

    /// Returns the number of membership changes since the table was created, for cache
    /// invalidation.
    pub fn member_changes(&self) -> u64 {
        self.state.cluster.changes()
    }

    /// Returns `true` if this node has requests that are waiting or may reattach.
    pub fn has_requests_of(&self, node: NodeId) -> bool {
        self.state.attachments.has_requests_of(node)
    }

    /// Returns the number of nodes that have a deduplication record.
    pub fn node_records(&self) -> usize {
        self.state.node_records.records().len()
    }

    /// Returns the newest incarnation seen in a node's applied operations.
    pub fn newest_incarnation(&self, node: NodeId) -> Option<u64> {
        let record = self.state.node_records.get(node)?;
        Some(record.incarnation())
    }

    /// Returns each node with waiting requests, and the newest incarnation among those requests.
    /// The leader proposes [`crate::command::Action::DetachNode`] for those that are unreachable.
    pub fn attached_nodes(&self) -> impl Iterator<Item = (NodeId, u64)> {
        self.state.attachments.nodes()
    }

    /// Returns the state of one acquire.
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
        // If another request alone was answered with the grant, a disconnect of its client gives
        // the lock back. Then this acquire must request it through the log.
        let grant = live.find(|(grant, _)| match &grant.release_on_disconnect {
            Some(sole) => sole.operation() == operation,
            None => grant.holder == *holder,
        });
        match grant {
            Some((grant, end_ms)) => AttachmentState::Holds(Granted {
                holder: grant.holder.clone(),
                fencing_token: grant.fencing_token,
                expires_in_ms: end_ms - now_ms,
                waited_ms: 0,
                attempts: grant.attempts.into(),
            }),
            None => AttachmentState::Gone,
        }
    }

    /// Returns the ticket of a waiting holder: unique, and rising in the order of the queue.
    pub fn ticket(&self, resource: &Resource, holder: &Holder) -> Option<u64> {
        let lock = self.state.locks.get(resource)?;
        lock.queue.of(holder).map(|waiter| waiter.ticket)
    }
}
