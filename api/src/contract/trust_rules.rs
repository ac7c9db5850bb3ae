//! Converts trust rules between JSON and the state machine's type.

use std::net::IpAddr;

use ::evermind_protocol as protocol;
use evermind_lock::limits::{CLAIMS_PER_TRUST_RULE_MAX, KEY_SOURCE_BYTES_MAX};
use evermind_lock::names::TrustText;
use evermind_lock::trust_rule::{KeySource, Pattern, TrustRule};
use http::Uri;

use super::key_set::KeySet;
use super::problem::Problem;
use crate::outbound::roots;

/// Validates a trust rule as a node would, without contacting its issuer.
///
/// # Errors
/// `invalid_request`, whose detail names the field.
pub fn check_trust_rule(rule: &protocol::TrustRule) -> Result<(), Problem> {
    trust_rule(rule).map(drop)
}

pub(crate) fn trust_rule(rule: &protocol::TrustRule) -> Result<TrustRule, Problem> {
    if rule.claims.len() > CLAIMS_PER_TRUST_RULE_MAX {
        let detail = format!("claims must have at most {CLAIMS_PER_TRUST_RULE_MAX} entries");
        return Err(Problem::invalid(detail));
    }
    if rule.audience.contains('*') {
        return Err(Problem::invalid("audience must be exact, without `*`"));
    }
    let claims = rule.claims.iter().map(|(name, value)| {
        let name = text("the name of a claim", name)?;
        let value = pattern(&format!("the claim `{name}`"), value)?;
        Ok::<_, Problem>((name, value))
    });
    Ok(TrustRule {
        issuer: text("issuer", &rule.issuer)?,
        audience: text("audience", &rule.audience)?,
        subject: pattern("subject", &rule.subject)?,
        claims: claims.collect::<Result<_, _>>()?,
        keys: key_source(rule).map_err(Problem::invalid)?,
    })
}

fn text(field: &str, text: &str) -> Result<TrustText, Problem> {
    TrustText::new(text).map_err(|error| Problem::invalid_name(field, &error))
}

fn pattern(field: &str, text: &str) -> Result<Pattern, Problem> {
    Pattern::try_from(text.to_owned()).map_err(|error| Problem::invalid(format!("{field} {error}")))
}

fn key_source(rule: &protocol::TrustRule) -> Result<KeySource, String> {
    let fault = match (&rule.jwks, &rule.ca) {
        (Some(_), Some(_)) => "ca is only for discovery: leave it out, or leave out jwks",
        // The licence's team can read its rules.
        (Some(text), None) | (None, Some(text)) if text.contains("PRIVATE KEY") => {
            "ca and jwks must not contain a private key"
        }
        (Some(jwks), None) if jwks.len() > KEY_SOURCE_BYTES_MAX => {
            "jwks must have at most 16 KiB: remove white space and the members `x5c`"
        }
        (Some(jwks), None) => match KeySet::parse(jwks.as_bytes()) {
            Ok(_) => return Ok(KeySource::Inline(jwks.clone())),
            Err(fault) => return Err(format!("jwks {fault}")),
        },
        _ if secure_url(&rule.issuer).is_none() || rule.issuer.contains(['?', '#', '@']) => {
            "issuer must be an https URL without a query or a user name, unless jwks has its keys"
        }
        (None, Some(ca)) if ca.len() > KEY_SOURCE_BYTES_MAX => {
            "ca must have at most 16 KiB: keep only the CA of the issuer"
        }
        (None, Some(ca)) if roots(ca.as_bytes()).is_err() => {
            "ca must be certificates in PEM format"
        }
        (None, ca) => return Ok(KeySource::Discovery { ca: ca.clone() }),
    };
    Err(fault.to_owned())
}

pub(super) fn trust_rule_info(rule: &TrustRule) -> protocol::TrustRule {
    let (ca, jwks) = match &rule.keys {
        KeySource::Discovery { ca } => (ca.clone(), None),
        KeySource::Inline(jwks) => (None, Some(jwks.clone())),
    };
    let claims = rule.claims.iter();
    protocol::TrustRule {
        issuer: rule.issuer.to_string(),
        audience: rule.audience.to_string(),
        subject: rule.subject.to_string(),
        claims: claims
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect(),
        ca,
        jwks,
    }
}

/// Returns `url` if keys may be fetched from it: with TLS, or from this machine.
pub(crate) fn secure_url(url: &str) -> Option<Uri> {
    let url: Uri = url.parse().ok()?;
    let scheme = url.scheme_str()?;
    (scheme == "https" || scheme == "http" && is_loopback(&url)).then_some(url)
}

pub(crate) fn is_loopback(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_own = |ip: IpAddr| ip.to_canonical().is_loopback() || ip.is_unspecified();
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(is_own)
}
