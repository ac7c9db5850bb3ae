//! The state that all handlers share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use evermind_admission::FairShare;
use evermind_admission::limits::{LIST_RESPONSES, requests};
use evermind_lock::table::LockTable;
use evermind_raft::api::Consistency;
use futures_util::FutureExt as _;
use tokio::sync::{Mutex, Notify, Semaphore, watch};

use super::policy::Policy;
use super::probes::Probes;
use crate::access::{Access, AuditFile};
use crate::admission::batches::BatchLimits;
use crate::admission::fair_queue::FairWorkQueue;
use crate::admission::rate_limit::{AddressRate, AuditedRate};
use crate::admission::refusal_log::RefusalLog;
use crate::admission::slots::Slots;
use crate::admission::time_budget::TimeBudget;
use crate::admission::unknown_keys::UnknownKeys;
use crate::backend::{Backend, Clock, Events};
use crate::console::{Browser, Browsers, PENDING_LOGOUTS_MAX};
use crate::limits::Limits;
use crate::metrics::deadlocks::DeadlockCounts;
use crate::metrics::gauges::Gauges;
use crate::metrics::http::HttpMetrics;
use crate::routes::events::EncodedEvents;
use crate::tokens::Tokens;

pub(crate) struct AppState<B> {
    pub(crate) backend: B,
    pub(crate) events: Events,
    pub(crate) encoded_events: EncodedEvents,
    pub(crate) unknown_api_keys: UnknownKeys,
    pub(crate) unknown_licence_keys: UnknownKeys,
    pub(crate) tokens: Tokens,
    /// Allows one new trust rule at a time, because many large rules would not fit in one log entry.
    pub(crate) rule_changes: Mutex<()>,
    pub(crate) limits: Limits,
    pub(crate) policy: Arc<Policy>,
    pub(crate) audit_file: Option<Arc<dyn AuditFile>>,
    pub(crate) address_rate: AddressRate,
    pub(crate) audited_rate: AuditedRate,
    pub(crate) refusal_log: RefusalLog,
    /// The connections of all listeners, which share the open file limit.
    pub(crate) slots: Arc<Slots>,
    pub(crate) requests: FairShare,
    pub(crate) fair_queue: FairWorkQueue,
    pub(crate) batches: BatchLimits,
    pub(crate) list_responses: FairShare,
    pub(crate) time_budget: TimeBudget,
    pub(crate) waits_end: StopSignal,
    pub(crate) streams_end: StopSignal,
    /// Has a receiver for each batch whose acquires keep their queue positions after its response.
    pub(crate) queued_batches: watch::Sender<()>,
    /// Allows one backup at a time, because a backup may copy the whole lock table.
    pub(crate) backups: Arc<Semaphore>,
    pub(crate) http_metrics: Arc<HttpMetrics>,
    pub(crate) gauges: Arc<Gauges>,
    pub(crate) deadlocks: DeadlockCounts,
    pub(crate) probes: Probes,
    pub(crate) browsers: Arc<Browsers>,
    /// Has a permit for each logout that may wait for a leader in the background.
    pub(crate) pending_logouts: Arc<Semaphore>,
    pub(crate) advises: bool,
}

/// A one-shot signal for a stage of the shutdown.
#[derive(Default)]
pub(crate) struct StopSignal {
    is_reached: AtomicBool,
    reached: Notify,
}

impl StopSignal {
    pub(crate) fn reach(&self) {
        self.is_reached.store(true, Ordering::Release);
        self.reached.notify_waiters();
    }

    pub(crate) fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Acquire)
    }

    pub(crate) async fn wait(&self) {
        // Registered before the check, so that a notification just after the check is not missed.
        let reached = self.reached.notified();
        if !self.is_reached() {
            reached.await;
        }
    }
}

impl<B: Backend> AppState<B> {
    pub(crate) fn new(backend: B, limits: Limits, access: Access) -> Self {
        let events = backend.events();
        let clock = backend.clone();
        let wall_ms = move || clock.now_ms(Clock::Wall);
        let node = backend.clone();
        let is_logged_out = move |Browser { group, login }| {
            let read = node.read(Consistency::Stale, |table| {
                table.is_logged_out(group, login)
            });
            !matches!(read.now_or_never(), Some(Ok(false)))
        };
        let browsers = Browsers::new(
            access.cluster_secret.as_ref(),
            &events.cluster_id,
            wall_ms,
            is_logged_out,
        );
        Self {
            events,
            encoded_events: EncodedEvents::default(),
            backend,
            unknown_api_keys: UnknownKeys::default(),
            unknown_licence_keys: UnknownKeys::default(),
            tokens: Tokens::new(access.issuer_keys),
            rule_changes: Mutex::default(),
            policy: Arc::default(),
            audit_file: access.audit_file,
            http_metrics: Arc::default(),
            gauges: access.gauges,
            deadlocks: DeadlockCounts::default(),
            probes: Probes::default(),
            advises: access.advises,
            browsers: Arc::new(browsers),
            pending_logouts: Arc::new(Semaphore::new(PENDING_LOGOUTS_MAX)),
            address_rate: AddressRate::new(limits.address_requests_per_second),
            audited_rate: AuditedRate::new(limits.address_requests_per_second),
            refusal_log: RefusalLog::default(),
            slots: Arc::new(Slots::new(
                limits.connections_max,
                limits.lock_connections_max,
            )),
            requests: FairShare::new(requests(limits.connections_max)),
            fair_queue: FairWorkQueue::new(),
            batches: BatchLimits::new(),
            list_responses: FairShare::new(LIST_RESPONSES),
            time_budget: TimeBudget::new(limits.parallelism),
            waits_end: StopSignal::default(),
            streams_end: StopSignal::default(),
            queued_batches: watch::Sender::new(()),
            backups: Arc::new(Semaphore::new(1)),
            limits,
        }
    }

    /// Looks something up in this node's lock table, which may lag behind the leader's.
    #[inline]
    pub(crate) fn find_local<T>(
        &self,
        find: impl FnOnce(&LockTable) -> Option<T> + Send,
    ) -> Option<T> {
        let read = self.backend.read(Consistency::Stale, find);
        read.now_or_never()?.ok()?
    }

    /// Returns the cluster version that this node has applied. The cluster's is never lower.
    pub(crate) fn cluster_version(&self) -> u8 {
        (self.find_local(|table| Some(table.cluster_version()))).unwrap_or_default()
    }

    /// Returns Unix time, in ms.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.backend.now_ms(Clock::Wall)
    }

    /// Returns the replicated clock that times leases, in ms.
    pub(crate) fn cluster_ms(&self) -> u64 {
        self.backend.now_ms(Clock::Cluster)
    }
}
