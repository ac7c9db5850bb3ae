//! The errors of outbound connections.

use std::io;
use std::time::Duration;

use crate::peer::codec::frame::FrameError;
use crate::peer::codec::messages::MessageError;
use crate::peer::handshake::HandshakeError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error("the peer's address is unknown")]
    NoAddress,
    #[error("{0}")]
    Dns(io::Error),
    #[error("{error} (DNS resolves {address} to {target})")]
    Resolved {
        address: String,
        target: String,
        error: Box<Self>,
    },
    #[error("no connection within {0:?}")]
    TooSlow(Duration),
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the peer violated the protocol: {0}")]
    Message(#[from] MessageError),
    #[error("cannot write: {0}")]
    Write(io::Error),
    #[error("closed by the peer")]
    Closed,
    #[error("nothing received for {0:?}")]
    Silent(Duration),
}

impl ConnectionError {
    /// Returns `true` if the peer's machine has answered the attempt to connect with a reset.
    pub(super) fn is_refusal(&self) -> bool {
        match self {
            Self::Connect(error) => error.kind() == io::ErrorKind::ConnectionRefused,
            Self::Resolved { error, .. } => error.is_refusal(),
            _ => false,
        }
    }
}
