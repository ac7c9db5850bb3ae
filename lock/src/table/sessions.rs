//! Read-only queries of sessions.

use super::LockTable;
use crate::ids::SessionId;
use crate::limits::FORCED_RELEASES_REPORTED_MAX;
use crate::names::TenantId;
use crate::view::{PAGE_BYTES, SessionReport, SessionView, SessionsPage, shown_bytes};

/// Maximum sessions that one page examines, including ended sessions that are not removed yet.
const EXAMINED_MAX: usize = 4_096;

impl LockTable {
    /// Returns a page of the open sessions of `tenant`, or of all tenants if `tenant` is
    /// `None`. The page starts after the cursor `after`, and is limited to `limit` sessions (0
    /// counts as 1) and about 1 MiB. A short or empty page does not mean that the listing is
    /// complete.
    pub fn list_sessions(
        &self,
        tenant: Option<&TenantId>,
        after: Option<&(TenantId, u64)>,
        limit: usize,
    ) -> SessionsPage {
        let start = tenant.map(|tenant| (tenant.clone(), 0));
        let all = self.state.sessions.after(start.max(after.cloned()));
        let mut all = all
            .take_while(|(session, _)| tenant.is_none_or(|filter| session.tenant == *filter))
            .peekable();
        let mut sessions = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        let now_ms = self.now_ms();
        for (session, claims) in all.by_ref().take(EXAMINED_MAX) {
            last = Some(session);
            if session.over_ms() > now_ms {
                bytes += shown_bytes(&session.description, None);
                sessions.push(SessionView {
                    tenant: session.tenant.clone(),
                    number: session.number,
                    api_key: session.api_key,
                    ttl_ms: session.ttl_ms,
                    expires_in_ms: session.ends_ms - now_ms,
                    open_ms: now_ms.saturating_sub(session.opened_ms),
                    is_forced: session.forced_ms.is_some(),
                    claims: claims as u64,
                    description: session.description.clone(),
                });
            }
            if sessions.len() >= limit.max(1) || bytes >= PAGE_BYTES {
                break;
            }
        }
        let last = last.filter(|_| all.peek().is_some());
        SessionsPage {
            sessions,
            next_after: last.map(|session| (session.tenant.clone(), session.number)),
        }
    }

    /// Returns a session's public number and its force-released grants; `None` if the session has
    /// ended and was removed.
    pub fn session_report(&self, id: SessionId) -> Option<SessionReport> {
        let session = self.state.sessions.records().get(&id)?;
        let forced = self.state.forced_releases.of_session(id);
        Some(SessionReport {
            number: session.number,
            forced_count: session.forced_count,
            forced: forced.take(FORCED_RELEASES_REPORTED_MAX).collect(),
        })
    }
}
