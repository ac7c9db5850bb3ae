//! The transport for survey, bootstrap and join requests.
//!
//! Each request has its own connection, with the usual handshake. The handshake verifies only the
//! cluster secret, because the node may not have an id yet.

pub(super) mod messages;
pub(super) mod survey;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use self::messages::{EnrolReply, EnrolRequest};
use super::auth::identity::Contact;
use super::codec::frame::{FrameError, FrameReader};
use super::codec::messages::{Kind, MessageError, decode};
use super::endpoint::PeerEndpoint;
use super::handshake::Handshake;
use super::inbound::unauthenticated::{UnauthenticatedConnection, UnauthenticatedConnections};
use super::limits::{
    CONNECTIONS_MAX, FRAME_BYTES_MAX, HANDSHAKE_FRAME_BYTES_MAX, UNAUTHENTICATED_CONNECTIONS_MAX,
    UNAUTHENTICATED_CONNECTIONS_PER_ADDRESS_MAX,
};
use super::outbound::{ConnectionError, dial};
use super::purpose::Purpose;
use super::transport::{Listen, PeerStream, Side};

/// Sends a request to the first IP address of `address` that completes a handshake, and waits up to
/// `within` for the reply. Also returns the node that replied.
pub(crate) async fn ask(
    endpoint: &PeerEndpoint,
    address: &str,
    request: &EnrolRequest,
    within: Duration,
) -> Result<(Contact, EnrolReply), ConnectionError> {
    let limit = endpoint.config.handshake.min(within);
    let (mut reader, mut writer, peer) = dial(endpoint, address, 0, Purpose::Enrol, limit).await?;
    Ok((peer, call(&mut reader, &mut writer, request, within).await?))
}

/// Sends a request on an authenticated connection, and waits up to `within` for the reply.
async fn call<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut FrameReader<R>,
    writer: &mut W,
    request: &EnrolRequest,
    within: Duration,
) -> Result<EnrolReply, ConnectionError> {
    let question = async {
        let failed = ConnectionError::Write;
        writer
            .write_all(&Kind::Call.with(request))
            .await
            .map_err(failed)?;
        writer.flush().await.map_err(failed)?;
        let frame = reader.next().await?.ok_or(ConnectionError::Closed)?;
        match Kind::split(frame)? {
            (Kind::Reply, body) => Ok(decode(&body)?),
            (other, _) => Err(MessageError::OutOfPlace(other).into()),
        }
    };
    let answered = timeout(within, question).await;
    answered.map_err(|_| ConnectionError::TooSlow(within))?
}

pub(super) async fn answer<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut FrameReader<R>,
    writer: &mut W,
    reply: impl AsyncFnOnce(EnrolRequest) -> EnrolReply,
) -> Result<(), AnswerError> {
    let Some(frame) = reader.next().await? else {
        return Ok(());
    };
    let request = match Kind::split(frame)? {
        (Kind::Call, body) => decode(&body)?,
        (other, _) => return Err(MessageError::OutOfPlace(other).into()),
    };
    let reply = reply(request).await;
    let written = async {
        writer.write_all(&Kind::Reply.with(&reply)).await?;
        writer.flush().await
    };
    written
        .await
        .map_err(|error| AnswerError::Frame(error.into()))
}

#[derive(Debug, thiserror::Error)]
pub(super) enum AnswerError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Message(#[from] MessageError),
}

/// Answers enrolment requests by calling `reply`, until `is_done` returns `true`. Rejects all other
/// connections. Used while this node belongs to no cluster.
pub(crate) async fn serve_questions(
    endpoint: &PeerEndpoint,
    listener: &mut dyn Listen,
    reply: impl Fn(EnrolRequest) -> EnrolReply,
    is_done: impl Fn() -> bool,
) {
    /// The pause after a failed accept, which usually means that no file descriptors are left.
    const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
    let reply = &reply;
    let serve = async |stream, slot: UnauthenticatedConnection| {
        let within = endpoint.config.handshake;
        let replaced = slot.replaced.clone();
        let served = tokio::select! {
            biased;
            served = timeout(within, serve_question(endpoint, stream, slot, reply)) => served,
            () = replaced.cancelled() => return,
        };
        if let Ok(Err(error)) = served {
            tracing::debug!(%error, "enrolment connection closed");
        }
    };
    let unauthenticated = Arc::new(UnauthenticatedConnections::new(
        UNAUTHENTICATED_CONNECTIONS_MAX,
        UNAUTHENTICATED_CONNECTIONS_PER_ADDRESS_MAX,
    ));
    let mut open = FuturesUnordered::new();
    while !is_done() {
        tokio::select! {
            biased;
            Some(()) = open.next() => {}
            accepted = listener.accept(), if open.len() < CONNECTIONS_MAX => {
                match accepted {
                    Ok((stream, from)) => open.push(serve(stream, unauthenticated.enter(from.ip()).0)),
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a peer");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                }
            }
        }
    }
}

async fn serve_question(
    endpoint: &PeerEndpoint,
    stream: PeerStream,
    slot: UnauthenticatedConnection,
    reply: &impl Fn(EnrolRequest) -> EnrolReply,
) -> Result<(), ConnectionError> {
    let wrapped = endpoint.wrap.wrap(stream, Side::Acceptor).await;
    let (stream, session) = wrapped.map_err(ConnectionError::Connect)?;
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = FrameReader::new(reader, HANDSHAKE_FRAME_BYTES_MAX);
    Handshake {
        endpoint,
        session,
        reader: &mut reader,
        writer: &mut writer,
    }
    .accept()
    .await?;
    slot.authenticated();
    reader.allow(FRAME_BYTES_MAX);
    let answered = answer(&mut reader, &mut writer, async |request| reply(request));
    answered.await.map_err(|error| match error {
        AnswerError::Frame(error) => error.into(),
        AnswerError::Message(error) => error.into(),
    })
}
