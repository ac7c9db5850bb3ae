//! The changes that make the licences and trust rules of a cluster equal to a file.

use std::cmp::Reverse;

use evermind_api::BOOTSTRAP_TENANT;
use evermind_client::{LicenceInfo, LicenceStatus, Period};
use evermind_process::exit::Failure;

use super::file::{Date, Licence, Rule};
use crate::cli::tenant::refuse_other_case;

/// The name of the built-in licence in the file, even if it was renamed in the cluster.
const BUILT_IN: &str = "built-in";

/// A trust rule in the cluster, with the id of its API key.
pub(super) type Stored<'a> = (&'a str, Rule);

/// One request to the cluster.
#[derive(Debug)]
pub(super) enum Change<'a> {
    CreateLicence(&'a Licence),
    UpdateLicence(&'a LicenceInfo, &'a Licence),
    DeleteRule(&'a LicenceInfo, Stored<'a>),
    ReplaceRule(&'a LicenceInfo, &'a Licence, Stored<'a>, &'a Rule),
    /// The licence is `None` if this plan creates it.
    CreateRule(Option<&'a LicenceInfo>, &'a Licence, &'a Rule),
    RevokeLicence(&'a LicenceInfo),
}

impl Change<'_> {
    fn new_rule(&self) -> Option<&Rule> {
        match self {
            Self::CreateRule(.., new) | Self::ReplaceRule(.., new) => Some(new),
            _ => None,
        }
    }

    fn old_rule(&self) -> Option<&Rule> {
        match self {
            Self::DeleteRule(_, (_, old)) | Self::ReplaceRule(.., (_, old), _) => Some(old),
            _ => None,
        }
    }

    /// Orders a plan. A rule needs an active licence. Old rules go first, which frees their room
    /// and their audiences, unless some of their tokens must stay valid under another rule. The only
    /// step that cannot be undone is last.
    fn phase(&self, file: &[Licence]) -> u8 {
        match self {
            Self::CreateLicence(_) | Self::UpdateLicence(..) => 0,
            Self::DeleteRule(licence, (_, old)) => {
                let desired = file.iter().filter(|it| is_named(licence, &it.name));
                let mut rules = desired.flat_map(|it| &it.rules);
                if rules.any(|rule| rule.overlaps(old)) {
                    4
                } else {
                    1
                }
            }
            Self::ReplaceRule(..) => 2,
            Self::CreateRule(..) => 3,
            Self::RevokeLicence(_) => 5,
        }
    }
}

/// Returns the changes in the order in which to make them. `cluster` has all licences with their
/// keys. Fails if a change is impossible.
pub(super) fn plan<'a>(
    file: &'a [Licence],
    cluster: &'a [LicenceInfo],
    now: Date,
) -> Result<Vec<Change<'a>>, Failure> {
    let mut changes = Vec::new();
    let tenants = cluster.iter().map(|licence| licence.identity.as_str());
    let mut tenants = Vec::from_iter(tenants.chain([BOOTSTRAP_TENANT]));
    for desired in file {
        let Some(current) = find(desired, cluster)? else {
            let Some(tenant) = &desired.tenant else {
                let fault = format!("licence {:?}: a new licence needs a tenant", desired.name);
                return Err(Failure::usage(fault).hint(
                    "write tenant = \"default\" to share the locks and freezes of the first API key, or a new name for locks of its own",
                ));
            };
            refuse_other_case(tenant, &tenants)?;
            tenants.push(tenant);
            check_dates(desired, None, now)?;
            changes.push(Change::CreateLicence(desired));
            for rule in &desired.rules {
                check_dates(desired, Some(rule), now)?;
                changes.push(Change::CreateRule(None, desired, rule));
            }
            continue;
        };
        if expiry(current) != desired.expires {
            check_dates(desired, None, now)?;
        }
        if (current.limit, expiry(current)) != (desired.quota, desired.expires) {
            changes.push(Change::UpdateLicence(current, desired));
        }
        for change in rule_changes(file, current, desired) {
            if let Some(rule) = change.new_rule() {
                check_dates(desired, Some(rule), now)?;
            }
            changes.push(change);
        }
    }
    for current in cluster {
        if file.iter().any(|desired| is_named(current, &desired.name)) {
            continue;
        }
        // The rules of a revoked licence still occupy their issuer and audience.
        changes.extend(stored(current).map(|old| Change::DeleteRule(current, old)));
        if current.status != LicenceStatus::Revoked && !current.built_in {
            changes.push(Change::RevokeLicence(current));
        }
    }
    changes.sort_by_cached_key(|change| change.phase(file));
    Ok(without_conflicts(changes))
}

