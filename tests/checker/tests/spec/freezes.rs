//! The limits on the freezes of a tenant. Generated histories have too few freezes for them.

use evermind_lock::command::{Action, AddFreeze, RemoveFreeze};
use evermind_lock::freeze::{FreezeId, FreezeTarget};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{Key, Reason, TenantId};
use evermind_lock::outcome::{Limit, Outcome, Refusal};

use crate::request_records::Both;

const FULL: Outcome = Outcome::Refused(Refusal::LimitReached(Limit::Freezes));

pub(crate) fn id(target: fn(Key) -> FreezeTarget, number: u64) -> FreezeId {
    FreezeId {
        tenant: TenantId::new("team").unwrap(),
        target: target(Key::new(&number.to_string()).unwrap()),
    }
}

pub(crate) fn add(id: FreezeId) -> Action {
    Action::AddFreeze(AddFreeze {
        caller: None,
        id,
        owner: None,
        reason: Reason::new("the sale").unwrap(),
        duration_ms: NO_EXPIRY,
        replaces: true,
    })
}

#[test]
fn a_tenant_has_at_most_1024_freezes_and_128_for_prefixes() {
    let mut both = Both::new();
    let prefix: fn(Key) -> FreezeTarget = FreezeTarget::Prefix;
    let kinds = [(prefix, 128), (FreezeTarget::Key, 896)];
    for (target, most) in kinds {
        for number in 0..most {
            assert_eq!(both.apply(add(id(target, number))), Outcome::Done);
        }
        assert_eq!(both.apply(add(id(target, most))), FULL);
        // A replacement needs no room, and a removal makes room.
        assert_eq!(both.apply(add(id(target, 0))), Outcome::Done);
        let remove = Action::RemoveFreeze(RemoveFreeze {
            caller: None,
            id: id(target, 0),
        });
        assert_eq!(both.apply(remove), Outcome::Done);
        assert_eq!(both.apply(add(id(target, most))), Outcome::Done);
    }
}
