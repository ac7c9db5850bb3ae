//! The text form of the ids of licences (`lic_7`), API keys (`key_12`) and sessions (`evs_0f…`),
//! and of the public names of sessions (`ses_7`).

use data_encoding::HEXLOWER;
use evermind_lock::command::{KeyId, LicenceId, SessionId};
use evermind_lock::names::Key;

pub(super) const SESSION_PREFIX: &str = "evs_";

pub(crate) fn key_id(KeyId(number): KeyId) -> String {
    format!("key_{number}")
}

pub(crate) fn licence_id(LicenceId(number): LicenceId) -> String {
    format!("lic_{number}")
}

pub(crate) fn parse_key_id(text: &str) -> Option<KeyId> {
    number(text, "key_").map(KeyId)
}

pub(crate) fn parse_licence_id(text: &str) -> Option<LicenceId> {
    number(text, "lic_").map(LicenceId)
}

pub(crate) fn session_name(number: u64) -> String {
    format!("ses_{number}")
}

pub(crate) fn parse_session_name(text: &str) -> Option<u64> {
    number(text, "ses_")
}

fn number(text: &str, prefix: &str) -> Option<u64> {
    let digits = text.strip_prefix(prefix)?;
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit()) && !digits.starts_with('0');
    digits.parse().ok().filter(|_| plain)
}

pub(crate) fn session_text(SessionId(id): SessionId) -> String {
    format!("{SESSION_PREFIX}{}", HEXLOWER.encode(&id))
}

pub(crate) fn parse_session(text: &str) -> Option<SessionId> {
    let digits = text.strip_prefix(SESSION_PREFIX)?;
    let bytes = HEXLOWER.decode(digits.as_bytes()).ok()?;
    bytes.try_into().ok().map(SessionId)
}

/// Returns the cursor of the page after this key. It is opaque to clients.
pub(crate) fn cursor(after: &Key) -> String {
    HEXLOWER.encode(after.as_str().as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_has_one_id() {
        let id = SessionId([0xab; 16]);
        assert_eq!(parse_session(&session_text(id)), Some(id));
        for wrong in ["", "evs_", "evs_AB", "abababababababababababababababab"] {
            assert_eq!(parse_session(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn each_licence_and_each_key_has_one_id() {
        assert_eq!(parse_key_id(&key_id(KeyId(12))), Some(KeyId(12)));
        assert_eq!(parse_key_id("lic_12"), None);
        let id = LicenceId(7);
        assert_eq!(parse_licence_id(&licence_id(id)), Some(id));
        for wrong in [
            "",
            "7",
            "lic_",
            "lic_07",
            "lic_+7",
            "lic_-1",
            "lic_99999999999999999999",
        ] {
            assert_eq!(parse_licence_id(wrong), None, "{wrong}");
        }
    }
}
