//! Floods of similar acquires, whose expiry leaves a backlog.

use evermind_lock::cluster_version::CLUSTER_VERSION_MIN;
use evermind_lock::command::{
    Acquire, Action, ChangeMember, Claim, Description, KeyId, LicenceId, LockMode, NodeId,
    SessionId, SessionStep, UpdateLicence,
};
use evermind_lock::member::{InitialMember, Initialize, Role};

use crate::actions::{
    self, Generate, forced, freezes, idempotency, locks, members, sessions, values,
};
use crate::names::{self, SEMAPHORE, SHARED_LOCK};
use crate::step::Step;

/// The member that can be removed as soon as none of its requests wait.
const LEAVING: NodeId = 3;

/// The pattern of the acquires of one flood.
#[derive(Clone, Copy)]
struct Flood {
    size: u64,
    caller: KeyId,
    /// The first of `key_count` consecutive keys.
    key: u64,
    key_count: u64,
    is_pool: bool,
    first_holder: u64,
    mode: LockMode,
    lease_ms: u64,
    has_sessions: bool,
    window_ms: u64,
}

impl Flood {
    fn new(step: &mut Step<'_>) -> Self {
        let caller = step.caller();
        let is_pool = step.uses_option(50);
        let choices = &mut step.choices;
        let permits = LockMode::Permits {
            permits: 1,
            limit: 120,
        };
        let (keys, key_counts, mode) = choices.weighted(&[
            (6, (SHARED_LOCK..=SHARED_LOCK, 1..=1, LockMode::Shared)),
            (4, (SHARED_LOCK..=SHARED_LOCK, 1..=1, LockMode::Exclusive)),
            (6, (SEMAPHORE..=SEMAPHORE, 1..=1, permits)),
            (2, (1..=2, 1..=2, LockMode::Exclusive)),
            (3, (10..=13, 1..=3, LockMode::Exclusive)),
            (3, (10..=13, 64..=64, LockMode::Exclusive)),
        ]);
        Self {
            size: choices.sample(&[(1, 2..=19), (1, 70..=149)]),
            caller,
            key: choices.within(keys),
            key_count: choices.within(key_counts),
            is_pool,
            first_holder: choices.within(0..=7),
            mode,
            lease_ms: choices.within(500..=4_000),
            has_sessions: choices.percent(30),
            window_ms: choices.sample(&[(1, 0..=0), (1, 500..=4_000), (1, 100_000..=100_000)]),
        }
    }

    fn acquire(&self, number: u64) -> Acquire {
        // From keys 10 and 11, each holder takes keys of its own.
        let key = match self.key {
            10 | 11 => self.key + number * self.key_count,
            key => key,
        };
        let new = if self.is_pool {
            Claim::any_of
        } else {
            Claim::exclusive
        };
        let mut claim = new(
            names::keys(key..key + self.key_count),
            self.lease_ms + number % 7,
        );
        claim.options.mode = self.mode;
        claim.options.session = self.has_sessions.then(|| session(self.caller, number));
        Acquire {
            caller: self.caller,
            claim,
            holder: names::holder(self.first_holder + number),
            retry_attempts: 2,
            window_ms: self.window_ms,
            fifo: false,
            idempotency: None,
        }
    }

    /// Opens the caller's sessions, and appends the acquires.
    fn append(&self, step: &mut Step<'_>) {
        for number in 0..3 {
            let open = SessionStep::Open {
                ttl_ms: step.choices.within(1_000..=5_000),
                description: Description::default(),
                idempotency: None,
            };
            let open = sessions::command(self.caller, session(self.caller, number), open);
            step.log.propose(1, open);
        }
        let size = if self.key_count > 3 { 3 } else { self.size };
        for number in 0..size {
            step.log.propose(1, Action::Acquire(self.acquire(number)));
        }
    }

