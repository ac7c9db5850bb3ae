//! Warnings in the application's log.

/// Logs `text`, which may quote a response, so that it cannot forge lines or control a terminal.
pub(super) fn warn(text: &str) {
    tracing::warn!("{}", printable(text));
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_has_no_control_characters() {
        assert_eq!(printable("\"ü\"\r\n\x1b[2J"), "\"ü\"   [2J");
    }
}
