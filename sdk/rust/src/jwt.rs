//! Reads a JWT (RFC 7519) without verifying it, which is the task of the node.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use data_encoding::BASE64URL_NOPAD;
use serde_json::Value;

/// The start of a usual JWT: `{"` and a letter, in Base64.
pub(crate) const JWT_PREFIX: &str = "eyJ";

/// Returns `true` if `token` has the form of a signed JWT with an expiry. It is not verified.
pub fn is_jwt(token: &str) -> bool {
    time_left(token).is_some()
}

/// Returns the time until `exp`, or zero if it has passed. `None` if `token` is not a JWT.
pub(crate) fn time_left(token: &str) -> Option<Duration> {
    let (_header, rest) = token.split_once('.')?;
    let (payload, _) = rest.split_once('.').filter(|(_, it)| !it.is_empty())?;
    let json = BASE64URL_NOPAD.decode(payload.as_bytes()).ok()?;
    let claims: Value = serde_json::from_slice(&json).ok()?;
    let expiry = Duration::try_from_secs_f64(claims["exp"].as_f64()?).ok()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    Some(expiry.saturating_sub(now.unwrap_or_default()))
}
