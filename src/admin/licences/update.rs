//! The flags of `evermind licences update`.

use std::str::FromStr;

use evermind_client::UpdateLicenceRequest;

use crate::cli::duration;

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub(super) struct Changes {
    /// New display name: 1 to 128 bytes without control characters
    #[arg(long)]
    #[arg(help = "New display name", long_help)]
    pub(super) name: Option<String>,
    /// New quota of acquire attempts per period, or `none` for unlimited
    #[arg(long, value_name = "N|none")]
    #[arg(help = "New quota of acquire attempts, or `none`", long_help)]
    quota: Option<Quota>,
    /// New expiry: 30d (from now), 2027-01-31 (at midnight UTC), 2027-01-31T12:00:00Z, or `never`
    #[arg(long, value_name = "TIME|never")]
    #[arg(help = "New end, such as 30d or 2027-01-31, or `never`", long_help)]
    expires: Option<Expiry>,
}

impl Changes {
    pub(super) fn update(&self) -> UpdateLicenceRequest {
        UpdateLicenceRequest {
            name: self.name.clone(),
            limit: self.quota.as_ref().map(|quota| quota.0),
            expires: self.expires.as_ref().map(|expiry| expiry.0.clone()),
            soft_fail: false,
        }
    }
}

#[derive(Debug, Clone)]
struct Quota(Option<u64>);

impl FromStr for Quota {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "none" => Ok(Self(None)),
            _ => match text.parse() {
                Ok(quota) => Ok(Self(Some(quota))),
                Err(_) => Err("use a whole number, or `none` for unlimited"),
            },
        }
    }
}

/// An expiry date, or `None` for never. The server validates the date.
#[derive(Debug, Clone)]
struct Expiry(Option<String>);

impl FromStr for Expiry {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "never" => Ok(Self(None)),
            _ => duration::parse_expiry(text).map(|date| Self(Some(date))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(clap::Parser)]
    struct Cli {
        #[command(flatten)]
        changes: Changes,
    }

    fn sent(flags: &[&str]) -> Option<String> {
        let words = ["evermind"].iter().chain(flags);
        let cli: Cli = clap::Parser::try_parse_from(words).ok()?;
        Some(serde_json::to_string(&cli.changes.update()).unwrap())
    }

    #[test]
    fn only_the_given_flags_are_sent() {
        for (flags, body) in [
            (&["--name", "none"][..], r#"{"name":"none"}"#),
            (&["--quota", "5"], r#"{"limit":5}"#),
            (
                &["--quota", "none", "--expires", "never"],
                r#"{"limit":null,"expires":null}"#,
            ),
            (&["--expires", "2027-01-31"], r#"{"expires":"2027-01-31"}"#),
        ] {
            assert_eq!(sent(flags).as_deref(), Some(body));
        }
        // An update without a change is a mistake.
        for flags in [&[][..], &["--quota", "never"], &["--quota", "-1"]] {
            assert_eq!(sent(flags), None, "{flags:?}");
        }
    }
}
