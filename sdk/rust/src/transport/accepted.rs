//! The response to a request with `Prefer: respond-async` (RFC 7240).

use evermind_protocol::Code;
use evermind_protocol::headers::{PREFERENCE_APPLIED, RESPOND_ASYNC};
use http::{Response, StatusCode};
use serde::Deserialize;

use super::reply::TransportError;

/// The members that only an error has.
#[derive(Deserialize)]
struct Refusal {
    code: Option<String>,
    status: Option<u16>,
}

pub(super) fn is_acceptance<B>(response: &Response<B>) -> bool {
    let applied = response.headers().get(PREFERENCE_APPLIED);
    response.status() == StatusCode::ACCEPTED && applied.is_some_and(|it| it == RESPOND_ASYNC)
}

/// Returns the status that the body of a 202 would have had without the preference.
pub(super) fn final_status(body: &[u8]) -> Result<u16, TransportError> {
    // Each result of a batch has its own status.
    if body.trim_ascii_start().starts_with(b"[") {
        return Ok(200);
    }
    let Ok(Refusal { code, status }) = serde_json::from_slice(body) else {
        let why = "the response ended without the outcome";
        return Err(TransportError::Broken(why.to_owned()));
    };
    Ok(match (code, status) {
        (None, _) => 200,
        (_, Some(status @ 400..)) => status,
        (Some(code), _) => Code::from(code.as_str()).row().status,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_determines_the_status() {
        for (body, status) in [
            (r#"{"released":true,"message":null}"#, Some(200)),
            (r#"[{"status":409,"body":{}}]"#, Some(200)),
            (r#"{"code":"outcome_unknown"}"#, Some(504)),
            (r#"{"code":"of_a_later_version","status":409}"#, Some(409)),
            (r#"{"released":"#, None),
            ("", None),
        ] {
            assert_eq!(final_status(body.as_bytes()).ok(), status, "{body}");
        }
    }
}
