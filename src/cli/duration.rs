//! Duration parsing and formatting. A duration needs a unit (`30s`, `10m`): the API counts
//! milliseconds but users mean seconds, and a lease 1,000 times too short would still be granted.

use std::time::Duration;

/// Converts to whole milliseconds, the unit of the API. Saturates at `u64::MAX`.
pub(crate) fn as_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats milliseconds compactly: `850ms`, `12.3s`, `2m05s`, `1h00m`.
pub(crate) fn show(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms}ms"),
        1_000..60_000 => format!("{}.{}s", ms / 1_000, ms % 1_000 / 100),
        60_000..3_600_000 => format!("{}m{:02}s", ms / 60_000, ms % 60_000 / 1_000),
        _ => format!("{}h{:02}m", ms / 3_600_000, ms % 3_600_000 / 60_000),
    }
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

    #[test]
    fn durations_are_shown_short() {
        for (ms, text) in [
            (0, "0ms"),
            (999, "999ms"),
            (12_345, "12.3s"),
            (125_000, "2m05s"),
            (3_660_000, "1h01m"),
        ] {
            assert_eq!(show(ms), text);
        }
    }
}
