//! The tenants, licences and API keys with which every history starts.
//!
//! | API key | tenant | licence |
//! | --- | --- | --- |
//! | 1, 2, 6 | 0, 1, 2 | 1, 2, 6: built in |
//! | 3 | 0 | 3: unlimited |
//! | 4 | 1 | 4: a quota that never resets |
//! | 5 | 0 | 5: a monthly quota and an expiry |
//! | 7, 8, 9 | 0 | 3; the keys have the permissions `force` and `freeze`, and 7 and 8 have a prefix |

use evermind_lock::command::{Acquire, Action, CreateLicence, KeyId, LicenceId};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::names::{Key, LicenceName, Resource, TenantId};

use crate::log::{DAY_MS, START_MS};
use crate::mix::Mix;
use crate::names;

/// The licence whose quota never resets.
pub(crate) const FIXED_QUOTA: LicenceId = LicenceId(4);

/// Returns the tenant of one of the API keys 1 to 9, with which every history starts.
pub fn tenant_of(caller: KeyId) -> TenantId {
    names::tenant(match caller.0 {
        2 | 4 => 1,
        6 => 2,
        _ => 0,
    })
}

/// Returns the licence of one of the API keys 1 to 9, with which every history starts.
pub fn licence_of(caller: KeyId) -> LicenceId {
    LicenceId(if caller.0 > 6 { 3 } else { caller.0 })
}

/// Returns the first lock of an acquire by one of the API keys 1 to 9.
pub fn resource_of(acquire: &Acquire) -> Resource {
    Resource {
        tenant: tenant_of(acquire.caller),
        key: acquire.claim.first_key().clone(),
    }
}

pub(crate) fn set_up(mix: Mix) -> [Action; 12] {
    let configured = |number| Action::AddApiKey {
        hash: names::api_key(number),
        tenant: tenant_of(KeyId(number)),
    };
    let licence = |number, limit, period, expires_ms| {
        Action::CreateLicence(CreateLicence {
            name: LicenceName::new("initial").expect("a name"),
            tenant: tenant_of(KeyId(number)),
            key: names::licence_key(number),
            limit,
            period,
            expires_ms,
        })
    };
    let api_key = |number, terms| Action::CreateApiKey {
        licence: names::licence_key(licence_of(KeyId(number)).0),
        hash: names::api_key(number),
        terms,
    };
    let forcing = |prefix| KeyTerms {
        name: None,
        expires_ms: None,
        prefix,
        permissions: Permissions::of([Permission::Force, Permission::Freeze, Permission::Acquire]),
    };
    let dated = match mix {
        // A monthly quota cannot be predicted without a calendar.
        Mix::Exclusive => licence(5, None, Period::Month, Some(START_MS + 50 * DAY_MS)),
        _ => licence(5, Some(5), Period::Month, Some(START_MS + 400_000)),
    };
    [
        configured(1),
        configured(2),
        licence(3, None, Period::Month, None),
        licence(4, Some(9), Period::None, None),
        dated,
        api_key(3, None),
        api_key(4, None),
        api_key(5, None),
        configured(6),
        api_key(7, Some(forcing(Key::new("key-0").ok()))),
        api_key(8, Some(forcing(Key::new("key-").ok()))),
        api_key(9, Some(forcing(None))),
    ]
}
