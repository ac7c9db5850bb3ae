//! The connection limit of a node, and its eviction policy.
//!
//! Each connection has a [`Slot`], and is in one of four phases:
//!
//! ```text
//!          valid key          response
//! NO_KEY ────────────> BUSY ────────────> IDLE
//!    │                      <────────────   │
//!    │                        valid key     │
//!    └─────────────> EVICTED <──────────────┘
//! ```
//!
//! A rejected key, or an error for a client without room, returns the connection to `NO_KEY`. Two
//! mechanisms keep a full node usable:
//!
//! - A new connection evicts an unauthenticated or idle connection: see [`Slots`].
//! - Each licence has a fair share of the slots for lock clients: see [`Share`]. Beyond that share, a
//!   new client cannot acquire locks, and gets a `Retry-After` from the [`RetrySchedule`].

mod refusals;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use evermind_admission::limits::{CONNECTION_UNITS, HOLDER_UNITS};
use evermind_admission::{FairShare, Permit, Refusal, limits};
use evermind_lock::command::LicenceId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::refusals::{OpenRefusals, RetrySchedule};
use super::rate_limit::network;

/// The number of connections beyond the connection limit that are reserved for `/livez` and
/// `/readyz`, so that a node answers health checks under any load.
pub const HEALTH_CONNECTIONS_MAX: usize = 64;

/// The maximum number of evicted connections that are not closed yet. At this number, the node
/// stops accepting connections until some have closed.
pub const CLOSING_CONNECTIONS_MAX: usize = 32;

/// 1 in 50 connection slots is reserved for unauthenticated connections. Every new connection
/// starts unauthenticated, so without the reserve, all new connections to a full node would compete
/// for one slot, and a client that reconnects in a loop would always win it.
const UNAUTHENTICATED_SHARE: usize = 50;

/// The connection slots of one node.
///
/// If all slots are in use, a new connection evicts another connection:
///
/// 1. Normally, an unauthenticated connection is evicted. The node picks the address (for IPv6, the
///    /64) with the most unauthenticated connections, and evicts its longest-idle one. One address
///    therefore cannot lock others out.
/// 2. If unauthenticated connections use fewer slots than [`UNAUTHENTICATED_SHARE`] reserves for
///    them, an idle authenticated connection is evicted instead. The node prefers one whose key cannot
///    hold locks, then one beyond its licence's share, and then the longest-idle one.
///
/// A connection is never evicted while it serves a request with a valid key, because an acquire may
/// wait for minutes.
///
/// Evicting a client that holds a lock would only make it connect again, and evict the next one. So
/// new clients are refused earlier: see [`Slot::check_room`].
pub(crate) struct Slots {
    max: usize,
    /// New lock clients are refused once this many slots are reserved. At most `max`.
    lock_max: usize,
    shares: FairShare,
    /// Each licence has its own schedule, so that its refused clients defer no other licence.
    retries: Mutex<HashMap<LicenceId, RetrySchedule>>,
    open_refusals: OpenRefusals,
    /// The number of authenticated requests answered so far. A logical clock for `idle_since`.
    answers: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of open connections that count towards the limit. Health checks are excluded.
    used: usize,
    closing: usize,
    /// Unauthenticated connections, ordered by their last activity.
    unauthenticated: Unauthenticated,
    authenticated: Authenticated,
    /// Connections beyond the limit, which may only make health checks, ordered by age.
    health: Unauthenticated,
    last_order: u64,
}

/// Connection phase: unauthenticated. Entering or leaving it requires the [`Slots`] mutex.
const NO_KEY: u8 = 0;
/// Connection phase: authenticated, and not serving an authenticated request.
const IDLE: u8 = 1;
/// Connection phase: serving an authenticated request, and protected from eviction.
const BUSY: u8 = 2;
/// Connection phase: evicted. The phase never changes again.
const EVICTED: u8 = 3;

struct Connection {
    network: IpAddr,
    /// A sequence number that is this connection's key in the eviction maps. Lower means older.
    order: AtomicU64,
    phase: AtomicU8,
    /// The value of [`Slots::answers`] when this authenticated connection last became idle.
    idle_since: AtomicU64,
    evicted: Notify,
}

/// The slot of one connection. Dropping it frees the slot.
pub(crate) struct Slot {
    slots: Arc<Slots>,
    connection: Arc<Connection>,
    is_health: bool,
    /// Only the connection's own task locks it, and before [`Slots::state`].
    share: Mutex<Share>,
}

