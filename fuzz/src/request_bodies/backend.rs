//! A fake node that records what reaches it and grants everything.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use evermind_api::{NewJoinToken, PendingAcquire, hash};
use evermind_lock::audit::AuditEvent;
use evermind_lock::claim::{Details, Share};
use evermind_lock::command::{
    Acquire, Action, AuditId, CreateLicence, Description, Extend, Idempotency, KeyHash, KeyId,
    LicenceId, NodeId, Release, RequestName,
};
use evermind_lock::licence::{ApiKeyView, FoundLicence, LicenceStatus, LicenceView};
use evermind_lock::names::{IdentityId, Key, Resource};
use evermind_lock::outcome::{Decision, Granted, Outcome, Refusal};
use evermind_lock::view::{GrantView, LockView, LocksPage, PageSize, Standing, WaitersPage};
use evermind_raft::api::{Caller, ClusterStatus, Consistency, NodeError, ReadError, Role};
use evermind_raft::node::{EventPosition, LockEventLog, NodeMetrics};
use evermind_raft::peer::Replaces;
use evermind_raft::statistics::SharedStatistics;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};

use super::contract::{Value, key_text};

/// The only valid API key.
pub(super) const API_KEY: &str = "evk_the-right-one";
/// The only valid licence key.
pub(super) const LICENCE_KEY: &str = "evl_the-right-one";

/// A call of the node.
#[derive(Debug, Clone)]
pub(super) enum Seen {
    Acquire(Acquire),
    Extend(Extend),
    Release(Release),
    Look(String),
    Locks {
        prefix: String,
        after: Option<Key>,
        limit: usize,
    },
    CreateLicence(CreateLicence),
    Licences(usize),
    Other,
}

/// Only reads are compared.
impl PartialEq for Seen {
    fn eq(&self, other: &Self) -> bool {
        matches!((self, other), (Seen::Look(one), Seen::Look(other)) if one == other)
    }
}

impl Seen {
    /// Checks that the call is within the limits of the contract.
    pub(super) fn check(&self) {
        match self {
            Seen::Acquire(request) => {
                names(&request.key, Some(&request.holder.text()));
                idempotent(request.idempotency.as_ref());
                assert!((1..=86_400_000).contains(&request.lease_ms));
                assert!(request.retry_attempts <= 1000);
                assert!(request.window_ms <= 600_000);
            }
            Seen::Extend(request) => {
                names(&request.key, Some(&request.holder.text()));
                idempotent(request.idempotency.as_ref());
                assert!((1..=86_400_000).contains(&request.extend_by_ms));
            }
            Seen::Release(request) => {
                names(&request.key, Some(&request.holder.text()));
                idempotent(request.idempotency.as_ref());
            }
            Seen::Look(key) => assert!(key_text(key)),
            Seen::Locks {
                prefix,
                after,
                limit,
            } => {
                assert!((1..=1000).contains(limit));
                assert!(prefix.len() <= 32 << 10);
                assert!(after.as_ref().is_none_or(|key| key_text(key.as_str())));
            }
            Seen::CreateLicence(create) => {
                let identity = create.identity.as_str();
                assert!((1..=64).contains(&identity.len()));
                let allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'_' || b == b'-';
                assert!(identity.bytes().all(allowed));
                assert!((1..=128).contains(&create.name.as_str().len()));
                assert!(create.limit.is_none_or(|limit| limit < 1 << 53));
            }
            Seen::Licences(limit) => assert!((1..=1001).contains(limit)),
            Seen::Other => {}
        }
    }

    /// Checks that the call matches the fields of the request.
    pub(super) fn check_against(&self, values: &BTreeMap<&'static str, Value>) {
        let text = |name: &str| match values.get(name) {
            Some(Value::Text(text)) => Some(text.as_str()),
            _ => None,
        };
        let number = |name: &str, default: u64| match values.get(name) {
            Some(Value::Number(number)) => *number,
            _ => default,
        };
        let flag = |name: &str| values.get(name) == Some(&Value::Flag(true));
        match self {
            Seen::Acquire(request) => {
                assert_eq!(Some(request.key.as_str()), text("key"));
                // The server generates a uuid if there is none.
                let uuid = request.holder.text();
                assert_eq!(&*uuid, text("uuid").unwrap_or(&uuid));
                assert_eq!(request.lease_ms, number("lease", 10_000));
                let attempts = number("retryAttempts", 10);
                assert_eq!(u64::from(request.retry_attempts), attempts);
                let delay = number("retryDelay", 500);
                let jitter = number("retryJitter", 0);
                let window = attempts * delay..=attempts * (delay + jitter);
                assert!(window.contains(&request.window_ms));
                assert_eq!(request.fifo, flag("fifo"));
            }
            Seen::Extend(request) => {
                assert_eq!(Some(request.key.as_str()), text("key"));
                assert_eq!(Some(&*request.holder.text()), text("uuid"));
                assert_eq!(request.extend_by_ms, number("extendBy", 0));
            }
            Seen::Release(request) => {
                assert_eq!(Some(request.key.as_str()), text("key"));
                assert_eq!(Some(&*request.holder.text()), text("uuid"));
            }
            other => panic!("{other:?} of a lock request"),
        }
    }
}