    /// Returns actions that depend on the removal of the expired flood, or none.
    fn probes(&self, step: &mut Step<'_>) -> Vec<Action> {
        let again = |key_count, window_ms| {
            let flood = Self {
                key_count,
                window_ms,
                has_sessions: false,
                ..*self
            };
            vec![Action::Acquire(flood.acquire(0))]
        };
        // A probe is more likely if this flood is in its way.
        let weight = |is_in_the_way| if is_in_the_way { 8 } else { 1 };
        let has_lasting_waits = self.caller == KeyId(3) && self.window_ms > 10_000;
        let probes = [
            (1, again(1, 0)),
            (1, again(1, 1_000)),
            (1, again(64, 0)),
            (weight(self.key == SEMAPHORE), vec![forced::set_limit(step)]),
            (
                weight(has_lasting_waits),
                vec![set_expiry(Some(0)), set_expiry(None)],
            ),
            (1, vec![values::conditional(step)]),
            (
                2,
                vec![values::on_targets(
                    step,
                    self.caller,
                    vec![names::key(self.key).into()],
                )],
            ),
            (1, Vec::new()),
        ];
        step.choices.weighted(&probes)
    }
}

/// Each API key has three sessions, so that the oldest holder's is not always the first to end.
fn session(caller: KeyId, number: u64) -> SessionId {
    names::session(caller.0 * 3 + number.min(2))
}

/// Expires or renews the licence of API key 3.
fn set_expiry(expires_ms: Option<u64>) -> Action {
    Action::UpdateLicence(UpdateLicence {
        licence: LicenceId(3),
        name: None,
        limit: None,
        expires_ms: Some(expires_ms),
    })
}

pub(crate) fn set_up(step: &mut Step<'_>) {
    let member = |node| InitialMember {
        name: None,
        peer: members::address(node),
    };
    let initialize = Initialize {
        cluster_version: CLUSTER_VERSION_MIN,
        global_prefix: "Evermind".to_owned(),
        members: (1..=3).map(|node| (node, member(node))).collect(),
        first_token: 1,
        hold_off_ms: 0,
    };
    step.log.propose(1, Action::Initialize(initialize));
    let leave = ChangeMember {
        node: LEAVING,
        role: Role::Leaving,
        replaces: None,
    };
    step.log.propose(1, Action::ChangeMember(leave));
}

/// Appends up to three floods, sometimes under freezes, and then probes the largest one.
pub(crate) fn wave(step: &mut Step<'_>) {
    for _ in 0..step.choices.pick(&[0, 0, 0, 2, 6]) {
        let freeze = freezes::add(step);
        step.log.propose(1, freeze);
    }
    let count = step.choices.within(1..=3);
    let floods: Vec<_> = (0..count).map(|_| Flood::new(step)).collect();
    for flood in &floods {
        flood.append(step);
    }
    let largest = floods.iter().max_by_key(|flood| flood.size);
    for probe in largest.expect("a flood").probes(step) {
        step.log.advance(5_000, 0);
        step.log.propose(1, probe);
    }
}

/// Returns an action that arrives during the backlog.
pub(crate) fn action(step: &mut Step<'_>) -> Action {
    const WEIGHTS: &[(u64, Generate)] = &[
        (16, single_acquire),
        (8, actions::follow_up),
        (4, values::conditional),
        (1, locks::abandon),
        (2, locks::reattach),
        (3, members::detach),
        (2, |_| Action::Expire),
        (1, close_session),
        (3, forced::release),
        (2, forced::set_limit),
        (2, freezes::add),
        (3, freezes::remove),
        (3, freezes::admit),
        (2, |_| set_expiry(Some(0))),
        (2, |_| set_expiry(None)),
        (2, |_| Action::RemoveMember(LEAVING)),
    ];
    actions::one_of(step, WEIGHTS)
}

fn single_acquire(step: &mut Step<'_>) -> Action {
    let mut acquire = Flood::new(step).acquire(step.choices.within(0..=2));
    acquire.idempotency = idempotency::any(step, ());
    Action::Acquire(acquire)
}

fn close_session(step: &mut Step<'_>) -> Action {
    let caller = step.caller();
    let id = session(caller, step.choices.within(0..=2));
    sessions::command(caller, id, SessionStep::Close)
}
