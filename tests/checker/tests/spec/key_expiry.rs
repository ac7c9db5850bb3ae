//! The cost of many API keys that expire together. Generated histories have too few keys for it.

use evermind_checker::spec::Model;
use evermind_lock::command::{
    Acquire, Action, Claim, Command, CreateLicence, KeyHash, KeyId, OpId, Operation, Stamp,
};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::names::{Holder, Key, LicenceName, TenantId};
use evermind_lock::table::{ApplyBudget, EntryContext, LockTable};

const EXPIRY_MS: u64 = 1_000;
const BUDGET: u32 = 10;

/// Returns the actions that create a licence, 128 API keys and 30 leases, which all expire together.
fn set_up() -> Vec<Action> {
    let licence = KeyHash([255; 32]);
    let create = Action::CreateLicence(CreateLicence {
        name: LicenceName::new("dated").unwrap(),
        tenant: TenantId::new("team").unwrap(),
        key: licence,
        limit: None,
        period: Period::Month,
        expires_ms: Some(EXPIRY_MS),
    });
    let terms = KeyTerms {
        name: None,
        expires_ms: Some(EXPIRY_MS),
        prefix: None,
        permissions: Permissions::of([Permission::Acquire]),
    };
    let keys = (0..128).map(|number| Action::CreateApiKey {
        licence,
        hash: KeyHash([number; 32]),
        terms: Some(terms.clone()),
    });
    let leases = (0..3 * BUDGET).map(|number| {
        Action::Acquire(Acquire {
            caller: KeyId(1),
            claim: Claim::exclusive(Key::new(&number.to_string()).unwrap(), EXPIRY_MS - 1),
            holder: Holder::new("ann").unwrap(),
            retry_attempts: 0,
            window_ms: 0,
            fifo: false,
            idempotency: None,
        })
    });
    std::iter::once(create).chain(keys).chain(leases).collect()
}

#[test]
fn expired_api_keys_are_charged_once_to_the_budget() {
    // Two units for the licence's keys, and two for the keys' own dates.
    let units = 4;

    let mut table = LockTable::new().with_budget(ApplyBudget {
        expire: BUDGET,
        command: BUDGET,
    });
    let mut model = Model::new().with_budget(BUDGET, BUDGET);
    let mut log_index = 0;
    // Returns the numbers of lock events of the table and of the model.
    let mut apply = |action, ms| {
        log_index += 1;
        let stamp = Stamp {
            cluster_ms: ms,
            term: 1,
            wall_ms: ms,
        };
        let at = EntryContext {
            log_index,
            term: 1,
            stamp: Some(stamp),
        };
        let id = OpId {
            node: 1,
            incarnation: 1,
            sequence: log_index,
        };
        let answered_below = log_index;
        let operation = Some(Operation { id, answered_below });
        let command = Command { operation, action };
        table.apply(at, command.clone(), &mut Vec::new());
        let expected = model.apply(at, Some(command)).lock_events.len();
        (table.take_lock_events().count(), expected)
    };
    for action in set_up() {
        apply(action, 0);
    }
    for expired in [BUDGET as usize - units, BUDGET as usize] {
        assert_eq!(apply(Action::Expire, EXPIRY_MS), (expired, expired));
    }
}
