//! The wire format: RESP2 and RESP3 (<https://redis.io/docs/latest/develop/reference/protocol-spec/>).

mod reply;
mod request;

pub(crate) use reply::{Protocol, Reply};
pub(crate) use request::{COMMAND_BYTES_MAX, Frame, ProtocolError, WORDS_MAX, integer, is, parse};
