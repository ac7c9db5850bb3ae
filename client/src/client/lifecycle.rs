//! Creates a client from the environment, and closes it.

use std::time::Duration;

use super::Client;
use crate::error::Error;

/// The nodes that `evermind dev` starts.
const DEV_URLS: &str = "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603";
/// The time limit for releasing a guard or closing a session. Both expire without a response.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Creates a client from the variables that `evermind dev` prints. Empty variables count as
    /// unset.
    ///
    /// | variable | value |
    /// | --- | --- |
    /// | `EVERMIND_BASE_URL` | comma-separated endpoints; by default the nodes of `evermind dev` |
    /// | `EVERMIND_API_KEY`, or else `EVERMIND_API_KEY_FILE` | the API key, or a file with it |
    /// | `EVERMIND_CA_FILE` | CA certificates (PEM); by default the system's trust store |
    ///
    /// # Errors
    ///
    /// [`Error::Environment`] if there is no API key or a file cannot be read, and the errors of
    /// [`Client::new`] and [`Client::with_ca`].
    pub fn from_env() -> Result<Self, Error> {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    pub(super) fn from_variables(read: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let variable = |name: &str| read(name).filter(|value| !value.is_empty());
        let file = |name: &str| {
            let text = variable(name).map(std::fs::read_to_string).transpose();
            text.map_err(|error| Error::Environment(format!("cannot read {name}: {error}")))
        };
        let api_key = match variable("EVERMIND_API_KEY") {
            Some(api_key) => api_key,
            None => file("EVERMIND_API_KEY_FILE")?
                .ok_or_else(|| Error::Environment("EVERMIND_API_KEY is not set".to_owned()))?,
        };
        let urls = variable("EVERMIND_BASE_URL").unwrap_or_else(|| DEV_URLS.to_owned());
        let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
        let client = Self::new(urls, api_key.trim())?;
        match file("EVERMIND_CA_FILE")? {
            Some(pem) => client.with_ca(pem.as_bytes()),
            None => Ok(client),
        }
    }

    /// Closes this client and all its clones. Their calls fail with [`Error::Closed`]. Their guards
    /// and sessions signal a loss and are released, so stop using the protected resources first.
    ///
    /// Waits about 2 s at most for all releases, including dropped guards and cancelled
    /// acquires.
    pub async fn close(&self) {
        self.closed.send_replace(true);
        // A future that is no longer polled would keep its receiver for ever.
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT * 11 / 10, self.closed.closed()).await;
    }

    pub(super) fn until_closed(&self) -> impl Future<Output = ()> + use<> {
        let closed = self.closed.clone();
        async move {
            let _ = closed.subscribe().wait_for(|is_closed| *is_closed).await;
        }
    }

    /// Returns a clone for releases, which must still be sent while the client closes.
    pub(super) fn for_cleanup(&self) -> Self {
        Self {
            fails_fast: false,
            is_cleanup: true,
            ..self.clone()
        }
    }

    /// Limits a release or a close to 2 s.
    pub(super) async fn briefly<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let outcome = tokio::time::timeout(CLEANUP_TIMEOUT, call).await;
        outcome.unwrap_or_else(|_| {
            let endpoints: Vec<_> = self.endpoints().iter().map(ToString::to_string).collect();
            Err(Error::Unreachable {
                endpoint: endpoints.join(", "),
                why: "no response within 2 s".to_owned(),
                connect_error: None,
            })
        })
    }
}
