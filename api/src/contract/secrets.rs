//! API keys and licence keys: random strings that are shown once and stored as hashes.
//!
//! A key is `evk_` or `evl_` and 58 lower-case base32 digits (RFC 4648): 256 random bits, and a
//! CRC-32 of the prefix and these bits. The checksum finds mistyped and incomplete keys without a
//! look-up. It is no proof that a key was ever issued.

use data_encoding::{Encoding, Specification};
use evermind_lock::command::KeyHash;
use sha2::{Digest as _, Sha256};
use std::sync::LazyLock;

use crate::limits::SECRET_BYTES_MAX;

/// The tenant of a cluster's first API key.
pub const BOOTSTRAP_TENANT: &str = "default";

/// The minimum length of an API key that an operator has chosen.
const CHOSEN_BYTES_MIN: usize = 16;
const RANDOM_BYTES: usize = 32;
/// The length of a key without its prefix: 36 bytes in base32.
const DIGITS: usize = 58;
const TENANT_BYTES: usize = 10;

static BASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut base32 = Specification::new();
    base32.symbols.push_str("abcdefghijklmnopqrstuvwxyz234567");
    base32.encoding().expect("the base32 alphabet is valid")
});

/// The kind of a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretKind {
    /// An API key (`evk_…`), which gives access to the locks of a tenant.
    ApiKey,
    /// A licence key (`evl_…`), which allows creating and deleting API keys.
    LicenceKey,
}

impl SecretKind {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            SecretKind::ApiKey => "evk_",
            SecretKind::LicenceKey => "evl_",
        }
    }

    fn name(self) -> &'static str {
        match self {
            SecretKind::ApiKey => "API key",
            SecretKind::LicenceKey => "licence key",
        }
    }

    /// Returns an error message if `text` has a wrong checksum or is a key of the other kind. Text
    /// in any other format returns `None`, because operators may choose their own API keys.
    pub fn fault(self, text: &str) -> Option<String> {
        let name = self.name();
        let other = match self {
            SecretKind::ApiKey => SecretKind::LicenceKey,
            SecretKind::LicenceKey => SecretKind::ApiKey,
        };
        if other.has_valid_checksum(text) {
            return Some(format!(
                "this is {} {}, but {} {name} is needed",
                other.article(),
                other.name(),
                self.article()
            ));
        }
        let digits = text.strip_prefix(self.prefix())?;
        (digits.len() == DIGITS && !self.has_valid_checksum(text))
            .then(|| format!("the {name} is mistyped: its checksum is wrong; copy it again"))
    }

    /// Returns text to append to the "unknown key" error: a hint if the key looks truncated, else
    /// "".
    pub(crate) fn advice(self, text: &str) -> &'static str {
        let cut = text
            .strip_prefix(self.prefix())
            .is_some_and(|digits| digits.len() < DIGITS);
        if cut { "; it is incomplete" } else { "" }
    }

    fn article(self) -> &'static str {
        match self {
            SecretKind::ApiKey => "an",
            SecretKind::LicenceKey => "a",
        }
    }

    fn has_valid_checksum(self, text: &str) -> bool {
        let bytes = text
            .strip_prefix(self.prefix())
            .and_then(|digits| BASE32.decode(digits.as_bytes()).ok());
        let Some(bytes) = bytes.filter(|bytes| bytes.len() == RANDOM_BYTES + 4) else {
            return false;
        };
        let (random, check) = bytes.split_at(RANDOM_BYTES);
        check == self.checksum(random)
    }

    fn checksum(self, random: &[u8]) -> [u8; 4] {
        let mut crc = crc32fast::Hasher::new();
        crc.update(self.prefix().as_bytes());
        crc.update(random);
        crc.finalize().to_be_bytes()
    }
}

/// A key in plain text. Not `Debug`, so that it cannot get into a log by accident.
pub struct Secret(String);

