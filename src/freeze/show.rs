//! Freezes as text.

use evermind_client::{Freeze, FreezeTarget};

use crate::cli::shell::quote;
use crate::cli::{duration, table};
use crate::lock::show::shown;

/// The header of a [`row`].
pub(crate) const HEADER: [&str; 5] = ["TARGET", "AGE", "LEFT", "OWNER", "REASON"];

/// Names a target in a column: `key phone/7`, `prefix deploy/` or `all keys`.
pub(crate) fn label(target: FreezeTarget<'_>) -> String {
    match target {
        FreezeTarget::All => "all keys".to_owned(),
        FreezeTarget::Prefix(prefix) => format!("prefix {prefix}"),
        FreezeTarget::Key(key) => format!("key {key}"),
    }
}

pub(crate) fn row(freeze: &Freeze) -> Vec<String> {
    vec![
        label(freeze.target()),
        duration::show(freeze.frozen_for_ms),
        duration::left(freeze.expires_in_ms.unwrap_or_default(), freeze.no_expiry),
        shown(freeze.owner.as_deref()),
        freeze.reason.clone(),
    ]
}

pub(super) fn table(freezes: &[Freeze]) -> String {
    table::render(&HEADER, &freezes.iter().map(row).collect::<Vec<_>>())
}

/// Returns a table under a title, or nothing if there are no freezes.
pub(crate) fn section(title: &str, freezes: &[Freeze]) -> String {
    if freezes.is_empty() {
        return String::new();
    }
    format!("\n{title}:\n{}", table(freezes))
}

/// Describes a freeze without its end: `the prefix "deploy/" is frozen by ann (the sale)`.
pub(crate) fn who_and_why(freeze: &Freeze) -> String {
    let owner = freeze.owner.as_deref().unwrap_or("an unnamed client");
    let (target, reason) = (freeze.target(), &freeze.reason);
    format!("{target} is frozen by {owner} ({reason})")
}

/// Works like [`who_and_why`], and adds the remaining time.
pub(crate) fn sentence(freeze: &Freeze) -> String {
    let start = who_and_why(freeze);
    match freeze.expires_in_ms {
        Some(ms) => format!("{start} for another {}", duration::show(ms)),
        None => format!("{start} with no expiry"),
    }
}

/// Returns the last arguments of a command that names `target`, quoted for a shell.
pub(super) fn arguments(target: FreezeTarget<'_>) -> String {
    match target {
        FreezeTarget::All => "--all".to_owned(),
        FreezeTarget::Prefix(text) if text.starts_with('-') => format!("--prefix={}", quote(text)),
        FreezeTarget::Prefix(text) => format!("--prefix {}", quote(text)),
        FreezeTarget::Key(key) if key.starts_with('-') => format!("-- {}", quote(key)),
        FreezeTarget::Key(key) => quote(key).into_owned(),
    }
}

/// Returns the command that ends the freeze of `target`. It is safe to paste, although another
/// client has chosen the target.
pub(crate) fn remove_command(tenant: Option<&str>, target: FreezeTarget<'_>) -> String {
    let tenant = tenant.map(|tenant| format!("--tenant {} ", quote(tenant)));
    let tenant = tenant.unwrap_or_default();
    format!("evermind freeze remove {tenant}{}", arguments(target))
}

#[cfg(test)]
mod tests {
    use evermind_client::FreezeTarget::{All, Key, Prefix};

    use super::remove_command;

    #[test]
    fn the_command_that_ends_a_freeze_is_safe_to_paste() {
        for (tenant, target, arguments) in [
            (None, All, "--all"),
            (None, Key("a; rm b"), "'a; rm b'"),
            (None, Prefix("-a"), "--prefix=-a"),
            (Some("shop"), Key("--all"), "--tenant shop -- --all"),
        ] {
            let expected = format!("evermind freeze remove {arguments}");
            assert_eq!(remove_command(tenant, target), expected);
        }
    }
}
