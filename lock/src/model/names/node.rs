//! The syntax of node names.

use core::net::Ipv6Addr;

use crate::limits::NODE_NAME_BYTES_MAX;

/// Maximum length of a DNS label (RFC 1035, section 2.3.4).
const LABEL_BYTES_MAX: usize = 63;

/// Returns `true` for a DNS name or an IP address in lower case. Labels may contain `_`, as the
/// host names of containers do.
pub(super) fn is_node_name(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && !label.starts_with('-')
            && label.bytes().all(is_allowed)
    };
    text.len() <= NODE_NAME_BYTES_MAX
        && !text.bytes().any(|b| b.is_ascii_uppercase())
        && (text.split('.').all(is_label) || text.parse::<Ipv6Addr>().is_ok())
}

/// Returns the one spelling of a host that is stored: lower case, without a final dot, and for an
/// IPv6 address the form of RFC 5952 without brackets.
pub(super) fn canonical(host: &str) -> String {
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    match bare.unwrap_or(host).parse::<Ipv6Addr>() {
        Ok(address) => address.to_string(),
        Err(_) => host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_have_one_spelling() {
        for (host, name) in [
            ("a", "a"),
            ("A.Example.", "a.example"),
            ("app_db-1", "app_db-1"),
            ("10.0.0.1", "10.0.0.1"),
            ("[FD00:0::1]", "fd00::1"),
            ("::1", "::1"),
        ] {
            assert_eq!(canonical(host), name);
            assert!(is_node_name(name), "{name}");
        }
    }

    #[test]
    fn other_texts_are_not_names() {
        let (label, name) = ("a".repeat(64), "a.".repeat(126) + "bc");
        let short = [
            "", ".", "a..b", "a.", "A", "-a", "a b", "a:1", "*.a", "[::1]", "\u{e9}",
        ];
        for text in short.into_iter().chain([label.as_str(), name.as_str()]) {
            assert!(!is_node_name(text), "{text}");
        }
        assert!(is_node_name(&label[1..]) && is_node_name(&name[..253]));
    }
}
