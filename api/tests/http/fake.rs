//! A node that gives scripted answers.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use evermind_api::{Backend, NewJoinToken, PendingAcquire};
use evermind_lock::audit::AuditEvent;
use evermind_lock::claim::{Details, Share};
use evermind_lock::command::{
    Acquire, Action, AuditId, CreateLicence, Description, Extend, KeyHash, KeyId, LicenceId,
    NodeId, Release, SessionStep, UpdateLicence,
};
use evermind_lock::licence::{ApiKeyView, FoundLicence, LicenceStatus, LicenceView};
use evermind_lock::names::{IdentityId, Key, Metadata, Owner, Resource};
use evermind_lock::outcome::{Decision, Granted, Outcome, Refusal};
use evermind_lock::view::{LockView, LocksPage, PageSize, Standing, WaiterView, WaitersPage};
use evermind_raft::api::{
    Caller, ClusterStatus, Consistency, MemberStatus, NodeError, ReadError, Role, WantedRole,
};
use evermind_raft::node::{EventPosition, LockEventLog, NodeMetrics};
use evermind_raft::peer::Replaces;
use evermind_raft::statistics::SharedStatistics;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

use crate::examples::{begun, licence, view};

/// The valid API key.
pub(crate) const API_KEY: &str = "evk_right";
/// The valid licence key.
pub(crate) const LICENCE_KEY: &str = "evl_right";
/// An API key that the node cannot look up now.
pub(crate) const UNDECIDED_KEY: &str = "evk_undecided";

/// The node's wall clock, in 2033.
pub(crate) const WALL_MS: u64 = 2_000_000_000_000;

/// The result of every operation.
#[derive(Debug, Clone)]
pub(crate) enum Answer {
    /// Granted to the uuid of the request.
    Grant,
    Outcome(Outcome),
    Inability(NodeError),
    /// None until the answer changes.
    Wait,
}

/// How many acquires began, and how they ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Ends {
    pub(crate) begun: usize,
    pub(crate) delivered: usize,
    pub(crate) abandoned: usize,
}

#[derive(Clone)]
pub(crate) struct Fake(Arc<Inner>);

struct Inner {
    answer: watch::Sender<Answer>,
    ends: watch::Sender<Ends>,
    acquires: Mutex<Vec<Acquire>>,
    extends: Mutex<Vec<Extend>>,
    releases: Mutex<Vec<Release>>,
    looks: Mutex<Vec<String>>,
    commands: Mutex<Vec<String>>,
    audited: Mutex<Vec<AuditEvent>>,
    status: watch::Sender<LicenceStatus>,
    lock_events: Arc<LockEventLog>,
    statistics: Arc<SharedStatistics>,
}

impl Fake {
    pub(crate) fn new(answer: Answer) -> Self {
        Self(Arc::new(Inner {
            answer: watch::channel(answer).0,
            ends: watch::channel(Ends::default()).0,
            acquires: Mutex::default(),
            extends: Mutex::default(),
            releases: Mutex::default(),
            looks: Mutex::default(),
            commands: Mutex::default(),
            audited: Mutex::default(),
            status: watch::channel(LicenceStatus::Active).0,
            lock_events: Arc::new(LockEventLog::new(9)),
            statistics: Arc::new(SharedStatistics::new(0)),
        }))
    }

    pub(crate) fn answer(&self, answer: Answer) {
        self.0.answer.send_replace(answer);
    }

    pub(crate) fn ends(&self) -> Ends {
        *self.0.ends.borrow()
    }

    /// Waits until `reached`.
    pub(crate) async fn until(&self, reached: impl FnMut(&Ends) -> bool) {
        self.0.ends.subscribe().wait_for(reached).await.unwrap();
    }

    pub(crate) fn acquires(&self) -> Vec<Acquire> {
        self.0.acquires.lock().unwrap().clone()
    }