impl Slots {
    /// Creates `max` slots, of which lock clients may reserve `lock_max`.
    pub(crate) fn new(max: usize, lock_max: usize) -> Self {
        let lock_max = lock_max.min(max);
        Self {
            max,
            lock_max,
            shares: FairShare::new(limits::connections(lock_max)),
            retries: Mutex::default(),
            open_refusals: OpenRefusals::default(),
            answers: AtomicU64::default(),
            state: Mutex::default(),
        }
    }

    /// Assigns a slot to a new connection, evicting another connection if all slots are in use. If
    /// none can be evicted, the new connection may only make health checks.
    pub(crate) fn take(self: &Arc<Self>, from: IpAddr) -> Slot {
        let network = network(from);
        let mut state = self.state.lock();
        // A new connection evicts another instead of being refused: otherwise idle connections
        // could keep every other client out.
        if state.used >= self.max
            && let Some(evicted) = state.evict_one(network, self.max / UNAUTHENTICATED_SHARE)
        {
            state.used -= 1;
            state.evict(&evicted);
        }
        let is_health = state.used >= self.max;
        let order = state.next_order();
        let connection = Arc::new(Connection {
            network,
            order: AtomicU64::new(order),
            phase: AtomicU8::new(NO_KEY),
            idle_since: AtomicU64::new(0),
            evicted: Notify::new(),
        });
        if is_health {
            // Health check connections are evicted by address too, so that one address cannot block
            // the health checks of another.
            if state.health.count >= HEALTH_CONNECTIONS_MAX
                && let Some(oldest) = state.health.evict_one(network)
            {
                state.evict(&oldest);
            }
            state.health.insert(Arc::clone(&connection));
        } else {
            state.used += 1;
            state.unauthenticated.insert(Arc::clone(&connection));
        }
        drop(state);
        Slot {
            slots: Arc::clone(self),
            connection,
            is_health,
            share: Mutex::default(),
        }
    }

    /// Returns the connections that are reserved for lock clients, and their limit.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (
            self.shares.total().units / limits::CONNECTION_UNITS,
            self.lock_max,
        )
    }

    /// Returns the number of authenticated requests that were answered so far.
    pub(crate) fn answers(&self) -> u64 {
        self.answers.load(Ordering::Relaxed)
    }

    /// Returns `true` if accepting should pause until evicted connections have closed.
    pub(crate) fn has_too_many_closing(&self) -> bool {
        self.state.lock().closing >= CLOSING_CONNECTIONS_MAX
    }
}

impl State {
    fn next_order(&mut self) -> u64 {
        self.last_order += 1;
        self.last_order
    }

    fn evict_one(
        &mut self,
        newcomer: IpAddr,
        unauthenticated_min: usize,
    ) -> Option<Arc<Connection>> {
        if self.unauthenticated.count < unauthenticated_min
            && let Some(idle) = self.authenticated.evict_one()
        {
            return Some(idle);
        }
        let unauthenticated = self.unauthenticated.evict_one(newcomer);
        unauthenticated.or_else(|| self.authenticated.evict_one())
    }

    fn evict(&mut self, connection: &Connection) {
        self.closing += 1;
        connection.phase.store(EVICTED, Ordering::Release);
        connection.evicted.notify_one();
    }
}

impl Connection {
    fn order(&self) -> u64 {
        self.order.load(Ordering::Relaxed)
    }

    fn phase(&self) -> u8 {
        self.phase.load(Ordering::Acquire)
    }

    fn idle_since(&self) -> u64 {
        self.idle_since.load(Ordering::Relaxed)
    }

    /// Atomically changes the phase from `before` to `after`. Returns `false` in any other phase.
    fn change_phase(&self, before: u8, after: u8) -> bool {
        let exchange =
            (self.phase).compare_exchange(before, after, Ordering::AcqRel, Ordering::Acquire);
        exchange.is_ok()
    }
}

impl Slot {
    /// Returns `true` if the connection may only be used for health checks.
    pub(crate) fn is_health(&self) -> bool {
        self.is_health
    }

    /// Returns `true` if the node has fewer connections than half of its room for lock clients.
    pub(crate) fn is_half_free(&self) -> bool {
        2 * self.slots.state.lock().used < self.slots.lock_max
    }