fn names(key: &Key, holder: Option<&str>) {
    assert!(key_text(key.as_str()));
    if let Some(holder) = holder {
        assert!((1..=128).contains(&holder.len()) && holder.bytes().all(|b| b.is_ascii_graphic()));
    }
}

fn idempotent(idempotency: Option<&Idempotency>) {
    if let Some(Idempotency {
        name: RequestName::Key(key),
        ..
    }) = idempotency
    {
        let text = key.as_str();
        assert!((1..=128).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic()));
    }
}

/// The fake node.
#[derive(Debug, Clone)]
pub(super) struct Backend(
    Arc<Mutex<Vec<Seen>>>,
    Arc<LockEventLog>,
    Arc<SharedStatistics>,
);

impl Default for Backend {
    fn default() -> Self {
        Self(
            Arc::default(),
            Arc::new(LockEventLog::new(0)),
            Arc::new(SharedStatistics::new(0)),
        )
    }
}

impl Backend {
    /// Returns all calls so far.
    pub(super) fn seen(&self) -> Vec<Seen> {
        self.0.lock().expect("one thread").clone()
    }

    fn saw(&self, seen: Seen) {
        self.0.lock().expect("one thread").push(seen);
    }

    #[allow(clippy::unnecessary_wraps, reason = "as the traits return it")]
    fn decided(&self, seen: Seen, outcome: Outcome) -> Result<Decision, NodeError> {
        self.saw(seen);
        Ok(Decision {
            log_index: 7,
            outcome,
        })
    }
}

/// An acquire that is granted at once.
pub(super) struct Pending(Option<Granted>);

impl PendingAcquire for Pending {
    async fn decision(&mut self) -> Result<Decision, NodeError> {
        let granted = self.0.take().expect("one request");
        Ok(Decision {
            log_index: 7,
            outcome: Outcome::Granted(granted),
        })
    }

    fn delivered(self) {}
}

impl evermind_api::Backend for Backend {
    type Pending = Pending;

    async fn authenticate(&self, key: KeyHash) -> Result<Option<Caller>, NodeError> {
        let caller = Caller {
            key: KeyId(1),
            licence: LicenceId(1),
            identity: IdentityId::new("fuzz").expect("an identity"),
            status: LicenceStatus::Active,
            terms: None,
        };
        Ok((key == hash(API_KEY.as_bytes())).then_some(caller))
    }

    fn acquire(&self, _: &IdentityId, request: Acquire, _: Details) -> Pending {
        let granted = Granted {
            holder: request.holder.clone(),
            fencing_token: 42,
            expires_in_ms: request.lease_ms,
            waited_ms: 0,
            attempts: 1,
        };
        self.saw(Seen::Acquire(request));
        Pending(Some(granted))
    }

    async fn lock(
        &self,
        _: &Caller,
        key: &Key,
        _: Consistency,
    ) -> Result<Option<LockView>, ReadError> {
        self.saw(Seen::Look(key.as_str().into()));
        Ok(Some(LockView {
            key: key.clone(),
            holders: 1,
            permits: 0,
            fence_from: None,
            grants: vec![GrantView {
                share: Share::Exclusive,
                keys: None,
                fencing_token: 42,
                expires_in_ms: 5_000,
                fifo: true,
                description: Description::default(),
            }],
            waiting: 2,
        }))
    }

    async fn locks(
        &self,
        _: &Caller,
        prefix: &str,
        after: Option<&Key>,
        limit: usize,
        _: Consistency,
    ) -> Result<LocksPage, ReadError> {
        self.saw(Seen::Locks {
            prefix: prefix.into(),
            after: after.cloned(),
            limit,
        });
        Ok(LocksPage {
            locks: Vec::new(),
            next_after: after.cloned(),
        })
    }

    fn pinned_limit(&self, _: &Resource) -> Option<u32> {
        None
    }

    fn standing(&self, _: &Resource, _: u64) -> Standing {
        Standing::Plain
    }

    fn fence_from(&self, _: &Resource, fencing_token: u64) -> Option<u64> {
        Some(fencing_token)
    }

    fn description(&self, _: &Resource, _: u64) -> Option<Description> {
        None
    }

