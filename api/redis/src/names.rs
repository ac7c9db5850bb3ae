//! Translates the names of Redis keys into locks and receipts.

use aws_lc_rs::digest::{SHA256, digest};
use evermind_lock::conditional::{ReceiptId, Target};
use evermind_lock::names::{Key, NameError};

use crate::error::Error;
use crate::resp::integer;

/// The start of the channel on which Redisson's waiters expect a lock's release.
pub(crate) const LOCK_CHANNEL: &[u8] = b"redisson_lock__channel:";
/// The start of the key under which Redisson records an unlock.
const RECEIPT: &[u8] = b"redisson_unlock_latch:";

/// Parses the argument of `SELECT`.
pub(crate) fn database(word: &[u8]) -> Result<u16, Error> {
    u16::try_from(integer(word)?).map_err(|_| Error::invalid("DB index is out of range"))
}

/// Returns the key of the lock `name`. Above database 0, it gets the prefix `db<number>:`.
pub(crate) fn lock_key(database: u16, name: &[u8]) -> Result<Key, Error> {
    let text = std::str::from_utf8(name).map_err(|_| NameError::Key);
    let key = text.and_then(|text| match database {
        0 => Key::new(text),
        database => Key::new(&format!("db{database}:{text}")),
    });
    key.map_err(|error| Error::Limit(format!("the key of a lock {error}")))
}

/// Returns the lock or the receipt that the Redis key `name` stands for, given the `prefix` of the API
/// key.
pub(crate) fn target(database: u16, prefix: &str, name: &[u8]) -> Result<Target, Error> {
    let Some(lock) = lock_of_receipt(name) else {
        return lock_key(database, name).map(Target::from);
    };
    // The locks `a` and `{a}` have the same receipts, and the API key may allow only one of them.
    let bare = lock_key(database, without_added_braces(lock).unwrap_or(lock))?;
    let key = if bare.as_str().starts_with(prefix) {
        bare
    } else {
        lock_key(database, lock)?
    };
    let hash = digest(&SHA256, name);
    let id = hash.as_ref().first_chunk().expect("a SHA-256 has 32 bytes");
    Ok(Target {
        key,
        receipt: Some(ReceiptId(*id)),
    })
}

/// Returns the middle of `redisson_unlock_latch:{lock}:id`. Redisson omits the braces if the lock has
/// its own.
fn lock_of_receipt(name: &[u8]) -> Option<&[u8]> {
    let rest = name.strip_prefix(RECEIPT)?;
    Some(&rest[..rest.iter().rposition(|byte| *byte == b':')?])
}

/// Returns the name inside `{name}`, if Redisson may have added those braces. It adds them only to a
/// name that has none.
pub(crate) fn without_added_braces(name: &[u8]) -> Option<&[u8]> {
    let inner = name.strip_prefix(b"{")?.strip_suffix(b"}")?;
    (!inner.contains(&b'{')).then_some(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_belongs_to_its_lock() {
        for (name, lock) in [
            ("redisson_unlock_latch:{a:b}:1f", Some("a:b")),
            (
                "redisson_unlock_latch:user:{7}:job:1f",
                Some("user:{7}:job"),
            ),
            ("redisson_unlock_latch:{a}{b}:1f", Some("{a}{b}")),
            ("redisson_unlock_latch:1f", None),
            ("job:1f", None),
        ] {
            let found = target(0, "", name.as_bytes()).unwrap();
            assert_eq!(found.receipt.map(|_| found.key.as_str()), lock);
        }
        let braced = target(0, "{crt:", b"redisson_unlock_latch:{crt:a}:1f").unwrap();
        assert_eq!(braced.key.as_str(), "{crt:a}");
    }
}
