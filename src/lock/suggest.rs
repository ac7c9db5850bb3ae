//! The commands that hints suggest.

use crate::cli::shell::quote;

/// Returns a `lock` command that is safe to paste: another client has chosen the key.
pub(super) fn lock(tenant: Option<&str>, verb: &str, key: &str) -> String {
    let tenant = tenant.map(|tenant| format!(" --tenant {}", quote(tenant)));
    let end = if key.starts_with('-') { " --" } else { "" };
    let tenant = tenant.unwrap_or_default();
    format!("evermind lock {verb}{tenant}{end} {}", quote(key))
}

/// Returns the command that admits a waiter, with a placeholder if the user has to choose one.
pub(crate) fn admit(tenant: Option<&str>, key: &str, ticket: Option<u64>) -> String {
    let ticket = ticket.map_or_else(|| "TICKET".to_owned(), |ticket| ticket.to_string());
    lock(tenant, &format!("admit --ticket {ticket}"), key)
}