    async fn waiters(
        &self,
        _: Option<KeyId>,
        _: &Resource,
        _: u64,
        _: usize,
        _: Consistency,
    ) -> Result<WaitersPage, ReadError> {
        self.saw(Seen::Other);
        Ok(WaitersPage {
            waiters: Vec::new(),
            next_after: None,
        })
    }

    async fn lock_of(&self, _: &Resource) -> Result<Option<LockView>, NodeError> {
        self.saw(Seen::Other);
        Ok(None)
    }

    fn cluster_id(&self) -> [u8; 16] {
        [0; 16]
    }

    fn lock_events(&self) -> &Arc<LockEventLog> {
        &self.1
    }

    fn statistics(&self) -> &Arc<SharedStatistics> {
        &self.2
    }

    fn check_key(&self, _: KeyId) -> Result<(), Refusal> {
        Ok(())
    }

    async fn lock_snapshot(
        &self,
        _: &IdentityId,
        _: &str,
        _: Option<&Key>,
        _: PageSize,
    ) -> Result<(LocksPage, EventPosition), NodeError> {
        self.saw(Seen::Other);
        let page = LocksPage {
            locks: Vec::new(),
            next_after: None,
        };
        Ok((page, EventPosition::behind(0)))
    }

    fn metrics(&self) -> NodeMetrics {
        NodeMetrics::default()
    }

    fn status(&self) -> ClusterStatus {
        ClusterStatus {
            id: 1,
            role: Role::Leader,
            leader: Some(1),
            term: 3,
            members: Vec::new(),
            applied_index: 9,
            global_prefix: "Evermind".into(),
            level: 1,
            joint: false,
            timing: "lan",
            hold_off: std::time::Duration::ZERO,
            disk_stalled: false,
        }
    }

    async fn join_token(
        &self,
        _: u32,
        _: Duration,
        _: Replaces,
    ) -> Result<NewJoinToken, NodeError> {
        self.saw(Seen::Other);
        Ok(NewJoinToken {
            token: String::new(),
            expires_ms: 0,
            node: None,
        })
    }

    async fn responds(&self, node: NodeId) -> bool {
        node == 1
    }

    async fn hand_over(&self, _: Option<NodeId>) -> Result<(), NodeError> {
        self.saw(Seen::Other);
        Ok(())
    }

    fn next_level(&self) -> u8 {
        1
    }

    async fn backup(&self) -> Result<BoxStream<'static, Bytes>, NodeError> {
        self.saw(Seen::Other);
        Ok(stream::empty().boxed())
    }

    fn cluster_ms(&self) -> u64 {
        0
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    async fn licence_key(&self, key: KeyHash) -> Result<Option<FoundLicence>, NodeError> {
        let licence = FoundLicence {
            id: LicenceId(1),
            status: LicenceStatus::Active,
        };
        Ok((key == hash(LICENCE_KEY.as_bytes())).then_some(licence))
    }

    async fn decide(&self, action: Action) -> Result<Decision, NodeError> {
        if let Action::BeginAudit(_) | Action::EndAudit { .. } = action {
            return Ok(Decision {
                log_index: 7,
                outcome: Outcome::Audited(AuditId(1)),
            });
        }
        let (seen, outcome) = match action {
            Action::Extend(extend) => (
                Seen::Extend(extend),
                Outcome::Extended {
                    fencing_token: 42,
                    expires_in_ms: 7_000,
                },
            ),
            Action::Release(release) => (Seen::Release(release), Outcome::Released),
            Action::ExtendSeveral(_) => (
                Seen::Other,
                Outcome::Extended {
                    fencing_token: 42,
                    expires_in_ms: 7_000,
                },
            ),
            Action::ReleaseSeveral(_) => (Seen::Other, Outcome::Released),
            Action::CreateLicence(create) => (
                Seen::CreateLicence(create),
                Outcome::LicenceCreated(LicenceId(7)),
            ),
            Action::CreateApiKey { .. } => (Seen::Other, Outcome::ApiKeyCreated(KeyId(12))),
            Action::Session(_) => (Seen::Other, Outcome::SessionOpen { expires_in_ms: 1 }),
            _ => (Seen::Other, Outcome::Done),
        };
        self.decided(seen, outcome)
    }

    async fn audit_events(
        &self,
        _: Option<u64>,
        _: usize,
    ) -> Result<(u64, Vec<(AuditId, AuditEvent)>), NodeError> {
        Ok((1, Vec::new()))
    }

    async fn licences(
        &self,
        _: Option<LicenceId>,
        limit: usize,
    ) -> Result<Vec<LicenceView>, NodeError> {
        self.saw(Seen::Licences(limit));
        Ok(Vec::new())
    }

    async fn licence(
        &self,
        _: LicenceId,
    ) -> Result<Option<(LicenceView, Vec<ApiKeyView>)>, NodeError> {
        Ok(None)
    }
}
