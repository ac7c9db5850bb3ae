//! Keeps secrets out of errors. A proxy or another server may repeat the request in its response.

use bytes::Bytes;
use evermind_text::path::{REDACTED, SECRET_BYTES_MIN};
use http::HeaderValue;
use serde_json::Value;

use crate::jwt::JWT_PREFIX;

/// The prefixes of API keys, licence keys and session ids.
const PREFIXES: [&str; 3] = ["evk_", "evl_", "evs_"];

/// The parts of a request that may have a secret without a prefix, which an operator has chosen.
#[derive(Clone, Default)]
pub(crate) struct Secrets {
    pub(super) authorization: Option<HeaderValue>,
    /// The body of a request to `/api-key`.
    pub(super) body: Option<Bytes>,
}

impl Secrets {
    /// Replaces the secrets of the request in `text`, and everything that has the form of a secret.
    pub(crate) fn redact(&self, text: &str) -> String {
        let header = self.authorization.as_ref();
        let bearer = header.and_then(|header| header.to_str().ok()?.strip_prefix("Bearer "));
        let body = self.body.as_deref().and_then(parse).unwrap_or_default();
        let mut text = text.to_owned();
        for secret in bearer.into_iter().chain(body["apiKey"].as_str()) {
            if secret.len() >= SECRET_BYTES_MIN {
                let in_json = secret.replace('\\', r"\\").replace('"', "\\\"");
                text = text.replace(&in_json, REDACTED).replace(secret, REDACTED);
            }
        }
        PREFIXES.iter().fold(redact_jwts(text), |text, prefix| {
            redact_prefixed(&text, prefix)
        })
    }

    /// Redacts the body of an error response. A success is the caller's data, and stays unchanged.
    pub(crate) fn redact_body(&self, status: u16, body: Bytes) -> Bytes {
        if matches!(status, 200 | 201) {
            return body;
        }
        // JSON can escape any character of a secret. Writing it again leaves one form.
        let json = body.contains(&b'\\').then(|| parse(&body)).flatten();
        let text = json.map_or_else(
            || String::from_utf8_lossy(&body),
            |json| json.to_string().into(),
        );
        let redacted = self.redact(&text);
        if redacted == text {
            body
        } else {
            redacted.into()
        }
    }
}

/// Returns the `Authorization` header, or `None` if `secret` is empty or cannot be sent.
pub(crate) fn bearer(secret: &str) -> Option<HeaderValue> {
    let text = (!secret.trim().is_empty()).then(|| format!("Bearer {secret}"))?;
    let mut authorization = HeaderValue::from_str(&text).ok()?;
    authorization.set_sensitive(true);
    Some(authorization)
}

fn parse(json: &[u8]) -> Option<Value> {
    serde_json::from_slice(json).ok()
}

fn redact_jwts(mut text: String) -> String {
    let is_outside = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_' | '.');
    let mut from = 0;
    while let Some(start) = text[from..].find(JWT_PREFIX).map(|offset| from + offset) {
        let word = text[start..].split(is_outside).next().unwrap_or_default();
        from = start + word.len();
        if word.len() >= SECRET_BYTES_MIN && word.matches('.').count() >= 2 {
            text.replace_range(start..from, REDACTED);
            from = start + REDACTED.len();
        }
    }
    text
}

fn redact_prefixed(text: &str, prefix: &str) -> String {
    let mut parts = text.split(prefix);
    let mut redacted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
        let is_secret = part.len() - rest.len() >= SECRET_BYTES_MIN;
        redacted.extend(if is_secret {
            [REDACTED, rest]
        } else {
            [prefix, part]
        });
    }
    redacted
}
