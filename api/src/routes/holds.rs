//! `POST /v1/holds` and `/admin/holds/{identity}`: audited holds, for the console and for operators.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use evermind_lock::command::{Acquire, Claim, KeyId};
use evermind_lock::key_terms::{KeyTerms, Permission};
use evermind_lock::limits::{LONG_LEASE_MS_MAX, NO_EXPIRY};
use evermind_lock::names::{Key, Metadata, Owner, Reason, TenantId};
use evermind_lock::outcome::Outcome;
use evermind_protocol::{Code, Hold, HoldRequest};
use evermind_raft::api::Consistency;
use http::{Request, Response};

use super::audit::{Actor, Record, Sender, quoted};
use crate::backend::{Backend, PendingAcquire as _};
use crate::contract::decode;
use crate::contract::encode::json;
use crate::contract::ids::key_id;
use crate::contract::lock_replies::shown_ms;
use crate::contract::problem::Problem;
use crate::contract::refusals::blocked;
use crate::operations::acquire::new_holder;
use crate::request::extract::{Principal, TargetTenant};
use crate::request::state::AppState;
use crate::request::{body, respond};

/// The number of licences that are searched while no log entry can be applied.
const LICENCES_AT_ONCE: usize = 64;

/// Hold a lock
///
/// Acquires a free lock as a hold, for example to freeze deploys, and records that in the audit
/// log. It does not wait. The hold has no client: it ends with its lease, or with a force-release.
/// Requires an API key with the permissions `acquire` and `hold`, or the admin token, which acts
/// through such an API key of the tenant.
#[cfg_attr(test, utoipa::path(
    post, path = "/v1/holds", operation_id = "holdLock", tag = "lock-admin",
    request_body(content = ref("#/components/schemas/HoldRequest")),
    responses((status = 200, description = "The lock is held",
        body = ref("#/components/schemas/HoldResponse"))),
    extensions(("x-errors" = json!("LockHeld KindMismatch Forbidden QuotaExceeded LimitReached
        Restoring ClusterConflict NotReady OutcomeUnknown"))),
))]
pub(crate) async fn create<B: Backend>(
    TargetTenant(who, identity): TargetTenant,
    State(state): State<Arc<AppState<B>>>,
    sender: Sender,
    request: Request<Body>,
) -> Result<Response<Body>, Problem> {
    let bytes = body::take(request, state.limits.body_timeout).await?;
    let wanted: HoldRequest = decode::body(&bytes)?;
    let held = async {
        let claim = claim(&wanted, &who)?;
        who.may(&state, Permission::Hold, &wanted.key)?;
        let caller = match who.key() {
            Some(key) => key,
            None => find_api_key(&state, &identity, &wanted.key).await?,
        };
        Record::of(sender, who.actor(), "hold")
            .with("identity", &identity)
            .with("lock", &quoted(&wanted.key))
            .with("api_key", &key_id(caller))
            .with_any("lease", wanted.lease_ms)
            .with("reason", &quoted(&wanted.reason))
            .around(&state, move |state| async move {
                Ok((acquire(&state, &identity, caller, claim).await?, None))
            })
            .await
    };
    held.await
        .map_err(|problem| problem.soften(wanted.soft_fail))
}

fn claim(wanted: &HoldRequest, who: &Principal) -> Result<Claim, Problem> {
    let invalid = |field| move |error| Problem::invalid_name(field, &error);
    let key = Key::new(&wanted.key).map_err(invalid("key"))?;
    let reason = Reason::new(&wanted.reason).map_err(invalid("reason"))?;
    let metadata = serde_json::json!({ "reason": reason.as_str() }).to_string();
    let owner = wanted.owner.clone().unwrap_or_else(|| match who.actor() {
        Actor::ApiKey(_, Some(token)) => token.owner.to_string(),
        actor => actor.name(),
    });
    let lease_ms = match wanted.lease_ms {
        Some(ms) => decode::in_range("lease", ms, 1..=LONG_LEASE_MS_MAX)?,
        None => NO_EXPIRY,
    };
    let mut claim = Claim::exclusive(key, lease_ms);
    claim.options.is_hold = true;
    claim.description.owner = Some(Owner::new(&owner).map_err(invalid("owner"))?);
    claim.description.metadata = Some(Metadata::new(&metadata).map_err(invalid("reason"))?);
    Ok(claim)
}

/// Returns a valid API key of the tenant that may hold the lock `key`.
async fn find_api_key<B: Backend>(
    state: &AppState<B>,
    identity: &TenantId,
    key: &str,
) -> Result<KeyId, Problem> {
    // Brings the node up to date for the search.
    respond::read_table(state, Consistency::Linearizable, |_| ()).await?;
    let now_ms = state.wall_ms();
    let may_hold = |terms: &KeyTerms| {
        !terms.has_expired(now_ms)
            && terms.permissions.allow(Permission::Acquire)
            && terms.check(Permission::Hold, Some(key)).is_ok()
    };
    let mut after = None;
    while let Some(licences) =
        state.find_local(|table| Some(table.licences(after, LICENCES_AT_ONCE, now_ms)))
        && let Some(last) = licences.last()
    {
        after = Some(last.id);
        let found = licences
            .iter()
            .filter(|licence| licence.identity == *identity && licence.status.is_active())
            .find_map(|licence| {
                let keys = state.find_local(|table| Some(table.api_keys_of(licence.id)))?;
                // See `Permissions::CONFIGURED`.
                keys.into_iter()
                    .find(|key| key.terms.as_ref().map_or(licence.is_built_in, may_hold))
            });
        if let Some(found) = found {
            return Ok(found.id);
        }
        tokio::task::yield_now().await;
    }
    Err(Problem::new(
        Code::Forbidden,
        format!(
            "the tenant {identity} has no valid API key that may hold this lock: create one with the permissions `acquire` and `hold` (`evermind keys create`)"
        ),
    ))
}

async fn acquire<B: Backend>(
    state: &AppState<B>,
    identity: &TenantId,
    caller: KeyId,
    claim: Claim,
) -> Result<Response<Body>, Problem> {
    let key = claim.first_key().to_string();
    let acquire = Acquire {
        caller,
        claim,
        holder: new_holder(),
        retry_attempts: 0,
        window_ms: 0,
        fifo: false,
        idempotency: None,
    };
    let mut pending = state.backend.acquire(identity, acquire);
    let decision = respond::decision(state.limits.answer_margin, pending.decision()).await?;
    // The audit log reports the hold, so it stays even if the client has disconnected.
    pending.delivered();
    let Outcome::Granted(granted) = decision.outcome else {
        let problem = respond::refused(state, decision.log_index, decision.outcome);
        return Err(match decision.details.and_then(|details| details.blocker) {
            Some(blocker) => blocked(problem, blocker, false),
            None => problem,
        });
    };
    let hold = Hold {
        key,
        fencing_token: granted.fencing_token,
        expires_in_ms: shown_ms(granted.expires_in_ms),
        no_expiry: granted.expires_in_ms == NO_EXPIRY,
    };
    Ok(respond::decided(decision.log_index, json(&hold)))
}
