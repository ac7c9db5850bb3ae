//! The control connection: calls and their replies, in any order.

use std::time::Duration;

use bytes::Bytes;
use evermind_admission::RoundRobin;
use evermind_lock::command::LicenceId;
use tokio::time::timeout;

use super::connection::{OutboundProtocol, RequestSender};
use super::in_flight::{InFlight, InFlightRequest, NotOpened};
use crate::peer::codec::frame_writer::NotQueued;
use crate::peer::codec::messages::{
    Call, CallFrame, Kind, MessageError, Reply, ReplyFrame, decode,
};
use crate::peer::endpoint::PeerEndpoint;
use crate::peer::limits::{CALLS_IN_FLIGHT_MAX, LICENCE_CALLS_IN_FLIGHT_MAX};
use crate::peer::purpose::Purpose;

pub(in crate::peer) struct Control {
    requests: RequestSender,
    in_flight: InFlight<Reply>,
    licence_turns: RoundRobin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("too many calls are in flight")]
    Full,
    #[error("the connection was lost")]
    Lost,
    #[error("no reply in time")]
    TooSlow,
}

impl Control {
    pub(in crate::peer) async fn call(
        &self,
        call: Call,
        within: Duration,
    ) -> Result<Reply, CallError> {
        let request = self.send(call)?;
        match timeout(within, request.reply()).await {
            Ok(reply) => reply.ok_or(CallError::Lost),
            Err(_) => Err(CallError::TooSlow),
        }
    }

    /// Waits for the turn of `licence`, and then makes the RPC that `call` returns, if any. A licence
    /// has one RPC in flight, so clients cannot crowd out consensus or each other. `None` is the
    /// operator.
    pub(super) async fn call_in_turn(
        &self,
        licence: Option<LicenceId>,
        call: impl FnOnce() -> Option<Call>,
    ) -> Option<Reply> {
        let turn = self.licence_turns.acquire(licence).await;
        let request = self.send(call()?).ok()?;
        // The turn must last until the reply or the close, even if the caller gives up.
        let replied = tokio::spawn(async move {
            let reply = request.reply().await;
            drop(turn);
            reply
        });
        replied.await.ok().flatten()
    }

    /// Sends a best-effort RPC, without waiting for the reply or reporting errors.
    pub(in crate::peer) fn tell(&self, call: Call) {
        drop(self.send(call));
    }

    fn send(&self, call: Call) -> Result<InFlightRequest<Reply>, CallError> {
        let request = self.in_flight.open().map_err(|error| match error {
            NotOpened::Full => CallError::Full,
            NotOpened::Closed => CallError::Lost,
        })?;
        let id = request.id;
        let frame = Kind::Call.with(&CallFrame { id, call });
        // The queue holds everything that may be in flight.
        self.requests.try_send(frame).map_err(|error| match error {
            NotQueued::Full => CallError::Full,
            NotQueued::Closed => CallError::Lost,
        })?;
        Ok(request)
    }
}

impl OutboundProtocol for Control {
    const PURPOSE: Purpose = Purpose::Control;
    const QUEUE_FRAMES: usize = CALLS_IN_FLIGHT_MAX + 1;

    fn open(requests: RequestSender) -> Self {
        Self {
            requests,
            in_flight: InFlight::new(CALLS_IN_FLIGHT_MAX),
            licence_turns: RoundRobin::new(LICENCE_CALLS_IN_FLIGHT_MAX),
        }
    }

    fn on_open(&self, endpoint: &PeerEndpoint) {
        self.tell(Call::LeaderPreference(endpoint.leader_preference));
    }

    fn is_waiting(&self) -> bool {
        self.in_flight.is_waiting()
    }

    fn on_frame(&self, kind: Kind, body: Bytes) -> Result<(), MessageError> {
        if kind != Kind::Reply {
            return Err(MessageError::OutOfPlace(kind));
        }
        let ReplyFrame { id, reply } = decode(&body)?;
        self.in_flight.resolve(id, reply);
        Ok(())
    }

    fn on_close(&self) {
        self.in_flight.close();
    }
}
