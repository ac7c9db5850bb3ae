//! A fake node on a real [`LockTable`], shared by the HTTP tests and the fuzz targets.
//!
//! Reads and the audit log always use the table. The outcome of any other action is chosen by the
//! current [`Answer`], so that a test can produce every refusal and failure.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use evermind_advice::SharedStatistics;
use evermind_advice::history::SharedHistory;
use evermind_advice::retry_costs::{CostReport, RetryCosts};
use evermind_api::{Backend, Clock, Condition, Events, NodeStatus, PendingAcquire};
use evermind_lock::command::{
    Acquire, Action, Command, KeyId, LicenceId, NodeId, OpId, Operation, Release, SessionStep,
    Stamp,
};
use evermind_lock::details::DetailedDecision;
use evermind_lock::names::{Key, Owner, Resource, TenantId};
use evermind_lock::outcome::{Decision, Granted, Outcome};
use evermind_lock::table::{EntryContext, LockTable};
use evermind_lock::view::{LockFilter, LockView, LocksPage, PageSize};
use evermind_raft::api::{
    AcceptedAt, ClusterStatus, Consistency, MemberState, MemberStatus, NodeError, Role, WantedRole,
};
use evermind_raft::node::{EventPosition, LockEventLog, NodeMetrics, ScriptCache};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::watch;

/// The node's wall clock: 2033-05-18T03:33:20Z.
pub(crate) const WALL_MS: u64 = 2_000_000_000_000;

/// The way in which the node answers proposed actions.
#[derive(Debug, Clone)]
pub(crate) enum Answer {
    /// A fixed success for each kind of action. The table does not change.
    Grant,
    /// The outcome of applying the action to the table.
    Apply,
    Outcome(Outcome),
    /// An error. Linearizable reads also fail, and the node is not ready.
    Error(NodeError),
    /// No answer until the test sets a different one.
    Wait,
    /// Like `Wait`, but an acquire can report that it is queued.
    Queue,
    /// Like `Wait`, but the node is not ready.
    Lag,
}

/// The number of acquires that were started, delivered and abandoned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) begun: usize,
    pub(crate) delivered: usize,
    pub(crate) abandoned: usize,
}

/// The arguments of a call to [`Backend::list`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listing {
    pub(crate) prefix: String,
    pub(crate) after: Option<Key>,
    pub(crate) limit: usize,
}

/// The lock table, and a record of the calls that the node received.
pub(crate) struct State {
    pub(crate) answer: Answer,
    pub(crate) table: LockTable,
    pub(crate) are_members_unresponsive: bool,
    /// The answers of the other members to [`Backend::retry_costs_of_members`].
    pub(crate) peer_costs: Vec<Option<CostReport>>,
    pub(crate) cluster_ms: u64,
    /// The time that the node reads. Its log entries keep [`WALL_MS`].
    pub(crate) wall_ms: u64,
    /// Every proposed action, except for writes to the audit log.
    pub(crate) proposed: Vec<Action>,
    pub(crate) listings: Vec<Listing>,
    pub(crate) linearizable_reads: usize,
    pub(crate) ends: Ends,
    pub(crate) applied: u64,
}

#[derive(Clone)]
pub(crate) struct Fake {
    pub(crate) state: watch::Sender<State>,
    pub(crate) events: Events,
    pub(crate) history: Arc<SharedHistory>,
    scripts: Arc<ScriptCache>,
    retry_costs: Arc<RetryCosts>,
}

impl Fake {
    /// Creates a node with an empty table.
    pub(crate) fn empty(answer: Answer) -> Self {
        let state = State {
            answer,
            table: LockTable::new(),
            are_members_unresponsive: false,
            peer_costs: Vec::new(),
            cluster_ms: 0,
            wall_ms: WALL_MS,
            proposed: Vec::new(),
            listings: Vec::new(),
            linearizable_reads: 0,
            ends: Ends::default(),
            applied: 0,
        };
        let events = Events {
            cluster_id: [0xc1; 16],
            log: Arc::new(LockEventLog::new(9)),
            statistics: Arc::new(SharedStatistics::new(0)),
        };
        Self {
            state: watch::Sender::new(state),
            events,
            history: Arc::default(),
            scripts: Arc::default(),
            retry_costs: Arc::new(RetryCosts::new(Instant::now())),
        }
    }

    /// Applies an action to the table, regardless of the current [`Answer`].
    pub(crate) fn apply(&self, action: Action) -> Outcome {
        let mut outcome = Outcome::Stale;
        self.state.send_modify(|state| {
            state.applied += 1;
            let at = EntryContext {
                log_index: state.applied,
                term: 3,
                stamp: Some(Stamp {
                    cluster_ms: state.cluster_ms,
                    term: 3,
                    wall_ms: WALL_MS,
                }),
            };
            let operation = Some(Operation {
                id: OpId {
                    node: 1,
                    incarnation: 1,
                    sequence: state.applied,
                },
                answered_below: state.applied,
            });
            let command = Command { operation, action };
            outcome = state.table.apply(at, command, &mut Vec::new()).outcome;
        });
        outcome
    }

