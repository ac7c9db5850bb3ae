//! The `Evermind-Tenant` header: refuses a request that is meant for another tenant than its key's.
//!
//! All tabs of a browser share one login cookie, so a login in one tab replaces the API key of the
//! others. An admin token is valid for every tenant, and its routes name the tenant in the URL.

use evermind_lock::names::TenantId;
use evermind_protocol::Code;
use evermind_protocol::headers::EVERMIND_TENANT;
use http::{HeaderMap, HeaderName};

use crate::console::FROM_CONSOLE;
use crate::contract::problem::Problem;

const TENANT: HeaderName = HeaderName::from_static(EVERMIND_TENANT);

/// Fails if a request names another tenant than `own`, or comes from the console and names none.
/// `credential` is the kind of key whose tenant is `own`.
#[inline]
pub(crate) fn check(headers: &HeaderMap, own: &TenantId, credential: &str) -> Result<(), Problem> {
    let mut values = headers.get_all(TENANT).iter().peekable();
    if values.peek().is_none() && headers.contains_key(FROM_CONSOLE) {
        return Err(Problem::invalid(
            "the header Evermind-Tenant is required in a request of the console; hint: reload the page",
        ));
    }
    let Some(other) = values.find(|value| *value != own.as_str()) else {
        return Ok(());
    };
    let named = TenantId::new(&String::from_utf8_lossy(other.as_bytes()))
        .map_err(|error| Problem::invalid(format!("the header Evermind-Tenant: {error}")))?;
    let detail = format!(
        "the request is for the tenant \"{named}\", but the {credential} belongs to the tenant \"{own}\", so nothing was done; hint: use a key of \"{named}\""
    );
    Err(Problem::new(Code::WrongTenant, detail))
}
