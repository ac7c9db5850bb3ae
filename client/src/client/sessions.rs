//! Sessions: locks that last as long as their client gives signs of life.

use std::time::Duration;

use evermind_protocol::{Code, Session, SessionIdRequest, SessionRequest};
use http::Method;

use super::{Call, Client, parse};
use crate::error::Error;
use crate::response::Response;

impl Client {
    /// Opens a session, which ends `ttl` (1 s to 24 h) after the last sign of life. `owner` is what others see of its
    /// locks.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use evermind_client::{AcquireRequest, Client, Error};
    ///
    /// # async fn run(client: Client) -> Result<(), Error> {
    /// let session = client.open_session(Duration::from_secs(15), None).await?.value;
    /// for shard in ["shard-1", "shard-2"] {
    ///     client.acquire(&AcquireRequest::in_session(shard, &session.id)).await?;
    /// }
    /// // One request every 5 s keeps both.
    /// client.keep_session(&session.id).await?;
    /// client.close_session(&session.id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Code::LimitReached`] if the identity has too many sessions.
    pub async fn open_session(
        &self,
        ttl: Duration,
        owner: Option<&str>,
    ) -> Result<Response<Session>, Error> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let request: SessionRequest = SessionRequest {
            ttl_ms,
            owner: owner.map(str::to_owned),
            ..SessionRequest::default()
        };
        let open = || self.operation("/v1/sessions", &request);
        match open().await {
            // A response was lost, and its session has ended or is unknown. Nobody has its id, so another does as well.
            Err(error)
                if matches!(
                    error.code(),
                    Some(Code::SessionNotFound | Code::OutcomeUnknown)
                ) =>
            {
                open().await
            }
            opened => opened,
        }
    }

    /// Gives a sign of life: from now on the session lasts for its whole time again.
    ///
    /// # Errors
    ///
    /// [`Code::SessionNotFound`] if it is over, and all its locks with it.
    pub async fn keep_session(&self, id: &str) -> Result<Response<Session>, Error> {
        let call = session_call("/v1/sessions/keepalive", id);
        let kept: Response<Session> = parse(self.send(call, None).await?)?;
        if kept.value.prefer_other_node {
            self.nodes.move_on();
        }
        Ok(kept)
    }

    /// Ends a session. Its locks are free from then on. Returns `false` if it was over already, or never existed.
    pub async fn close_session(&self, id: &str) -> Result<bool, Error> {
        let call = session_call("/v1/sessions/close", id);
        match self.execute(call).await {
            Err(error) if error.code() == Some(&Code::SessionNotFound) => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }
}

/// The id is a secret, so it goes into the body: proxies log paths.
fn session_call(path: &str, id: &str) -> Call {
    Call::new(Method::POST, path).json(&SessionIdRequest {
        session: id.to_owned(),
        soft_fail: false,
    })
}
