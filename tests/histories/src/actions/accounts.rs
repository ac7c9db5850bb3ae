//! Changes to licences, API keys, logins, the date and the audit log.

use evermind_lock::command::{
    Action, AuditEntry, AuditId, CreateLicence, KeyId, LicenceId, UpdateLicence,
};
use evermind_lock::key_terms::{KeyTerms, Permission, Permissions};
use evermind_lock::licence::Period;
use evermind_lock::logout::{Login, LoginGroup};
use evermind_lock::names::{AuditText, Key, KeyName, LicenceName};

use crate::log::DAY_MS;
use crate::mix::Mix;
use crate::names;
use crate::step::Step;
use crate::tenants::{FIXED_QUOTA, licence_of};

pub(super) fn licence(step: &mut Step<'_>) -> LicenceId {
    LicenceId(step.choices.number(match step.mix {
        Mix::Exclusive => 3..=5,
        _ => 0..=7,
    }))
}

/// Returns no date, a recent one, or one that the history may reach.
fn expiry(step: &mut Step<'_>) -> Option<u64> {
    let span_ms = match step.mix {
        Mix::Exclusive => 100 * DAY_MS,
        _ => 200_000,
    };
    let now_ms = step.log.now.wall_ms;
    let dates = now_ms.saturating_sub(span_ms / 3)..=now_ms.saturating_add(span_ms);
    step.choices.maybe(70, dates)
}

pub(crate) fn create_licence(step: &mut Step<'_>) -> Action {
    Action::CreateLicence(CreateLicence {
        name: LicenceName::new("later").expect("a name"),
        tenant: names::tenant(step.choices.within(0..=2)),
        key: names::licence_key(step.choices.number(4..=7)),
        limit: step.choices.maybe(50, 0..=11),
        period: step.choices.pick(&[Period::Month, Period::None]),
        expires_ms: expiry(step),
    })
}

pub(crate) fn revoke_licence(step: &mut Step<'_>) -> Action {
    Action::RevokeLicence(licence(step))
}

pub(crate) fn update_licence(step: &mut Step<'_>) -> Action {
    let licence = licence(step);
    let may_have_quota = step.mix != Mix::Exclusive || licence == FIXED_QUOTA;
    let changes_quota = may_have_quota && step.choices.percent(50);
    let limit = changes_quota.then(|| step.choices.maybe(75, 0..=23));
    Action::UpdateLicence(UpdateLicence {
        licence,
        name: limit.and_then(|limit| LicenceName::new(&format!("{limit:?}")).ok()),
        limit,
        expires_ms: step.choices.percent(50).then(|| expiry(step)),
    })
}

pub(crate) fn add_configured_key(step: &mut Step<'_>) -> Action {
    Action::AddApiKey {
        hash: names::api_key(step.choices.number(0..=6)),
        tenant: names::tenant(step.choices.within(0..=2)),
    }
}

pub(crate) fn create_key(step: &mut Step<'_>) -> Action {
    let hash = names::api_key(step.choices.number(9..=16));
    if step.uses_option(40) {
        return Action::IssueApiKey {
            licence: licence(step),
            hash,
            terms: key_terms(step),
        };
    }
    Action::CreateApiKey {
        licence: names::licence_key(step.choices.number(3..=6)),
        hash,
        terms: step.choices.percent(50).then(|| key_terms(step)),
    }
}

pub(super) fn key_terms(step: &mut Step<'_>) -> KeyTerms {
    let prefix = step.choices.pick(&["key-", "key-0", "key-1", "key-2"]);
    let permissions = [
        Permission::Acquire,
        Permission::Read,
        Permission::Force,
        Permission::Freeze,
    ];
    let long_lease = step.uses_option(70).then_some(Permission::LongLease);
    let permissions = permissions.into_iter().chain(long_lease);
    KeyTerms {
        name: KeyName::new("limited")
            .ok()
            .filter(|_| step.choices.percent(50)),
        expires_ms: expiry(step),
        prefix: Key::new(prefix).ok().filter(|_| step.choices.percent(50)),
        permissions: Permissions::of(permissions.filter(|_| step.choices.percent(75))),
    }
}

pub(crate) fn delete_key(step: &mut Step<'_>) -> Action {
    let key = step.choices.sample(&[(3, 3..=5), (1, 9..=9), (3, 10..=16)]);
    let licence = step.choices.maybe(50, 3..=6);
    Action::DeleteApiKey {
        licence: names::licence_key(licence.unwrap_or(licence_of(KeyId(key)).0)),
        hash: names::api_key(key),
    }
}

pub(crate) fn delete_key_by_id(step: &mut Step<'_>) -> Action {
    Action::DeleteApiKeyById {
        licence: licence(step),
        key: KeyId(step.choices.number(0..=10)),
    }
}

pub(crate) fn log_out(step: &mut Step<'_>) -> Action {
    let group = step.choices.sample(&[(5, 0..=0), (1, 0..=8)]);
    let login = Login {
        expires_ms: step.choices.number(0..=79).saturating_mul(3_600_000),
        id: [0; 12],
    };
    Action::LogOut(LoginGroup(names::bytes(group)), login)
}

pub(crate) fn rewind_date(step: &mut Step<'_>) -> Action {
    let back_ms = step
        .choices
        .sample(&[(1, 0..=500_000), (1, 0..=70 * DAY_MS)]);
    let wall_ms = step.log.now.wall_ms.saturating_sub(back_ms);
    Action::RewindDate(step.choices.distort(wall_ms))
}

pub(crate) fn audit(step: &mut Step<'_>) -> Action {
    let text = |text: &str| AuditText::new(text).expect("a text");
    let unique = text(&step.log.entries.len().to_string());
    match step.choices.maybe(50, 0..=5) {
        Some(event) => Action::EndAudit {
            event: AuditId(event),
            outcome: unique,
        },
        None => Action::BeginAudit(AuditEntry {
            by: text("alice"),
            address: text("10.0.0.1"),
            request: unique,
            action: text("update-licence"),
            details: text("licence=lic_3"),
        }),
    }
}
