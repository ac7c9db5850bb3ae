//! Validates an acquire, an extend or a release. An error in the body is reported before an error
//! in the headers, and the body's `softFail` applies to both.

use evermind_lock::command::Idempotency;
use serde::Deserialize;

use crate::backend::Backend;
use crate::contract::decode;
use crate::contract::idempotency::{RetryHeaders, idempotency};
use crate::contract::lock_requests::{AcquireBody, ExtendBody, ReleaseBody};
use crate::contract::problem::Problem;
use crate::request::state::AppState;

/// A validated body, and the name under which its retries are deduplicated.
type Valid<T> = (T, Option<Idempotency>);

pub(crate) fn acquire<B: Backend>(
    state: &AppState<B>,
    body: &[u8],
    headers: Result<RetryHeaders<'_>, Problem>,
) -> Result<Valid<AcquireBody>, Problem> {
    let json = deserialize(body)?;
    let request = AcquireBody::new(&json);
    valid(state, request, headers, AcquireBody::fingerprint)
        .map_err(|problem| problem.soften(json.soft_fail))
}

pub(crate) fn extend<B: Backend>(
    state: &AppState<B>,
    body: &[u8],
    headers: Result<RetryHeaders<'_>, Problem>,
) -> Result<Valid<ExtendBody>, Problem> {
    let json = deserialize(body)?;
    let request = ExtendBody::new(&json);
    valid(state, request, headers, ExtendBody::fingerprint)
        .map_err(|problem| problem.soften(json.soft_fail))
}

pub(crate) fn release<B: Backend>(
    state: &AppState<B>,
    body: &[u8],
    headers: Result<RetryHeaders<'_>, Problem>,
) -> Result<Valid<ReleaseBody>, Problem> {
    let json = deserialize(body)?;
    let request = ReleaseBody::new(&json);
    valid(state, request, headers, ReleaseBody::fingerprint)
        .map_err(|problem| problem.soften(json.soft_fail))
}

fn deserialize<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Problem> {
    decode::fast(body).map_or_else(|| decode::body(body), Ok)
}

fn valid<B: Backend, T>(
    state: &AppState<B>,
    request: Result<T, Problem>,
    headers: Result<RetryHeaders<'_>, Problem>,
    fingerprint: impl FnOnce(&T) -> [u8; 16],
) -> Result<Valid<T>, Problem> {
    let request = request?;
    let idempotency = idempotency(headers?, || fingerprint(&request), || state.cluster_ms())?;
    Ok((request, idempotency))
}
