//! Lists the long locks of a deleted API key or a revoked licence, which no client may be left to
//! release.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use evermind_lock::command::{KeyId, LicenceId};
use evermind_lock::names::TenantId;
use evermind_lock::view::{LockFilter, LockView, PageSize};
use evermind_protocol::DeletedApiKey;
use evermind_raft::api::Consistency::Stale;
use http::Response;

use crate::backend::Backend;
use crate::contract::encode::json;
use crate::contract::lock_replies::lock_info;
use crate::request::state::AppState;
use crate::request::timeout::poll_or_timeout;

const LISTED_MAX: usize = 100;
/// Bounds the search on an overloaded node, so that the client does not time out.
const SEARCH_MAX: Duration = Duration::from_secs(2);

/// Replaces the response `deleted` by a list of the long locks of `key`, or else of the whole
/// licence, unless there surely are none. Never fails, because the change is already made.
pub(super) async fn report<B: Backend>(
    state: &AppState<B>,
    licence: LicenceId,
    key: Option<KeyId>,
    deleted: Response<Body>,
) -> Response<Body> {
    let licence = state.find_local(|table| table.licence(licence, 0));
    let Some(licence) = licence else {
        return deleted;
    };
    let is_orphan = |acquirer: KeyId| match key {
        Some(key) => acquirer == key,
        // The licence of a deleted key is not known, and its locks have no client either.
        None => state
            .find_local(|table| table.api_key_by_id(acquirer))
            .is_none_or(|found| found.licence == licence.id),
    };
    let mut locks = Vec::new();
    let searching = search(state, licence.id, &licence.tenant, &is_orphan, &mut locks);
    let complete = poll_or_timeout(SEARCH_MAX, searching).await == Some(true);
    if complete && locks.is_empty() {
        return deleted;
    }
    let listed = locks.iter().take(LISTED_MAX);
    let long_locks = listed.map(|lock| lock_info(lock, "")).collect();
    let mut response = json(&DeletedApiKey {
        long_locks,
        complete,
    });
    response
        .headers_mut()
        .extend(deleted.into_parts().0.headers);
    response
}

/// Adds the long locks whose API keys satisfy `is_orphan` to `found`. Returns `false` if the list is
/// incomplete or too long.
async fn search<B: Backend>(
    state: &AppState<B>,
    licence: LicenceId,
    tenant: &TenantId,
    is_orphan: &(dyn Fn(KeyId) -> bool + Sync),
    found: &mut Vec<LockView>,
) -> bool {
    let size = PageSize::listing(LISTED_MAX + 1);
    let mut after = None;
    // The API keys that have turned out to have a client. Later pages pass over their locks.
    let mut others = BTreeSet::new();
    loop {
        let filter = LockFilter {
            long_except: Some(others.clone()),
            ..LockFilter::default()
        };
        // This node has applied the change, so its table has every such grant.
        let page = (state.backend).list(Stale, Some(licence), tenant, filter, after.as_ref(), size);
        let Ok((page, _)) = page.await else {
            return false;
        };
        for lock in page.locks {
            match lock.oldest().api_key {
                Some(acquirer) if is_orphan(acquirer) => found.push(lock),
                other => others.extend(other),
            }
        }
        after = page.next_after;
        if after.is_none() || found.len() > LISTED_MAX {
            return found.len() <= LISTED_MAX;
        }
    }
}
