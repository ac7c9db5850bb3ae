//! `GET /admin/audit`: reads and searches the audit log.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::audit;
use evermind_lock::command::AuditId;
use evermind_lock::search::Search;
use evermind_lock::table::LockTable;
use evermind_protocol::{AuditEvent, AuditPage, Code};
use evermind_raft::api::Consistency::{Linearizable, Stale};
use http::Response;

use crate::backend::Backend;
use crate::contract::cluster::audit_event;
use crate::contract::encode::json;
use crate::contract::ids::parse_licence_id;
use crate::contract::problem::Problem;
use crate::contract::query::{AuditQuery, SCAN_STEP};
use crate::request::extract::{Operator, Query};
#[cfg(test)]
use crate::request::parameters as param;
use crate::request::respond;
use crate::request::state::AppState;

/// Read the audit log
///
/// The log has one event for each administrative change, and keeps the newest 65,536 events. A
/// search covers all of them. To follow the log, repeat the request with the last event id as
/// `after`.
#[cfg_attr(test, utoipa::path(
    get, path = "/admin/audit", operation_id = "listAuditEvents",
    params(param::AuditAfter, param::AuditSearch, param::Page),
    responses((status = 200, description = "The events, oldest first",
        body = ref("#/components/schemas/AuditPage"))),
    extensions(("x-errors" = json!("InvalidRequest AuditDropped"))),
))]
pub(crate) async fn list<B: Backend>(
    _: Operator,
    State(state): State<Arc<AppState<B>>>,
    Query(query): Query<AuditQuery>,
) -> Result<Response<Body>, Problem> {
    if query.after.is_some() && query.before.is_some() {
        return Err(Problem::invalid("`after` cannot be combined with `cursor`"));
    }
    let read = |table: &LockTable| table.audit_events(None, 1);
    let (oldest, last) = respond::read_table(&state, Linearizable, read).await?;
    let newest = last.first().map_or(0, |(AuditId(newest), _)| *newest);
    let mut events = Vec::new();
    let mut cursor = None;
    if let Some(mut after) = query.after {
        check_after(after, oldest, newest)?;
        while after < newest && events.len() < query.limit {
            let (oldest, found) = step(&state, after, newest, &query.search).await?;
            // The log may have dropped events between two steps.
            check_after(after, oldest, newest)?;
            events.extend(found);
            after += SCAN_STEP as u64;
        }
        events.truncate(query.limit);
    } else {
        let before = query.before.unwrap_or(u64::MAX);
        let mut upto = newest.min(before.saturating_sub(1));
        // One more than requested shows whether there is another page.
        while upto >= oldest.max(1) && events.len() <= query.limit {
            let after = upto.saturating_sub(SCAN_STEP as u64);
            let (_, found) = step(&state, after, upto, &query.search).await?;
            events.extend(found.into_iter().rev());
            upto = after;
        }
        let has_more = events.len() > query.limit;
        events.truncate(query.limit);
        events.reverse();
        cursor = (events.first().filter(|_| has_more)).map(|event| event.id.to_string());
    }
    Ok(json(&AuditPage { events, cursor }))
}

fn check_after(after: u64, oldest: u64, newest: u64) -> Result<(), Problem> {
    if after > newest {
        return Err(Problem::invalid(format!(
            "`after` must be at most {newest}, the id of the newest event; restoring a backup discards the events that are newer than the backup"
        )));
    }
    if after + 1 < oldest {
        return Err(Problem::new(
            Code::AuditDropped,
            format!(
                "the audit log has dropped the events before id {oldest}: resume with `after={}`",
                oldest - 1
            ),
        ));
    }
    Ok(())
}

/// Searches the first [`SCAN_STEP`] events whose ids are above `after`, and at most `upto`. Returns
/// the id of the log's oldest event, and the matches.
async fn step<B: Backend>(
    state: &AppState<B>,
    after: u64,
    upto: u64,
    search: &Search,
) -> Result<(u64, Vec<AuditEvent>), Problem> {
    let read = |table: &LockTable| table.audit_events(Some(after), SCAN_STEP);
    let (oldest, events) = respond::read_table(state, Stale, read).await?;
    let events = events.iter().take_while(|(AuditId(id), _)| *id <= upto);
    let describe = |stored: &(AuditId, audit::AuditEvent)| AuditEvent {
        identity: tenant_of(state, stored.1.entry.details.as_str()),
        ..audit_event(stored)
    };
    let found = events.map(describe).filter(|event| matches(event, search));
    let found = state.time_budget.run(None, || found.collect()).await;
    Ok((oldest, found))
}

/// Returns the tenant that an event's details name, or else the tenant of their licence.
fn tenant_of<B: Backend>(state: &AppState<B>, details: &str) -> Option<String> {
    if let Some(tenant) = detail(details, "tenant") {
        return Some(tenant.to_owned());
    }
    let id = parse_licence_id(detail(details, "licence")?)?;
    let licence = state.find_local(|table| table.licence(id, 0))?;
    Some(licence.tenant.to_string())
}

/// Returns the value of a `name=value` pair. Quoted text comes from users, so it contains no pair.
fn detail<'a>(details: &'a str, name: &str) -> Option<&'a str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let mut pairs = details.split_terminator(move |character| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ' ' && !is_quoted
    });
    pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

fn matches(event: &AuditEvent, search: &Search) -> bool {
    let outcome = event.outcome.as_deref().unwrap_or("unknown");
    // The console shows these words.
    let verdict = match outcome.split_once(' ') {
        Some(_) => "created",
        None if outcome == "done" || outcome.ends_with("unknown") => "",
        None => "failed",
    };
    search.matches([
        &event.action,
        &event.details,
        &event.by,
        event.identity.as_deref().unwrap_or_default(),
        outcome,
        verdict,
        &event.address,
        &event.request_id,
        event.time.as_deref().unwrap_or_default(),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_names_no_tenant() {
        let details = r#"name="a\" tenant=other \\" licence=lic_2"#;
        assert_eq!(detail(details, "tenant"), None);
        assert_eq!(detail(details, "licence"), Some("lic_2"));
    }
}