/// Postpones each new rule until the old rules that conflict with it are gone. Deletes such a rule
/// early only if no new rule can be submitted otherwise.
fn without_conflicts(mut pending: Vec<Change<'_>>) -> Vec<Change<'_>> {
    let mut ordered = Vec::new();
    while !pending.is_empty() {
        let conflict_of = |at: usize| {
            let new = pending[at].new_rule()?;
            let mut old = pending.iter().map(Change::old_rule).enumerate();
            old.position(|(other, old)| other != at && old.is_some_and(|it| it.conflicts_with(new)))
        };
        let is_ready = |at: &usize| pending[*at].new_rule().is_some() && conflict_of(*at).is_none();
        let Some(conflict) = conflict_of(0) else {
            ordered.push(pending.remove(0));
            continue;
        };
        if let Some(ready) = (1..pending.len()).find(is_ready) {
            ordered.push(pending.remove(ready));
            continue;
        }
        ordered.push(match pending.remove(conflict) {
            Change::ReplaceRule(current, desired, old, new) => {
                pending.insert(conflict, Change::CreateRule(Some(current), desired, new));
                Change::DeleteRule(current, old)
            }
            deletion => deletion,
        });
    }
    ordered
}

/// Returns the valid rules that are deleted before a rule that takes some of their tokens exists.
pub(super) fn gaps<'a>(changes: &'a [Change<'a>], now: Date) -> Vec<&'a Stored<'a>> {
    let mut gaps = Vec::new();
    for (at, change) in changes.iter().enumerate() {
        let mut later = changes[at..].iter().filter_map(Change::new_rule);
        if let Change::DeleteRule(licence, stored @ (_, old)) = change
            && licence.status == LicenceStatus::Active
            && old.expires.is_none_or(|date| date > now)
            && later.any(|new| new.overlaps(old))
        {
            gaps.push(stored);
        }
    }
    gaps
}

/// Describes the changes that need `--force`, because a truncated or outdated file would cause them
/// too, or because they can give a lock a second holder.
pub(super) fn risky_changes(
    file: &[Licence],
    cluster: &[LicenceInfo],
    changes: &[Change<'_>],
) -> Option<String> {
    let revoked = changes.iter().filter_map(|change| match change {
        Change::RevokeLicence(old) => Some(format!("{} ({})", old.id, old.name)),
        _ => None,
    });
    let revoked = revoked.collect::<Vec<_>>().join(", ");
    if !revoked.is_empty() {
        return Some(format!("revoke {revoked} permanently, with all API keys"));
    }
    if let Some(danger) = changes
        .iter()
        .find_map(|change| changed_tenant(cluster, change))
    {
        return Some(danger);
    }
    let ends_access = |change: &Change<'_>| match change {
        Change::DeleteRule(licence, _) => licence.status != LicenceStatus::Revoked,
        _ => false,
    };
    let has_no_rules = file.iter().all(|licence| licence.rules.is_empty());
    (has_no_rules && changes.iter().any(ends_access)).then(|| "delete every trust rule".to_owned())
}

/// Describes a change that lets tokens into another tenant, or lets revoked tokens in again.
fn changed_tenant(cluster: &[LicenceInfo], change: &Change<'_>) -> Option<String> {
    let (tenant, rule) = match change {
        Change::CreateLicence(new) => {
            // A licence of this name that is not revoked would have been found.
            let old = cluster
                .iter()
                .rfind(|old| old.name == new.name && !old.built_in)?;
            return Some(format!(
                "create the revoked licence {} ({}) again",
                old.id, old.name
            ));
        }
        Change::CreateRule(None, new, rule) => (new.tenant.as_ref(), rule),
        Change::CreateRule(Some(licence), _, rule) | Change::ReplaceRule(licence, .., rule) => {
            (Some(&licence.identity), rule)
        }
        _ => return None,
    };
    let mut others = cluster.iter().filter(|old| Some(&old.identity) != tenant);
    let old = others.find(|old| stored(old).any(|(_, old)| old.has_audience_of(rule)))?;
    Some(format!(
        "move tokens from {} ({}) to another tenant, where the locks that they hold are free",
        old.id, old.name
    ))
}

pub(super) fn expiry(licence: &LicenceInfo) -> Option<Date> {
    Date::parse(licence.expires.as_deref())
}

fn is_named(licence: &LicenceInfo, name: &str) -> bool {
    let own = if licence.built_in {
        BUILT_IN
    } else {
        &licence.name
    };
    own == name && licence.status != LicenceStatus::Revoked
}

/// Returns the licence that an entry of the file describes, or `None` if it must be created.
fn find<'a>(
    desired: &Licence,
    cluster: &'a [LicenceInfo],
) -> Result<Option<&'a LicenceInfo>, Failure> {
    let name = &desired.name;
    let mut named = cluster.iter().filter(|licence| is_named(licence, name));
    let found = match (named.next(), named.next()) {
        (None, _) if name == BUILT_IN => {
            return Err(Failure::usage("the cluster has no active built-in licence")
                .hint("give the licence another name in the file"));
        }
        (None, _) => return Ok(None),
        (Some(one), Some(other)) => {
            let both = format!("{} and {} are both named {name:?}", one.id, other.id);
            return Err(Failure::usage(both)
                .hint("rename one with `evermind licences update ID --name NAME`; if two runs at once created them, revoke the one without API keys"));
        }
        (Some(found), None) => found,
    };
    let LicenceInfo {
        id,
        identity: tenant,
        period,
        ..
    } = found;
    if desired.tenant.as_ref().unwrap_or(tenant) != tenant
        || desired.period.as_ref().unwrap_or(&Period::Month) != period
    {
        let fault = format!("licence {name:?}: the tenant and the period of {id} cannot change");
        return Err(Failure::usage(fault).hint(format!(
            "write tenant = \"{tenant}\" and period = \"{period}\", or add a licence with another name"
        )));
    }
    Ok(Some(found))
}

