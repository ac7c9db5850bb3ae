//! Dates in JSON: RFC 3339, in UTC.

use jiff::civil::Date;
use jiff::{Timestamp, tz::Offset};

/// Describes the date formats that [`parse`] accepts, for error messages.
pub(crate) const DATE_FORMS: &str =
    "a date (2027-01-31, meaning midnight UTC) or a timestamp (2027-01-31T12:00:00Z)";

/// Parses a date or an RFC 3339 timestamp into Unix time, in ms.
pub fn parse(text: &str) -> Option<u64> {
    let moment = if text.len() == "2027-01-31".len() {
        let date: Date = text.parse().ok()?;
        Offset::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok()?
    } else {
        text.parse::<Timestamp>().ok()?
    };
    u64::try_from(moment.as_millisecond()).ok()
}

/// Formats a time like `2027-01-31T00:00:00Z`. Returns `None` after the year 9999.
pub(crate) fn format(wall_ms: u64) -> Option<String> {
    let moment = Timestamp::from_millisecond(i64::try_from(wall_ms).ok()?).ok()?;
    Some(moment.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_and_timestamps() {
        assert_eq!(parse("1970-01-02"), Some(86_400_000));
        assert_eq!(parse("1970-01-02T00:00:00.5+01:00"), Some(82_800_500));
        for wrong in [
            "",
            "tomorrow",
            "2027-02-30",
            "2027-1-1",
            "1969-12-31",
            "2027-01-31T12:00",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
        assert_eq!(format(86_400_500).unwrap(), "1970-01-02T00:00:00.5Z");
        assert_eq!(format(u64::MAX), None);
    }
}