impl Secret {
    /// Generates a key with 256 random bits and a checksum.
    ///
    /// # Errors
    /// If the kernel provides no random bits.
    pub fn new(kind: SecretKind) -> Result<Self, getrandom::Error> {
        let mut bytes = vec![0; RANDOM_BYTES];
        getrandom::fill(&mut bytes)?;
        let check = kind.checksum(&bytes);
        bytes.extend_from_slice(&check);
        Ok(Self(format!("{}{}", kind.prefix(), BASE32.encode(&bytes))))
    }

    /// Returns the key in plain text. Show it only once.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Returns the SHA-256 hash under which the key is stored.
    pub fn hash(&self) -> KeyHash {
        hash(self.0.as_bytes())
    }
}

/// Returns `true` if `text` has the syntax of a key or token: 1 to 256 visible ASCII characters.
pub(crate) fn is_secret(text: &[u8]) -> bool {
    (1..=SECRET_BYTES_MAX).contains(&text.len()) && text.iter().all(u8::is_ascii_graphic)
}

/// Returns an error message unless an operator may choose `text` as an API key: 16 to 256 visible
/// ASCII characters, and no mistyped generated key. The message does not quote `text`.
pub fn chosen_key_fault(text: &str) -> Option<String> {
    if text.len() >= CHOSEN_BYTES_MIN && is_secret(text.as_bytes()) {
        return SecretKind::ApiKey.fault(text);
    }
    Some(format!(
        "the API key must be {CHOSEN_BYTES_MIN} to {SECRET_BYTES_MAX} visible ASCII characters"
    ))
}

/// Returns the SHA-256 hash under which a key is stored.
pub fn hash(text: &[u8]) -> KeyHash {
    KeyHash(Sha256::digest(text).into())
}

/// Generates a tenant id for a licence that was created without one.
pub(crate) fn new_tenant() -> Result<String, getrandom::Error> {
    let mut bytes = [0; TENANT_BYTES];
    getrandom::fill(&mut bytes)?;
    Ok(format!("id-{}", BASE32.encode(&bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_is_valid_and_unique() {
        for kind in [SecretKind::ApiKey, SecretKind::LicenceKey] {
            let first = Secret::new(kind).unwrap();
            let second = Secret::new(kind).unwrap();
            assert_ne!(first.text(), second.text());
            assert_eq!(first.text().len(), 4 + DIGITS);
            assert!(kind.has_valid_checksum(first.text()));
            assert_eq!(kind.fault(first.text()), None);
        }
    }

    #[test]
    fn every_mistyped_character_is_found() {
        let key = Secret::new(SecretKind::ApiKey).unwrap();
        for at in 4..key.text().len() {
            let mut typed = key.text().as_bytes().to_vec();
            for byte in *b"abcdefghijklmnopqrstuvwxyz234567A0-" {
                if typed[at] == byte {
                    continue;
                }
                let was = std::mem::replace(&mut typed[at], byte);
                let text = String::from_utf8(typed.clone()).unwrap();
                let fault = SecretKind::ApiKey.fault(&text).unwrap();
                assert!(fault.contains("mistyped"), "{text}");
                typed[at] = was;
            }
        }
    }

    #[test]
    fn swapped_characters_are_found() {
        let key = Secret::new(SecretKind::LicenceKey).unwrap();
        for at in 4..key.text().len() - 1 {
            let mut typed = key.text().as_bytes().to_vec();
            typed.swap(at, at + 1);
            let text = String::from_utf8(typed).unwrap();
            let changed = text != key.text();
            assert_eq!(SecretKind::LicenceKey.fault(&text).is_some(), changed);
        }
    }

    #[test]
    fn a_key_of_the_other_kind_is_named() {
        let licence = Secret::new(SecretKind::LicenceKey).unwrap();
        let fault = SecretKind::ApiKey.fault(licence.text()).unwrap();
        assert_eq!(fault, "this is a licence key, but an API key is needed");
    }

    #[test]
    fn a_key_chosen_by_an_operator_can_be_valid() {
        let hex = format!("evk_{}", "0123456789abcdef".repeat(4));
        for own in ["sixteen-chars-ok", hex.as_str()] {
            assert_eq!(SecretKind::ApiKey.fault(own), None);
        }
    }
}