    /// Fails for a new client whose licence has used up its share. Such a client may read, keep or
    /// release a lock, but not acquire one.
    pub(crate) fn check_room(&self) -> Result<(), (LicenceId, Refusal)> {
        self.share.lock().check_room()
    }

    /// Counts a refusal for lack of room. Returns `false` if its connection must close.
    pub(crate) fn count_refusal(&self) -> bool {
        self.slots.open_refusals.try_take(self.slots.answers())
    }

    /// Schedules a retry for a client that is refused, and returns its pause, from 1 s to 60 s.
    pub(crate) fn schedule_retry(&self, licence: LicenceId) -> Duration {
        let mut retries = self.slots.retries.lock();
        let own = retries
            .entry(licence)
            .or_insert_with(|| RetrySchedule::new(self.slots.lock_max));
        own.schedule(Instant::now())
    }

    /// Counts the connection towards the share of `licence`, whose key was accepted and may hold
    /// locks. If a request that `is_for_locks` succeeds, the client has a lock or a session. It
    /// then counts as a holder, even if the licence has no room.
    pub(crate) fn count_for(&self, licence: LicenceId, is_for_locks: bool) {
        let mut share = self.share.lock();
        if !share.is_counted() {
            share.begin_request(&self.slots.shares, licence, is_for_locks);
            self.rank_for_eviction(&share);
        }
    }

    pub(crate) fn has_key(&self) -> bool {
        matches!(self.connection.phase(), IDLE | BUSY)
    }

    /// Records the start of a request. The connection can be evicted until [`Slot::accept_key`].
    /// Returns `false` if it is already evicted; the request must then not be executed.
    pub(crate) fn begin_request(&self) -> bool {
        let phase = self.connection.phase();
        if phase == NO_KEY {
            self.touch();
        }
        phase != EVICTED
    }

    /// Marks the request as authenticated, which prevents eviction until the response. Returns
    /// `false` if the connection was already evicted; the request must then not be executed.
    pub(crate) fn accept_key(&self) -> bool {
        if self.connection.change_phase(IDLE, BUSY) {
            return true;
        }
        let mut state = self.slots.state.lock();
        if state.unauthenticated.remove(&self.connection) {
            self.connection.phase.store(BUSY, Ordering::Release);
            state.authenticated.insert(Arc::clone(&self.connection));
        }
        self.connection.phase() == BUSY
    }

    /// Records the end of a request. If `is_rejected`, the connection counts as unauthenticated
    /// again.
    pub(crate) fn end_request(&self, is_rejected: bool) {
        match self.connection.phase() {
            IDLE | BUSY if is_rejected => self.drop_key(),
            BUSY => {
                let mut share = self.share.lock();
                share.end_request();
                // Stored before the phase changes, because eviction compares idle connections by
                // this value.
                let now = 1 + self.slots.answers.fetch_add(1, Ordering::Relaxed);
                self.connection.idle_since.store(now, Ordering::Relaxed);
                self.connection.change_phase(BUSY, IDLE);
                if !share.is_counted() {
                    self.rank_for_eviction(&share);
                }
            }
            // An unauthenticated request does not reset the idle time of an authenticated
            // connection. It keeps the connection open, though, even after its key was deleted.
            IDLE => {
                let mut share = self.share.lock();
                share.leave();
                self.rank_for_eviction(&share);
            }
            EVICTED => {}
            _ => self.touch(),
        }
    }

    fn rank_for_eviction(&self, share: &Share) {
        let mut state = self.slots.state.lock();
        state.authenticated.rank(&self.connection, share);
    }

    fn drop_key(&self) {
        *self.share.lock() = Share::default();
        let mut state = self.slots.state.lock();
        if state.authenticated.remove(&self.connection) {
            let order = state.next_order();
            self.connection.order.store(order, Ordering::Relaxed);
            self.connection.phase.store(NO_KEY, Ordering::Release);
            state.unauthenticated.insert(Arc::clone(&self.connection));
        }
    }

    /// Marks this unauthenticated connection as the most recently active.
    fn touch(&self) {
        let mut state = self.slots.state.lock();
        if state.unauthenticated.remove(&self.connection) {
            let order = state.next_order();
            self.connection.order.store(order, Ordering::Relaxed);
            state.unauthenticated.insert(Arc::clone(&self.connection));
        }
    }

    #[cfg(evermind_mutants)]
    pub(crate) fn close_without_eviction(&self) {
        self.connection.evicted.notify_one();
    }

