//! The value of `--rate-limit`.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;

use serde::Deserialize;

/// A rate limit of 1 to 1,000,000 requests per second, written as `100/s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct RateLimit(pub(crate) NonZeroU32);

/// The highest accepted rate limit. No node can serve more, so a higher value must be a typo.
const PER_SECOND_MAX: u32 = 1_000_000;

impl FromStr for RateLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = text.strip_suffix("/s").filter(|digits| {
            !digits.starts_with('0') && digits.bytes().all(|byte| byte.is_ascii_digit())
        });
        digits
            .and_then(|digits| digits.parse().ok())
            .filter(|per_second: &NonZeroU32| per_second.get() <= PER_SECOND_MAX)
            .map(Self)
            .ok_or_else(|| {
                format!(
                    "expected requests per second, 1/s to {PER_SECOND_MAX}/s, for example 100/s; omit it for no limit"
                )
            })
    }
}

impl TryFrom<String> for RateLimit {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/s", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_whole_number_per_second() {
        for text in ["1/s", "100/s", "1000000/s"] {
            assert_eq!(text.parse::<RateLimit>().unwrap().to_string(), text);
        }
        for wrong in [
            "",
            "/s",
            "100",
            "0/s",
            "007/s",
            "+1/s",
            "-1/s",
            "1.5/s",
            "100/m",
            "100 /s",
            "100/s ",
            "1000001/s",
            "99999999999/s",
        ] {
            let why = wrong.parse::<RateLimit>().unwrap_err();
            assert!(why.contains("for example 100/s"), "{wrong}: {why}");
        }
    }
}
