//! Encodes replies.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::Write as _;

use crate::error::Error;

/// The version of RESP that a connection has chosen with `HELLO`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Protocol {
    #[default]
    Resp2 = 2,
    Resp3 = 3,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Reply {
    Status(Cow<'static, str>),
    Error(Error),
    Integer(i64),
    Bulk(Vec<u8>),
    Null,
    /// The reply of a transaction whose watched keys have changed.
    NullArray,
    Array(Vec<Reply>),
    /// In RESP2, an array of names and values.
    Map(Vec<(Vec<u8>, Reply)>),
    /// A message of a subscription. In RESP2, an array.
    Push(Vec<Reply>),
}

impl Reply {
    pub(crate) const OK: Self = Self::status("OK");

    pub(crate) const fn status(text: &'static str) -> Self {
        Self::Status(Cow::Borrowed(text))
    }

    /// Turns the error of a command in a script or a transaction into its reply. A
    /// [refusal](Error::is_refusal) stays an error, which ends the whole call.
    pub(crate) fn unless_refused(error: Error) -> Result<Self, Error> {
        if error.is_refusal() {
            return Err(error);
        }
        Ok(Self::Error(error))
    }

    pub(crate) fn map(entries: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Map(
            entries
                .into_iter()
                .map(|(name, value)| (name.into(), value))
                .collect(),
        )
    }

    /// Returns a bulk string.
    pub(crate) fn text(text: impl Display) -> Self {
        Self::Bulk(text.to_string().into_bytes())
    }

    pub(crate) fn encode(&self, protocol: Protocol, output: &mut Vec<u8>) {
        let is_resp3 = protocol == Protocol::Resp3;
        match self {
            Self::Status(status) => line(output, '+', status.replace(['\r', '\n'], " ")),
            Self::Error(error) => line(output, '-', error.to_string().replace(['\r', '\n'], " ")),
            Self::Integer(number) => line(output, ':', number),
            Self::Bulk(bytes) => bulk(output, bytes),
            Self::Null | Self::NullArray if is_resp3 => line(output, '_', ""),
            Self::Null => line(output, '$', -1),
            Self::NullArray => line(output, '*', -1),
            Self::Array(items) | Self::Push(items) => {
                let is_push = is_resp3 && matches!(self, Self::Push(_));
                line(output, if is_push { '>' } else { '*' }, items.len());
                for item in items {
                    item.encode(protocol, output);
                }
            }
            Self::Map(entries) => {
                if is_resp3 {
                    line(output, '%', entries.len());
                } else {
                    line(output, '*', 2 * entries.len());
                }
                for (name, value) in entries {
                    bulk(output, name);
                    value.encode(protocol, output);
                }
            }
        }
    }
}

fn line(output: &mut Vec<u8>, marker: char, text: impl Display) {
    write!(output, "{marker}{text}\r\n").expect("a vector accepts every write");
}

fn bulk(output: &mut Vec<u8>, bytes: &[u8]) {
    line(output, '$', bytes.len());
    output.extend_from_slice(bytes);
    output.extend_from_slice(b"\r\n");
}