    pub(crate) fn extends(&self) -> Vec<Extend> {
        self.0.extends.lock().unwrap().clone()
    }

    pub(crate) fn releases(&self) -> Vec<Release> {
        self.0.releases.lock().unwrap().clone()
    }

    pub(crate) fn looks(&self) -> Vec<String> {
        self.0.looks.lock().unwrap().clone()
    }

    /// The events that streams read.
    pub(crate) fn log(&self) -> &LockEventLog {
        &self.0.lock_events
    }

    /// What is known of locks.
    pub(crate) fn counted(&self) -> &SharedStatistics {
        &self.0.statistics
    }

    async fn wait_for_answer(
        &self,
        grant: impl FnOnce() -> Outcome,
    ) -> Result<Decision, NodeError> {
        let mut answers = self.0.answer.subscribe();
        let answer = answers
            .wait_for(|answer| !matches!(answer, Answer::Wait))
            .await;
        let answer = answer.unwrap().clone();
        match answer {
            Answer::Grant => Ok(Decision {
                log_index: 7,
                outcome: grant(),
            }),
            Answer::Outcome(outcome) => Ok(Decision {
                log_index: 7,
                outcome,
            }),
            Answer::Inability(error) => Err(error),
            Answer::Wait => pending().await,
        }
    }

    /// The changes to licences and API keys.
    pub(crate) fn commands(&self) -> Vec<String> {
        self.0.commands.lock().unwrap().clone()
    }

    /// The events of the audit log, numbered from 1.
    pub(crate) fn audited(&self) -> Vec<AuditEvent> {
        self.0.audited.lock().unwrap().clone()
    }

    /// Writes to the audit log, whatever the answer to the change will be.
    fn audit(&self, change: impl FnOnce(&mut Vec<AuditEvent>) -> Outcome) -> Decision {
        Decision {
            log_index: 7,
            outcome: change(&mut self.0.audited.lock().unwrap()),
        }
    }

    /// Sets the status of every licence.
    pub(crate) fn set_licence_status(&self, status: LicenceStatus) {
        self.0.status.send_replace(status);
    }

    fn status(&self) -> LicenceStatus {
        *self.0.status.borrow()
    }

    /// The result of a read, or the scripted refusal.
    fn admit<T>(&self, read: T) -> Result<T, ReadError> {
        match &*self.0.answer.borrow() {
            Answer::Outcome(Outcome::Refused(refusal)) => Err(ReadError::Refused(refusal.clone())),
            _ => Ok(read),
        }
    }

