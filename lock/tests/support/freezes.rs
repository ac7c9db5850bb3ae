//! The freezes of scripts.

use evermind_lock::command::{Action, AddFreeze, AdmitWaiter, ChangeFreeze, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeKey, FreezeTarget, FreezeView};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{FreezeId, Key, Owner, Reason};
use evermind_lock::table::LockTable;

use crate::support::actions::description;
use crate::support::line::Line;

/// The target is a key, a prefix followed by `*`, or `*` alone.
fn target(text: &str) -> FreezeTarget {
    let key = |text| Key::new(text).unwrap();
    match text.strip_suffix('*') {
        Some("") => FreezeTarget::All,
        Some(prefix) => FreezeTarget::Prefix(key(prefix)),
        None => FreezeTarget::Key(key(text)),
    }
}

/// A target can stand for the id of its freeze: `deploy/*` is `deploy.all`.
fn id(text: &str) -> FreezeId {
    FreezeId::new(&text.replace('*', "all").replace('/', ".")).unwrap()
}

fn freeze_key(line: &Line<'_>) -> Result<FreezeKey, String> {
    Ok(FreezeKey {
        tenant: line.resource(1)?.tenant,
        id: id(line.options.get("id").copied().unwrap_or(line.word(1)?)),
    })
}

/// `freeze TARGET REASON [exclusive] [id=ID] [for=MS] [owner=OWNER] [by=KEY]`
pub(crate) fn add(line: &Line<'_>) -> Result<Action, String> {
    Ok(Action::AddFreeze(AddFreeze {
        caller: line.given("by")?.map(KeyId),
        key: freeze_key(line)?,
        target: target(line.word(1)?),
        owner: description(line).owner,
        reason: Reason::new(line.word(2)?).unwrap(),
        duration_ms: line.option("for", NO_EXPIRY)?,
        is_exclusive: line.words.contains(&"exclusive"),
    }))
}

/// `change-freeze ID [reason=REASON] [for=MS] [owner=OWNER] [by=KEY]`
pub(crate) fn change(line: &Line<'_>) -> Result<Action, String> {
    Ok(Action::ChangeFreeze(ChangeFreeze {
        caller: line.given("by")?.map(KeyId),
        key: freeze_key(line)?,
        owner: description(line).owner,
        reason: line
            .options
            .get("reason")
            .map(|text| Reason::new(text).unwrap()),
        duration_ms: line.given("for")?,
    }))
}

/// `unfreeze ID [by=KEY]`
pub(crate) fn remove(line: &Line<'_>) -> Result<Action, String> {
    Ok(Action::RemoveFreeze(RemoveFreeze {
        caller: line.given("by")?.map(KeyId),
        key: freeze_key(line)?,
    }))
}

/// `admit-waiter KEY TICKET ID... [by=KEY]`
pub(crate) fn admit(line: &Line<'_>) -> Result<Action, String> {
    Ok(Action::AdmitWaiter(AdmitWaiter {
        caller: line.given("by")?.map(KeyId),
        resource: line.resource(1)?,
        ticket: line.number(2)?,
        freezes: line.words[3..].iter().copied().map(id).collect(),
        admitted_by: Owner::new("ann").unwrap(),
    }))
}

pub(crate) fn text(freeze: &FreezeView) -> String {
    let star = if freeze.target.is_prefix() { "*" } else { "" };
    let owner = freeze.owner.as_ref().map_or("nobody", |it| it.as_str());
    let end = match freeze.expires_in_ms {
        NO_EXPIRY => "no end".to_owned(),
        ms => format!("{ms} ms left"),
    };
    let target = freeze.target.text();
    let FreezeView { reason, age_ms, .. } = freeze;
    format!("{target}{star}: {reason}, of {owner}, {age_ms} ms old, {end}")
}

pub(crate) fn listing_text(table: &LockTable, line: &Line<'_>) -> Result<String, String> {
    let tenant = line.resource(0)?.tenant;
    let lines: Vec<_> = table.freezes(&tenant).map(|it| text(&it)).collect();
    Ok(format!("[{}]", lines.join("; ")))
}