    fn propose(&self, action: &Action) {
        self.state
            .send_modify(|state| state.proposed.push(action.clone()));
    }

    async fn outcome(&self, action: Action) -> Result<Outcome, NodeError> {
        let mut changes = self.state.subscribe();
        loop {
            let answer = changes.borrow_and_update().answer.clone();
            match answer {
                Answer::Grant => return Ok(success(&action)),
                Answer::Apply => return Ok(self.apply(action)),
                Answer::Outcome(outcome) => return Ok(outcome),
                Answer::Error(error) => return Err(error),
                Answer::Wait | Answer::Queue | Answer::Lag => {
                    changes.changed().await.expect("self has the sender");
                }
            }
        }
    }

    fn check_available(&self) -> Result<(), NodeError> {
        match &self.state.borrow().answer {
            Answer::Error(error) => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

/// The outcome of an action under [`Answer::Grant`].
fn success(action: &Action) -> Outcome {
    if let Some(acquire) = action.as_acquire() {
        return Outcome::Granted(Granted {
            holder: acquire.holder.clone(),
            fencing_token: 42,
            expires_in_ms: acquire.claim.lease_ms,
            waited_ms: 0,
            attempts: 1,
            member: None,
        });
    }
    match action {
        Action::Extend(_) => Outcome::Extended {
            fencing_token: 42,
            expires_in_ms: 7_000,
        },
        Action::Release(_) => Outcome::Released { keys: Vec::new() },
        Action::CreateLicence(_) => Outcome::LicenceCreated(LicenceId(7)),
        Action::CreateApiKey { .. } => Outcome::ApiKeyCreated(KeyId(12)),
        Action::ForceRelease(force) => Outcome::ForceReleased {
            owner: Owner::new("bob").ok(),
            closed_ms: if force.is_immediate { 0 } else { 7_000 },
        },
        Action::CloseSession(close) => Outcome::ForceClosed {
            closed_ms: if close.is_immediate { 0 } else { 5_000 },
        },
        Action::SetLimit(_) => Outcome::LimitSet { permits: 5 },
        Action::Session(command) if command.step != SessionStep::Close => Outcome::SessionOpen {
            expires_in_ms: 5_000,
        },
        _ => Outcome::Done,
    }
}

fn decided(outcome: Outcome) -> Decision {
    Decision {
        log_index: 7,
        outcome,
    }
}

pub(crate) struct FakeAcquire {
    fake: Fake,
    resource: Resource,
    request: Acquire,
    reports_queued: bool,
    delivered: bool,
}

impl PendingAcquire for FakeAcquire {
    async fn decision(&mut self) -> Result<DetailedDecision, NodeError> {
        let is_waiting = matches!(self.fake.state.borrow().answer, Answer::Queue);
        if is_waiting && std::mem::take(&mut self.reports_queued) {
            return Ok(decided(Outcome::Queued).with_details(None));
        }
        let action = Action::Acquire(self.request.clone());
        let outcome = self.fake.outcome(action).await?;
        let table = &self.fake.state.borrow().table;
        let details = table.acquire_details(&self.resource, &self.request.claim, &outcome);
        Ok(decided(outcome).with_details(details))
    }

    fn report_queued(&mut self) {
        self.reports_queued = true;
    }

    fn delivered(mut self) {
        self.delivered = true;
    }
}

impl Drop for FakeAcquire {
    fn drop(&mut self) {
        self.fake.state.send_modify(|state| {
            if self.delivered {
                state.ends.delivered += 1;
            } else {
                state.ends.abandoned += 1;
            }
        });
    }
}

impl Backend for Fake {
    type Pending = FakeAcquire;

    fn acquire(&self, _: LicenceId, tenant: &TenantId, request: Acquire) -> FakeAcquire {
        self.propose(&Action::Acquire(request.clone()));
        self.state.send_modify(|state| state.ends.begun += 1);
        FakeAcquire {
            fake: self.clone(),
            resource: Resource {
                tenant: tenant.clone(),
                key: request.claim.first_key().clone(),
            },
            request,
            reports_queued: false,
            delivered: false,
        }
    }

    async fn decide(&self, action: Action) -> Result<Decision, NodeError> {
        if let Action::LogOut(..) = action {
            self.check_available()?;
        }
        if let Action::BeginAudit(_) | Action::EndAudit { .. } | Action::LogOut(..) = action {
            return Ok(decided(self.apply(action)));
        }
        self.propose(&action);
        self.outcome(action).await.map(decided)
    }

    async fn release(
        &self,
        _: LicenceId,
        release: Release,
        on_accepted: impl FnOnce(AcceptedAt) + Send,
    ) -> Result<Decision, NodeError> {
        let acceptable = {
            let state = self.state.borrow();
            let now = Stamp {
                cluster_ms: state.cluster_ms,
                term: 3,
                wall_ms: WALL_MS,
            };
            state.table.acceptable(&release, now)
        };
        if acceptable.is_some() {
            on_accepted(AcceptedAt {
                log_index: 6,
                cluster_ms: self.now_ms(Clock::Cluster),
            });
        }
        self.decide(Action::Release(release)).await
    }

    async fn read<T>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&LockTable) -> T + Send,
    ) -> Result<T, NodeError> {
        if consistency == Consistency::Linearizable {
            self.state
                .send_modify(|state| state.linearizable_reads += 1);
            self.check_available()?;
        }
        Ok(read(&self.state.borrow().table))
    }

    async fn lock(
        &self,
        resource: &Resource,
    ) -> Result<(Option<LockView>, EventPosition), NodeError> {
        let lock = self.read(Consistency::Linearizable, |table| table.lock(resource));
        Ok((lock.await?, EventPosition::after_entry(9)))
    }

    async fn list(
        &self,
        consistency: Consistency,
        _: Option<LicenceId>,
        tenant: &TenantId,
        filter: LockFilter,
        after: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        let listing = Listing {
            prefix: filter.prefix.clone(),
            after: after.cloned(),
            limit: size.locks,
        };
        self.state.send_modify(|state| state.listings.push(listing));
        let table = self.read(consistency, LockTable::view).await?;
        let page = table.locks(tenant, filter, after, size);
        Ok((page, EventPosition::after_entry(9)))
    }

    async fn history(&self) -> Result<Arc<SharedHistory>, NodeError> {
        Ok(Arc::clone(&self.history))
    }

    fn events(&self) -> Events {
        self.events.clone()
    }

    fn retry_costs(&self) -> &RetryCosts {
        &self.retry_costs
    }

    async fn retry_costs_of_members(
        &self,
        _: Option<LicenceId>,
        tenant: &TenantId,
        prefix: &str,
    ) -> Vec<Option<CostReport>> {
        let mut reports = vec![Some(self.retry_costs.of(tenant, prefix, Instant::now()))];
        reports.extend_from_slice(&self.state.borrow().peer_costs);
        reports
    }

    fn status(&self) -> NodeStatus {
        let cluster = ClusterStatus {
            pending: Vec::new(),
            voter_sets: vec![vec![1]],
            id: 1,
            role: Role::Leader,
            leader: Some(1),
            term: 3,
            members: vec![MemberStatus {
                name: None,
                id: 1,
                http: "http://127.0.0.1:1".into(),
                peer: "127.0.0.1:2".into(),
                voter: true,
                wanted: Some(WantedRole::Voter),
                region: "eu".into(),
                version: "0.1.0".into(),
                replaces: None,
                cluster_version: 1,
                lag: None,
                lag_time: None,
                state: Some(MemberState::Healthy),
                silence: None,
                stable_in: None,
                is_flapping: false,
            }],
            applied_index: 9,
            global_prefix: "Evermind".into(),
            cluster_version: 1,
            joint: false,
            election_timeout: Duration::from_secs(1),
            hold_off: Duration::ZERO,
            date_ms: 0,
            ancestors: vec![0xab],
            disk_stalled: false,
        };
        NodeStatus {
            cluster,
            metrics: NodeMetrics::default(),
        }
    }

    fn now_ms(&self, clock: Clock) -> u64 {
        match clock {
            Clock::Wall => self.state.borrow().wall_ms,
            Clock::Cluster | Clock::Current => self.state.borrow().cluster_ms,
        }
    }

    fn is(&self, condition: Condition) -> bool {
        let lags = matches!(self.state.borrow().answer, Answer::Lag);
        !lags && condition != Condition::SheddingKeepAlives && self.check_available().is_ok()
    }

    async fn next_leader(&self, _known: Option<NodeId>) -> NodeId {
        std::future::pending().await
    }

    async fn hand_over(&self, _: Option<NodeId>) -> Result<(), NodeError> {
        self.check_available()
    }

    async fn probe(&self, node: NodeId) -> MemberState {
        if node == 1 && !self.state.borrow().are_members_unresponsive {
            MemberState::Healthy
        } else {
            MemberState::Unreachable
        }
    }

    fn scripts(&self) -> &ScriptCache {
        &self.scripts
    }

    async fn share_script(&self, licence: LicenceId, sha1: [u8; 20], source: Arc<[u8]>) {
        self.scripts.keep(licence, sha1, source, true);
    }

    async fn find_script(&self, licence: LicenceId, sha1: [u8; 20]) -> Option<Arc<[u8]>> {
        self.scripts.get(licence, sha1)
    }

    async fn backup(&self) -> Result<BoxStream<'static, Bytes>, NodeError> {
        self.check_available()?;
        Ok(stream::iter([Bytes::from_static(b"the"), Bytes::from_static(b" backup")]).boxed())
    }

    fn rescued_backup(&self) -> Option<BoxStream<'static, Bytes>> {
        let has_stopped = self.check_available() == Err(NodeError::Stopping);
        has_stopped.then(|| stream::iter([Bytes::from_static(b"stale")]).boxed())
    }
}
