//! Duration parsing and formatting. A duration needs a unit (`30s`, `10m`): the API counts
//! milliseconds but users mean seconds, and a lease 1,000 times too short would still be granted.

use std::time::Duration;

pub(crate) use evermind_client::format_ms as show;

/// Parses a time, or `forever` as [`Duration::MAX`].
pub(crate) fn parse_or_forever(text: &str) -> Result<Duration, String> {
    if text == "forever" {
        return Ok(Duration::MAX);
    }
    humantime::parse_duration(text)
        .map_err(|error| format!("expected a time or `forever`: {error}"))
}

/// Converts to whole milliseconds, the unit of the API. Saturates at `u64::MAX`.
pub(crate) fn as_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_unit() {
        for (text, ms) in [
            ("0", Some(0)),
            ("1500ms", Some(1_500)),
            ("30s", Some(30_000)),
            ("10m", Some(600_000)),
            ("24h", Some(86_400_000)),
            ("1500", None),
            ("", None),
            ("s", None),
            ("-1s", None),
            ("18446744073709551615h", None),
        ] {
            let duration = humantime::parse_duration(text);
            assert_eq!(duration.ok().map(as_ms), ms, "{text}");
        }
        let error = humantime::parse_duration("1500").unwrap_err().to_string();
        assert!(error.contains("1500ms"), "{error}");
    }
}
