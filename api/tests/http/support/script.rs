//! Controls and inspects the fake node in the HTTP tests.

use evermind_lock::audit::AuditEvent;
use evermind_lock::command::{
    Acquire, Action, Claim, CreateLicence, Extend, KeyId, KeySet, LeaseChange, LicenceId, LockKeys,
    Release, UpdateLicence,
};
use evermind_lock::names::{Holder, Key, Owner, Resource, TenantId};

use super::fake::{Answer, Ends, Fake, WALL_MS};
use super::fixtures::TESTS;

/// The secret of the API key [`TESTS`].
pub(crate) const API_KEY: &str = "evk_right";
/// The secret of `lic_4`.
pub(crate) const LICENCE_KEY: &str = "evl_right";

/// The licences that [`API_KEY`] and [`LICENCE_KEY`] belong to.
const LICENCES: [LicenceId; 2] = [LicenceId(1), LicenceId(4)];

impl Fake {
    /// Creates a node with accounts, where the lock `k` is held with fencing token 1.
    pub(crate) fn new(answer: Answer) -> Self {
        let fake = Self::empty(answer);
        fake.add_accounts(API_KEY, LICENCE_KEY);
        fake.claim(TESTS, "k", "ann");
        fake
    }

    pub(crate) fn answer(&self, answer: Answer) {
        self.state.send_modify(|state| state.answer = answer);
    }

    /// Advances cluster time.
    pub(crate) fn advance(&self, ms: u64) {
        self.state.send_modify(|state| state.cluster_ms += ms);
        self.apply(Action::Expire);
    }

    /// Sends the events of the latest action to the watchers, as those of the entry `log_index`.
    pub(crate) fn publish_events(&self, log_index: u64) {
        self.state.send_modify(|state| {
            let events = state.table.take_lock_events();
            let mut events: Vec<_> = events.map(|event| (log_index, event)).collect();
            self.events.log.append(&mut events, log_index);
        });
    }

    /// Queues an exclusive request of the owner `bob` that waits for 60 s. Returns its ticket.
    pub(crate) fn queue(&self, caller: KeyId, tenant: &str, keys: &[&str]) -> u64 {
        let keys: Vec<_> = keys.iter().map(|key| Key::new(key).unwrap()).collect();
        let resource = Resource {
            tenant: TenantId::new(tenant).unwrap(),
            key: keys[0].clone(),
        };
        let keys = LockKeys::new(resource.key.clone(), KeySet::try_from(keys).ok());
        let mut claim = Claim::exclusive(keys, 5_000);
        claim.description.owner = Owner::new("bob").ok();
        let holder = Holder::new("queued").unwrap();
        self.apply(Action::Acquire(Acquire {
            caller,
            claim,
            holder: holder.clone(),
            retry_attempts: 1,
            window_ms: 60_000,
            fifo: false,
            idempotency: None,
        }));
        self.state
            .borrow()
            .table
            .ticket(&resource, &holder)
            .unwrap()
    }

    pub(crate) fn expire_licences(&self) {
        for licence in LICENCES {
            self.apply(Action::UpdateLicence(UpdateLicence {
                licence,
                name: None,
                limit: None,
                expires_ms: Some(Some(WALL_MS)),
            }));
        }
    }

    pub(crate) fn revoke_licences(&self) {
        for licence in LICENCES {
            self.apply(Action::RevokeLicence(licence));
        }
    }

    pub(crate) fn ends(&self) -> Ends {
        self.state.borrow().ends
    }

    /// Waits until `reached` returns `true`.
    pub(crate) async fn until(&self, mut reached: impl FnMut(&Ends) -> bool) {
        let mut changes = self.state.subscribe();
        changes
            .wait_for(|state| reached(&state.ends))
            .await
            .unwrap();
    }

    pub(crate) fn linearizable_reads(&self) -> usize {
        self.state.borrow().linearizable_reads
    }

    pub(crate) fn audited(&self) -> Vec<AuditEvent> {
        let (_, events) = self.state.borrow().table.audit_events(Some(0), usize::MAX);
        events.into_iter().map(|(_, event)| event).collect()
    }

    fn proposed<T>(&self, select: impl FnMut(&Action) -> Option<T>) -> Vec<T> {
        self.state
            .borrow()
            .proposed
            .iter()
            .filter_map(select)
            .collect()
    }

    pub(crate) fn acquires(&self) -> Vec<Acquire> {
        self.proposed(|action| action.as_acquire().cloned())
    }

    pub(crate) fn extends(&self) -> Vec<Extend> {
        self.proposed(|action| match action {
            Action::Extend(extend) => Some(extend.clone()),
            _ => None,
        })
    }

    pub(crate) fn releases(&self) -> Vec<Release> {
        self.proposed(|action| match action {
            Action::Release(release) => Some(release.clone()),
            _ => None,
        })
    }

    /// Describes each proposed action, except for plain acquires, extends and releases.
    pub(crate) fn commands(&self) -> Vec<String> {
        self.proposed(describe)
    }
}

fn describe(action: &Action) -> Option<String> {
    Some(match action {
        Action::Acquire(acquire) if acquire.claim.is_plain() => return None,
        Action::Extend(Extend {
            keys: LockKeys::One(_),
            change: LeaseChange::Add(_),
            ..
        })
        | Action::Release(Release {
            keys: LockKeys::One(_),
            after_ms: 0,
            outcome: None,
            ..
        }) => return None,
        Action::CreateLicence(CreateLicence {
            name,
            tenant,
            limit,
            period,
            expires_ms,
            ..
        }) => format!("create licence {name} {tenant} {limit:?} {period:?} {expires_ms:?}"),
        Action::UpdateLicence(update) => {
            let name = update.name.as_ref().map(ToString::to_string);
            let (id, limit, expires_ms) = (update.licence.0, update.limit, update.expires_ms);
            format!("update {id} {name:?} {limit:?} {expires_ms:?}")
        }
        Action::RevokeLicence(id) => format!("revoke {}", id.0),
        Action::CreateApiKey { .. } => "create key".into(),
        Action::DeleteApiKey { .. } => "delete key".into(),
        Action::DeleteApiKeyById { licence, key } => {
            format!("delete key {} of {}", key.0, licence.0)
        }
        Action::ForceRelease(force) => format!(
            "force {} {} by {:?}: {}",
            force.resource.tenant, force.fencing_token, force.caller, force.reason
        ),
        Action::EvictWaiter(evict) => format!("evict {} of {}", evict.ticket, evict.resource.key),
        Action::SetLimit(set) => format!("limit {} of {}", set.limit, set.resource.key),
        Action::Session(command) => format!("session {:?}", command.step),
        other => format!("{other:?}"),
    })
}