    fn looked(&self, what: String) -> Result<(), NodeError> {
        self.0.looks.lock().unwrap().push(what);
        match &*self.0.answer.borrow() {
            Answer::Inability(error) => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

pub(crate) struct FakeAcquire {
    fake: Fake,
    request: Acquire,
    delivered: bool,
}

impl PendingAcquire for FakeAcquire {
    async fn decision(&mut self) -> Result<Decision, NodeError> {
        let holder = self.request.holder.clone();
        let expires_in_ms = self.request.lease_ms;
        self.fake
            .wait_for_answer(|| {
                Outcome::Granted(Granted {
                    holder,
                    fencing_token: 42,
                    expires_in_ms,
                    waited_ms: 0,
                    attempts: 1,
                })
            })
            .await
    }

    fn delivered(mut self) {
        self.delivered = true;
    }
}

impl Drop for FakeAcquire {
    fn drop(&mut self) {
        self.fake.0.ends.send_modify(|ends| {
            if self.delivered {
                ends.delivered += 1;
            } else {
                ends.abandoned += 1;
            }
        });
    }
}

impl Backend for Fake {
    type Pending = FakeAcquire;

    async fn authenticate(&self, hash: KeyHash) -> Result<Option<Caller>, NodeError> {
        if hash == KeyHash(Sha256::digest(UNDECIDED_KEY).into()) {
            return Err(NodeError::NoLeader {
                retry_after: std::time::Duration::from_millis(1_200),
            });
        }
        let right = hash == KeyHash(Sha256::digest(API_KEY).into());
        let identity = IdentityId::new("tests").unwrap();
        Ok(right.then_some(Caller {
            key: KeyId(1),
            licence: LicenceId(1),
            identity,
            status: self.status(),
            terms: None,
        }))
    }

    fn acquire(&self, _: &IdentityId, request: Acquire, details: Details) -> FakeAcquire {
        if !details.is_empty() {
            self.0.commands.lock().unwrap().push(format!("{details:?}"));
        }
        self.0.acquires.lock().unwrap().push(request.clone());
        self.0.ends.send_modify(|ends| ends.begun += 1);
        FakeAcquire {
            fake: self.clone(),
            request,
            delivered: false,
        }
    }

    fn standing(&self, resource: &Resource, _: u64) -> Standing {
        match resource.key.as_str() {
            "shared" => Standing::Sharing { waiting: 2 },
            _ => Standing::Plain,
        }
    }

    fn fence_from(&self, _: &Resource, fencing_token: u64) -> Option<u64> {
        Some(fencing_token)
    }

    fn pinned_limit(&self, resource: &Resource) -> Option<u32> {
        (resource.key.as_str() == "pinned").then_some(8)
    }

    fn description(&self, _: &Resource, fencing_token: u64) -> Option<Description> {
        (fencing_token == 40).then(|| Description {
            owner: Some(Owner::new("bob").unwrap()),
            metadata: Some(Metadata::new("{\"job\":7}").unwrap()),
        })
    }

    async fn waiters(
        &self,
        key: Option<KeyId>,
        resource: &Resource,
        after: u64,
        limit: usize,
        consistency: Consistency,
    ) -> Result<WaitersPage, ReadError> {
        let Resource {
            identity,
            key: lock,
        } = resource;
        let by = key.map_or("operator".to_owned(), |key| key.0.to_string());
        self.looked(format!(
            "waiters for {identity}/{lock} by {by} {after} {limit} {consistency:?}"
        ))?;
        self.admit(WaitersPage {
            waiters: vec![WaiterView {
                ticket: 8,
                description: Description::default(),
                waited_ms: 1_500,
                fifo: false,
                share: Share::Exclusive,
                keys: None,
                connected: true,
            }],
            next_after: Some(8),
        })
    }

    fn cluster_id(&self) -> [u8; 16] {
        [0xc1; 16]
    }

    fn lock_events(&self) -> &Arc<LockEventLog> {
        &self.0.lock_events
    }

    fn statistics(&self) -> &Arc<SharedStatistics> {
        &self.0.statistics
    }

    fn check_key(&self, _: KeyId) -> Result<(), Refusal> {
        match self.status() {
            LicenceStatus::Active => Ok(()),
            _ => Err(Refusal::LicenceInactive),
        }
    }

    async fn lock_snapshot(
        &self,
        identity: &IdentityId,
        prefix: &str,
        _: Option<&Key>,
        size: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        self.looked(format!("snapshot of {identity} {prefix} {}", size.locks))?;
        let keys = ["a", "a/b"].map(|key| Key::new(key).unwrap());
        let next_after = (prefix == "many").then(|| keys[1].clone());
        let locks = keys.into_iter().map(view).collect();
        Ok((LocksPage { locks, next_after }, EventPosition::behind(9)))
    }

    async fn lock_of(&self, resource: &Resource) -> Result<Option<LockView>, NodeError> {
        let Resource { identity, key } = resource;
        self.looked(format!("lock {identity}/{key}"))?;
        Ok((key.as_str() != "free").then(|| view(key.clone())))
    }

    async fn lock(
        &self,
        _: &Caller,
        key: &Key,
        consistency: Consistency,
    ) -> Result<Option<LockView>, ReadError> {
        self.looked(format!("lock {key} {consistency:?}"))?;
        self.admit((key.as_str() != "free").then(|| view(key.clone())))
    }

    async fn locks(
        &self,
        _: &Caller,
        prefix: &str,
        after: Option<&Key>,
        limit: usize,
        consistency: Consistency,
    ) -> Result<LocksPage, ReadError> {
        let after = after.map_or("-", Key::as_str);
        self.looked(format!("locks {prefix} {after} {limit} {consistency:?}"))?;
        let key = Key::new("a/b").unwrap();
        self.admit(LocksPage {
            locks: vec![view(key.clone())],
            next_after: Some(key),
        })
    }

    fn status(&self) -> ClusterStatus {
        ClusterStatus {
            id: 1,
            role: Role::Leader,
            leader: Some(1),
            term: 3,
            members: vec![MemberStatus {
                id: 1,
                http: "http://127.0.0.1:1".into(),
                peer: "127.0.0.1:2".into(),
                voter: true,
                wanted: Some(WantedRole::Voter),
                region: "eu".into(),
                version: "0.1.0".into(),
                replaces: None,
                level: 1,
                lag: None,
                silence: None,
            }],
            applied_index: 9,
            global_prefix: "Evermind".into(),
            level: 1,
            joint: false,
            timing: "lan",
            hold_off: std::time::Duration::ZERO,
            disk_stalled: false,
        }
    }

    fn cluster_ms(&self) -> u64 {
        0
    }

    fn metrics(&self) -> NodeMetrics {
        NodeMetrics::default()
    }

    fn is_ready(&self) -> bool {
        !matches!(&*self.0.answer.borrow(), Answer::Inability(_))
    }

    fn wall_ms(&self) -> u64 {
        WALL_MS
    }

    async fn join_token(
        &self,
        uses: u32,
        ttl: Duration,
        _: Replaces,
    ) -> Result<NewJoinToken, NodeError> {
        self.looked(format!("token for {uses} within {ttl:?}"))?;
        Ok(NewJoinToken {
            token: "evj1_00".into(),
            expires_ms: 86_400_000,
            node: Some(4),
        })
    }

    async fn responds(&self, node: NodeId) -> bool {
        node == 1
    }

    async fn hand_over(&self, to: Option<NodeId>) -> Result<(), NodeError> {
        self.looked(format!("hand over to {to:?}"))
    }

    fn next_level(&self) -> u8 {
        1
    }

    async fn backup(&self) -> Result<BoxStream<'static, Bytes>, NodeError> {
        self.looked("backup".into())?;
        Ok(stream::iter([Bytes::from_static(b"the"), Bytes::from_static(b" backup")]).boxed())
    }

    async fn licence_key(&self, hash: KeyHash) -> Result<Option<FoundLicence>, NodeError> {
        let right = hash == KeyHash(Sha256::digest(LICENCE_KEY).into());
        Ok(right.then_some(FoundLicence {
            id: LicenceId(4),
            status: self.status(),
        }))
    }

    async fn decide(&self, action: Action) -> Result<Decision, NodeError> {
        let (what, outcome) = match action {
            Action::BeginAudit(entry) => {
                return Ok(self.audit(|events| {
                    events.push(begun(entry));
                    Outcome::Audited(AuditId(events.len() as u64))
                }));
            }
            Action::EndAudit { event, outcome } => {
                return Ok(self.audit(|events| {
                    events[usize::try_from(event.0).unwrap() - 1].outcome = Some(outcome);
                    Outcome::Done
                }));
            }
            Action::Extend(extend) => {
                self.0.extends.lock().unwrap().push(extend);
                let extended = Outcome::Extended {
                    fencing_token: 42,
                    expires_in_ms: 7_000,
                };
                return self.wait_for_answer(|| extended).await;
            }
            Action::Release(release) => {
                self.0.releases.lock().unwrap().push(release);
                return self.wait_for_answer(|| Outcome::Released).await;
            }
            Action::ExtendSeveral(all) => (
                format!("extend {:?}", all.keys),
                Outcome::Extended {
                    fencing_token: 42,
                    expires_in_ms: 7_000,
                },
            ),
            Action::ReleaseSeveral(all) => (format!("release {:?}", all.keys), Outcome::Released),
            Action::CreateLicence(CreateLicence {
                name,
                identity,
                limit,
                period,
                expires_ms,
                ..
            }) => (
                format!("create licence {name} {identity} {limit:?} {period:?} {expires_ms:?}"),
                Outcome::LicenceCreated(LicenceId(7)),
            ),
            Action::UpdateLicence(UpdateLicence {
                licence,
                name,
                limit,
                expires_ms,
            }) => (
                format!(
                    "update {} {:?} {limit:?} {expires_ms:?}",
                    licence.0,
                    name.map(|name| name.to_string())
                ),
                Outcome::Done,
            ),
            Action::RevokeLicence(id) => (format!("revoke {}", id.0), Outcome::Done),
            Action::CreateApiKey { .. } | Action::CreateLimitedKey(_) => {
                ("create key".into(), Outcome::ApiKeyCreated(KeyId(12)))
            }
            Action::DeleteApiKey { .. } => ("delete key".into(), Outcome::Done),
            Action::DeleteApiKeyById { licence, key } => (
                format!("delete key {} of {}", key.0, licence.0),
                Outcome::Done,
            ),
            Action::ChangeMember(change) => (format!("{change:?}"), Outcome::Done),
            Action::ForceRelease(force) => (
                format!(
                    "force {} {} by {:?}: {}",
                    force.resource.identity, force.fencing_token, force.caller, force.reason
                ),
                Outcome::ForceReleased(Some(Owner::new("bob").unwrap())),
            ),
            Action::EvictWaiter(evict) => (
                format!("evict {} of {}", evict.ticket, evict.resource.key),
                Outcome::Done,
            ),
            Action::SetLimit(set) => (
                format!("limit {} of {}", set.limit, set.resource.key),
                Outcome::LimitSet { permits: 5 },
            ),
            Action::RaiseLevel(level) => (format!("level {level}"), Outcome::Done),
            Action::Session(command) => {
                let outcome = match command.step {
                    SessionStep::Close => Outcome::Done,
                    _ => Outcome::SessionOpen {
                        expires_in_ms: 5_000,
                    },
                };
                (format!("session {:?}", command.step), outcome)
            }
            other => panic!("the HTTP edge never proposes {other:?}"),
        };
        self.0.commands.lock().unwrap().push(what);
        self.wait_for_answer(|| outcome).await
    }

    async fn audit_events(
        &self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<(u64, Vec<(AuditId, AuditEvent)>), NodeError> {
        self.looked(format!("audit {after:?} {limit}"))?;
        // As if the first two had been dropped.
        let events = (3..).map(AuditId).zip(self.audited());
        let wanted = events.filter(|(id, _)| id.0 > after.unwrap_or(0));
        Ok((3, wanted.take(limit).collect()))
    }

    async fn licences(
        &self,
        after: Option<LicenceId>,
        limit: usize,
    ) -> Result<Vec<LicenceView>, NodeError> {
        self.looked(format!("licences {after:?} {limit}"))?;
        let first = after.map_or(0, |id| id.0) + 1;
        let views = (first..=5).map(|number| licence(LicenceId(number)));
        Ok(views.take(limit).collect())
    }

    async fn licence(
        &self,
        id: LicenceId,
    ) -> Result<Option<(LicenceView, Vec<ApiKeyView>)>, NodeError> {
        self.looked(format!("licence {}", id.0))?;
        let key = ApiKeyView {
            id: KeyId(12),
            created_ms: 0,
            used_ms: Some(86_400_000),
            terms: None,
        };
        Ok((id.0 <= 5).then(|| (licence(id), vec![key])))
    }
}
