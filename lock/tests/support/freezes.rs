//! The freezes of scripts.

use evermind_lock::command::{Action, AddFreeze, KeyId, RemoveFreeze};
use evermind_lock::freeze::{FreezeId, FreezeTarget, FreezeView};
use evermind_lock::limits::NO_EXPIRY;
use evermind_lock::names::{Key, Reason};
use evermind_lock::table::LockTable;

use crate::support::actions::description;
use crate::support::line::Line;

/// The target is a key, a prefix followed by `*`, or `*` alone.
fn id(line: &Line<'_>) -> Result<FreezeId, String> {
    let key = |text| Key::new(text).unwrap();
    let text = line.word(1)?;
    Ok(FreezeId {
        tenant: line.resource(1)?.tenant,
        target: match text.strip_suffix('*') {
            Some("") => FreezeTarget::All,
            Some(prefix) => FreezeTarget::Prefix(key(prefix)),
            None => FreezeTarget::Key(key(text)),
        },
    })
}

/// `freeze TARGET REASON [replace] [for=MS] [owner=OWNER] [by=KEY]`
pub(crate) fn add(line: &Line<'_>) -> Result<Action, String> {
    Ok(Action::AddFreeze(AddFreeze {
        caller: line.given("by")?.map(KeyId),
        id: id(line)?,
        owner: description(line).owner,
        reason: Reason::new(line.word(2)?).unwrap(),
        duration_ms: line.option("for", NO_EXPIRY)?,
        replaces: line.words.contains(&"replace"),
    }))
}

/// `unfreeze TARGET [by=KEY]`
pub(crate) fn remove(line: &Line<'_>) -> Result<Action, String> {
    Ok(Action::RemoveFreeze(RemoveFreeze {
        caller: line.given("by")?.map(KeyId),
        id: id(line)?,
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