    /// Waits until this connection is evicted, and must close.
    pub(crate) async fn evicted(&self) {
        self.connection.evicted.notified().await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.slots.state.lock();
        if state.unauthenticated.remove(&self.connection)
            || state.authenticated.remove(&self.connection)
        {
            state.used -= 1;
        } else if !state.health.remove(&self.connection) {
            state.closing -= 1;
        }
    }
}

/// Unauthenticated connections, grouped by IPv4 address or IPv6 /64, and ordered by last activity.
#[derive(Default)]
struct Unauthenticated {
    by_network: HashMap<IpAddr, BTreeMap<u64, Arc<Connection>>>,
    /// The networks, ordered by their number of connections. On a tie, the network with the oldest
    /// connection sorts last. Eviction takes from the last network.
    sizes: BTreeSet<(usize, Reverse<u64>, IpAddr)>,
    count: usize,
}

impl Unauthenticated {
    fn insert(&mut self, connection: Arc<Connection>) {
        let network = connection.network;
        let own = self.by_network.entry(network).or_default();
        if let Some(rank) = rank(own, network) {
            self.sizes.remove(&rank);
        }
        own.insert(connection.order(), connection);
        self.sizes.extend(rank(own, network));
        self.count += 1;
    }

    fn remove(&mut self, connection: &Connection) -> bool {
        self.take(connection.network, connection.order()).is_some()
    }

    /// Removes the longest-idle connection of the client network that has the most connections.
    /// `newcomer` is the network of the new connection that needs a slot. If it ties for the most
    /// connections, the connection is removed from that network.
    fn evict_one(&mut self, newcomer: IpAddr) -> Option<Arc<Connection>> {
        let &(most, _, largest) = self.sizes.last()?;
        let own = self.by_network.get(&newcomer).map_or(0, BTreeMap::len);
        let network = if own == most { newcomer } else { largest };
        let (&order, _) = self.by_network.get(&network)?.first_key_value()?;
        self.take(network, order)
    }

    fn take(&mut self, network: IpAddr, order: u64) -> Option<Arc<Connection>> {
        let own = self.by_network.get_mut(&network)?;
        let before = rank(own, network)?;
        let taken = own.remove(&order)?;
        self.sizes.remove(&before);
        match rank(own, network) {
            Some(rank) => drop(self.sizes.insert(rank)),
            None => drop(self.by_network.remove(&network)),
        }
        self.count -= 1;
        Some(taken)
    }
}

fn rank(
    own: &BTreeMap<u64, Arc<Connection>>,
    network: IpAddr,
) -> Option<(usize, Reverse<u64>, IpAddr)> {
    let (first, _) = own.first_key_value()?;
    Some((own.len(), Reverse(*first), network))
}

/// The number of eviction candidates that one scan of all connections collects.
const CANDIDATES_MAX: usize = 64;

/// The minimum delay before the next scan for an evictable connection, after a scan found none. A
/// shorter delay costs more CPU while all connections are busy; a longer delay refuses new
/// connections although one has become idle.
const SEARCH_PAUSE: Duration = Duration::from_millis(10);

/// Busy and idle authenticated connections. Those outside any licence's share are evicted first, and
/// then the longest-idle one. A busy connection is never evicted.
///
/// A request on a connection within its share only updates that connection's atomics. The order of
/// those connections is computed on demand.
#[derive(Default)]
struct Authenticated {
    all: HashMap<u64, Arc<Connection>>,
    /// The connections outside any share, by [`Share::may_hold`] and then by their age.
    uncounted: BTreeSet<(bool, u64)>,
    /// The next connections to evict, each with its `idle_since` at the time of the scan.
    candidates: VecDeque<(u64, Arc<Connection>)>,
    /// The time of the last scan that found no idle connection.
    none_idle_at: Option<Instant>,
}

impl Authenticated {
    fn insert(&mut self, connection: Arc<Connection>) {
        self.all.insert(connection.order(), connection);
    }

    fn remove(&mut self, connection: &Connection) -> bool {
        self.unrank(connection.order());
        self.all.remove(&connection.order()).is_some()
    }

    /// Notes whether a connection is evicted before the longest-idle one.
    fn rank(&mut self, connection: &Connection, share: &Share) {
        let order = connection.order();
        self.unrank(order);
        if !share.is_counted() && self.all.contains_key(&order) {
            self.uncounted.insert((share.may_hold(), order));
        }
    }

