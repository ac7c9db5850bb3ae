//! The layout of a Redis value in the value of a grant.
//!
//! The first byte is `s` for a string, and `h` for a hash. It is in upper case once the value of
//! the grant has been replaced. A hash continues with the length of its field, as a big-endian
//! `u16`, the field, and the field's value.

use evermind_lock::names::LockValue;

use crate::error::Error;

/// Maximum bytes in a string, or in the field and the value of a hash.
const DATA_BYTES_MAX: usize = 1_024;

/// A Redis value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Data<'a> {
    String(&'a [u8]),
    Hash { field: &'a [u8], value: &'a [u8] },
}

impl<'a> Data<'a> {
    pub(crate) fn decode(stored: &'a LockValue) -> Self {
        match stored.as_bytes() {
            [b'h' | b'H', high, low, rest @ ..] => {
                let field_len = usize::from(u16::from_be_bytes([*high, *low]));
                let (field, value) = rest.split_at(field_len.min(rest.len()));
                Self::Hash { field, value }
            }
            bytes => Self::String(bytes.get(1..).unwrap_or_default()),
        }
    }

    /// Fails if the value is too long for a lock.
    pub(crate) fn checked(self) -> Result<Self, Error> {
        let len = match self {
            Self::String(text) => text.len(),
            Self::Hash { field, value } => field.len() + value.len(),
        };
        if len > DATA_BYTES_MAX {
            let message = format!("the value of a lock must be at most {DATA_BYTES_MAX} bytes");
            return Err(Error::Limit(message));
        }
        Ok(self)
    }

    /// Encodes the value for a grant that has had the value `earlier`, or for a new grant.
    pub(crate) fn encode(self, earlier: Option<&LockValue>) -> Result<LockValue, Error> {
        let mut bytes = match self.checked()? {
            Self::String(text) => [b"s", text].concat(),
            Self::Hash { field, value } => {
                let field_len = u16::try_from(field.len()).expect("the length is checked");
                [b"h", &field_len.to_be_bytes()[..], field, value].concat()
            }
        };
        if earlier
            .is_some_and(|old| is_replaced(old) || Data::decode(old).holder() != self.holder())
        {
            bytes[0].make_ascii_uppercase();
        }
        Ok(LockValue::new(&bytes).expect("a lock has room for the header"))
    }

    /// Returns the part that names the holder: the string, or the field.
    pub(crate) fn holder(self) -> &'a [u8] {
        match self {
            Self::String(holder) | Self::Hash { field: holder, .. } => holder,
        }
    }
}

/// Returns `true` if the grant with this value has named another holder before.
pub(crate) fn is_replaced(stored: &LockValue) -> bool {
    stored
        .as_bytes()
        .first()
        .is_some_and(u8::is_ascii_uppercase)
}
