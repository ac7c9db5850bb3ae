//! Checks the URLs from which a token issuer's keys are fetched.

use std::net::IpAddr;

use http::Uri;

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