/// Returns the trust rules that the cluster has for `licence`, each with its id.
fn stored(licence: &LicenceInfo) -> impl Iterator<Item = Stored<'_>> {
    let keys = licence.keys.iter().flatten();
    keys.filter_map(|key| Some((key.id.as_str(), Rule::of(key)?)))
}

fn rule_changes<'a>(
    file: &[Licence],
    current: &'a LicenceInfo,
    desired: &'a Licence,
) -> Vec<Change<'a>> {
    // A rule whose issuer and audience move to another licence must be gone before any replacement.
    let (moved, mut old): (Vec<_>, Vec<_>) = stored(current).partition(|(_, old)| {
        let others = file.iter().filter(|other| other.name != desired.name);
        let mut rules = others.flat_map(|other| &other.rules);
        rules.any(|rule| rule.has_audience_of(old))
    });
    // An expired rule can have the conditions of a valid rule, which is the one to keep.
    old.sort_by_key(|(_, rule)| rule.expires.map(Reverse));
    let mut new: Vec<_> = desired.rules.iter().collect();
    let mut changes = Vec::new();
    let mut pair = |new: &mut Vec<&'a Rule>, is_pair: &dyn Fn(&Rule, &Rule) -> bool| {
        new.retain(|&rule| {
            let Some(at) = old.iter().position(|(_, old)| is_pair(old, rule)) else {
                return true;
            };
            let paired = old.remove(at);
            if paired.1 != *rule {
                changes.push(Change::ReplaceRule(current, desired, paired, rule));
            }
            false
        });
    };
    // Conditions precede names: if two rules swap their names, their tokens must stay valid, and
    // the server refuses an equal rule.
    pair(&mut new, &Rule::has_conditions_of);
    // A rule whose tokens also go to a third rule must stay until that rule exists.
    let unpaired = new.clone();
    let is_only_heir = |old: &Rule, heir: &Rule| {
        let mut others = unpaired.iter().filter(|other| **other != heir);
        !others.any(|other| other.overlaps(old))
    };
    pair(&mut new, &|old: &Rule, new: &Rule| {
        old.has_name_of(new) && is_only_heir(old, new)
    });
    pair(&mut new, &|old: &Rule, new: &Rule| {
        old.overlaps(new) && is_only_heir(old, new)
    });
    let deleted = moved.into_iter().chain(old);
    changes.extend(deleted.map(|old| Change::DeleteRule(current, old)));
    changes.extend((new.into_iter()).map(|rule| Change::CreateRule(Some(current), desired, rule)));
    changes
}

/// Fails if the licence or the rule has expired. The server refuses to write such an entry.
fn check_dates(licence: &Licence, rule: Option<&Rule>, now: Date) -> Result<(), Failure> {
    let dates = [licence.expires, rule.and_then(|rule| rule.expires)];
    let Some(date) = dates.into_iter().flatten().find(|date| *date <= now) else {
        return Ok(());
    };
    let date = String::from(date);
    let fault = format!(
        "licence {:?}: a new or changed entry expired at {date}",
        licence.name
    );
    Err(Failure::usage(fault).hint("set a later date, or remove the entry"))
}

#[cfg(test)]
mod tests;
