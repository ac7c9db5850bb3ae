//! Validates an acquire, an extend or a release. An error in the body is reported before an error
//! in the headers, and the body's `softFail` applies to both.

use evermind_lock::command::Idempotency;

use crate::backend::Backend;
use crate::contract::fields::read_body;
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
    read_body(body, &AcquireBody::FIELDS, |fields| {
        valid(
            state,
            AcquireBody::read(fields)?,
            headers?,
            AcquireBody::fingerprint,
        )
    })
}

pub(crate) fn extend<B: Backend>(
    state: &AppState<B>,
    body: &[u8],
    headers: Result<RetryHeaders<'_>, Problem>,
) -> Result<Valid<ExtendBody>, Problem> {
    read_body(body, &ExtendBody::FIELDS, |fields| {
        valid(
            state,
            ExtendBody::read(fields)?,
            headers?,
            ExtendBody::fingerprint,
        )
    })
}

pub(crate) fn release<B: Backend>(
    state: &AppState<B>,
    body: &[u8],
    headers: Result<RetryHeaders<'_>, Problem>,
) -> Result<Valid<ReleaseBody>, Problem> {
    read_body(body, &ReleaseBody::FIELDS, |fields| {
        valid(
            state,
            ReleaseBody::read(fields)?,
            headers?,
            ReleaseBody::fingerprint,
        )
    })
}

fn valid<B: Backend, T>(
    state: &AppState<B>,
    wanted: T,
    headers: RetryHeaders<'_>,
    fingerprint: impl FnOnce(&T) -> [u8; 16],
) -> Result<Valid<T>, Problem> {
    let idempotency = idempotency(headers, || fingerprint(&wanted), || state.cluster_ms())?;
    Ok((wanted, idempotency))
}