    fn unrank(&mut self, order: u64) {
        self.uncounted.remove(&(false, order));
        self.uncounted.remove(&(true, order));
    }

    /// Removes an idle connection, and marks it as [`EVICTED`].
    fn evict_one(&mut self) -> Option<Arc<Connection>> {
        // A busy connection is added again at the end of its request.
        while let Some((_, order)) = self.uncounted.pop_first() {
            if self.all[&order].change_phase(IDLE, EVICTED) {
                return self.all.remove(&order);
            }
        }
        self.next_candidate().or_else(|| {
            let now = Instant::now();
            let pause = |at| now.duration_since(at) < SEARCH_PAUSE;
            if self.none_idle_at.is_some_and(pause) {
                return None;
            }
            self.search();
            self.none_idle_at = self.candidates.is_empty().then_some(now);
            self.next_candidate()
        })
    }

    fn next_candidate(&mut self) -> Option<Arc<Connection>> {
        while let Some((idle_since, connection)) = self.candidates.pop_front() {
            // Skip a candidate that has served a request or was closed since the scan.
            if connection.idle_since() != idle_since || !self.all.contains_key(&connection.order())
            {
                continue;
            }
            // Fails if a request has just arrived on the connection.
            if connection.change_phase(IDLE, EVICTED) {
                self.remove(&connection);
                return Some(connection);
            }
        }
        None
    }

    fn search(&mut self) {
        let idle = self.all.values().filter(|c| c.phase() == IDLE);
        let mut idle: Vec<_> = idle.map(|c| (c.idle_since(), Arc::clone(c))).collect();
        if idle.len() > CANDIDATES_MAX {
            idle.select_nth_unstable_by_key(CANDIDATES_MAX, |(since, _)| *since);
            idle.truncate(CANDIDATES_MAX);
        }
        idle.sort_unstable_by_key(|(since, _)| *since);
        self.candidates = idle.into();
    }

    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.all.is_empty() && self.uncounted.is_empty()
    }
}

/// The place of one connection in its licence's share of the node.
///
/// A connection beyond its licence's share is still served, because its client may hold a lock. It
/// takes no units, which would reduce the shares of the other licences.
#[derive(Default)]
struct Share {
    permit: Option<Permit>,
    /// True once the node has served the client within the share, or has renewed or released a lock
    /// for it.
    is_holder: bool,
    /// The licence that had no room at the latest request, unless the client is a holder.
    refusal: Option<(LicenceId, Refusal)>,
    /// True if the success of the current request makes the client a holder.
    is_for_locks: bool,
}

impl Share {
    fn is_counted(&self) -> bool {
        self.permit.is_some()
    }

    /// Returns `true` if the connection has used an API key that may hold locks.
    fn may_hold(&self) -> bool {
        self.is_holder || self.refusal.is_some()
    }

    fn check_room(&self) -> Result<(), (LicenceId, Refusal)> {
        self.refusal.map_or(Ok(()), Err)
    }

    /// Takes units from `pool` for a connection that has none, if `licence` has room.
    fn begin_request(&mut self, pool: &FairShare, licence: LicenceId, is_for_locks: bool) {
        let taken = take_units(pool.empty_permit(licence), self.is_holder);
        let refusal = taken.as_ref().err().copied();
        self.permit = taken.ok();
        self.refusal = refusal
            .filter(|_| !self.is_holder)
            .map(|refusal| (licence, refusal));
        self.is_for_locks = is_for_locks;
    }

    /// Records the end of a request that was not refused.
    fn end_request(&mut self) {
        if !self.is_holder && (self.is_counted() || self.is_for_locks) {
            self.is_holder = true;
            self.refusal = None;
            // The client now needs the units of a holder. If many waits end together, their clients
            // may not all fit, so the share is checked again.
            self.permit = self
                .permit
                .take()
                .and_then(|permit| take_units(permit, true).ok());
        }
    }

    /// Returns the units until the next request with a key.
    fn leave(&mut self) {
        self.permit = None;
    }
}

fn take_units(mut permit: Permit, is_holder: bool) -> Result<Permit, Refusal> {
    permit.resize(0);
    permit.grow(CONNECTION_UNITS)?;
    if is_holder {
        permit.resize(HOLDER_UNITS);
    }
    Ok(permit)
}
