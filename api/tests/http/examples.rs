//! What the scripted node shows.

use evermind_lock::audit::{AuditEntry, AuditEvent};
use evermind_lock::claim::Share;
use evermind_lock::command::{Description, KeySet, LicenceId};
use evermind_lock::licence::{LicenceStatus, LicenceView, Period, Usage};
use evermind_lock::names::{IdentityId, Key, LicenceName, Metadata, Owner};
use evermind_lock::view::{GrantView, LockView};

use crate::fake::WALL_MS;

pub(crate) fn licence(id: LicenceId) -> LicenceView {
    LicenceView {
        id,
        name: LicenceName::new("acme team").unwrap(),
        identity: IdentityId::new("acme").unwrap(),
        limit: Some(1_000),
        period: Period::Month,
        expires_ms: None,
        created_ms: 0,
        revoked_ms: None,
        status: LicenceStatus::Active,
        is_built_in: false,
        usage: Usage {
            start_ms: 0,
            end_ms: Some(31 * 86_400_000),
            used: 310,
            past: Vec::new(),
        },
        wall_ms: 10 * 86_400_000,
        api_keys: 1,
    }
}

pub(crate) fn view(key: Key) -> LockView {
    let share = match key.as_str() {
        "semaphore" => Share::Permits {
            permits: 2,
            limit: 5,
        },
        "shared" => Share::Shared,
        _ => Share::Exclusive,
    };
    let keys = (key.as_str() == "several").then(|| {
        let other = Key::new("other").unwrap();
        KeySet::try_from(vec![key.clone(), other]).unwrap()
    });
    LockView {
        holders: (key.as_str() != "delayed").into(),
        key,
        fence_from: (share == Share::Shared).then_some(40),
        permits: share.permits().into(),
        grants: vec![GrantView {
            share,
            keys,
            fencing_token: 42,
            expires_in_ms: 5_000,
            fifo: true,
            description: Description {
                owner: Some(Owner::new("ann@desk:12").unwrap()),
                metadata: Some(Metadata::new("{\"job\":7}").unwrap()),
            },
        }],
        waiting: 2,
    }
}

pub(crate) fn begun(entry: AuditEntry) -> AuditEvent {
    AuditEvent {
        at_ms: WALL_MS,
        entry,
        outcome: None,
    }
}
