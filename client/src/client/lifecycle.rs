//! Creates a client, and closes it.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::HeaderValue;
use tokio::sync::watch;

use super::{Client, Role, bearer};
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::node_pool::NodePool;
use crate::prefix::Prefix;
use crate::reloaded::Reloaded;
use crate::transport::secrets::Secrets;

/// The nodes that `evermind dev` starts.
const DEV_URLS: &str = "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603";
/// The form of an API key that the cluster has generated.
const KEY_PREFIX: &str = "evk_";
const KEY_BYTES: usize = 62;

impl Client {
    /// Creates a client that authenticates with an API key. Each endpoint has the form
    /// `http://host:port` or `https://host:port`. No connection is opened before the first call.
    ///
    /// # Errors
    ///
    /// [`Error::NoEndpoint`], [`Error::Endpoint`], or [`Error::ApiKey`] if the key cannot be sent
    /// in a header. The key is not checked against the cluster.
    pub fn new<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        api_key: &str,
    ) -> Result<Self, Error> {
        let authorization = bearer(api_key).ok_or(Error::ApiKey)?;
        Self::with(endpoints, Some(Reloaded::fixed(authorization)))
    }

    /// Creates a client whose API key is in a file, and reads the file again when it changes. A
    /// file that is missing, empty or half-written later leaves the previous key in use.
    ///
    /// # Errors
    ///
    /// [`Error::Environment`] if the file cannot be read, and the errors of [`Client::new`].
    pub fn from_key_file<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        path: impl AsRef<Path>,
    ) -> Result<Self, Error> {
        let is_generated = AtomicBool::new(false);
        let authorization = Reloaded::file(path.as_ref(), move |contents| {
            let api_key = str::from_utf8(contents).map_err(|_| Error::ApiKey)?.trim();
            let authorization = bearer(api_key).ok_or(Error::ApiKey)?;
            // Only a generated key has a known length, which reveals a half-written file.
            let has_prefix = api_key.starts_with(KEY_PREFIX) || KEY_PREFIX.starts_with(api_key);
            if has_prefix && api_key.len() < KEY_BYTES && is_generated.load(Ordering::Relaxed) {
                return Err(Error::ApiKey);
            }
            is_generated.store(has_prefix && api_key.len() == KEY_BYTES, Ordering::Relaxed);
            Ok(authorization)
        });
        // The key itself may have been given as the path.
        let authorization = authorization.map_err(|error| match error {
            Error::Environment(why) => Error::Environment(Secrets::default().redact(&why)),
            error => error,
        })?;
        Self::with(endpoints, Some(authorization))
    }

    /// Creates a client without an API key, for managing API keys with a licence key and for
    /// readiness checks. Fails if `endpoints` is empty or an endpoint is not a valid URL. The
    /// client is [patient](Client::patient).
    pub fn without_key<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
    ) -> Result<Self, Error> {
        Self::with(endpoints, None).map(Self::patient)
    }

    /// Creates a client for the `/admin` routes. Fails if `endpoints` is empty, an endpoint is not
    /// a valid URL, or `admin_token` is empty or cannot be sent in an HTTP header. The client is
    /// [patient](Client::patient).
    pub fn admin<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        admin_token: &str,
    ) -> Result<Self, Error> {
        let authorization = bearer(admin_token).ok_or(Error::AdminToken)?;
        Self::with(endpoints, Some(Reloaded::fixed(authorization))).map(Self::patient)
    }

    fn with<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        authorization: Option<Reloaded<HeaderValue>>,
    ) -> Result<Self, Error> {
        let endpoints: Vec<Endpoint> = endpoints
            .into_iter()
            .map(|text| text.as_ref().parse())
            .collect::<Result<_, _>>()?;
        if endpoints.is_empty() {
            return Err(Error::NoEndpoint);
        }
        let nodes = NodePool::new(endpoints, authorization)?;
        Ok(Self {
            nodes,
            fails_fast: false,
            closed: watch::Sender::new(None),
            role: Role::Caller,
            prefix: Prefix::default(),
            checks_reentry: true,
            releases_async: true,
            release_timeout: None,
        })
    }

    /// Creates a client from the variables that `evermind dev` prints. Empty variables count as
    /// unset. Files are read again when they change.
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
        let urls = variable("EVERMIND_BASE_URL").unwrap_or_else(|| DEV_URLS.to_owned());
        let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
        let client = match (
            variable("EVERMIND_API_KEY"),
            variable("EVERMIND_API_KEY_FILE"),
        ) {
            (Some(api_key), _) => Self::new(urls, api_key.trim())?,
            (None, Some(path)) => Self::from_key_file(urls, path)?,
            (None, None) => {
                return Err(Error::Environment("EVERMIND_API_KEY is not set".to_owned()));
            }
        };
        match variable("EVERMIND_CA_FILE") {
            Some(path) => client.with_ca_file(path),
            None => Ok(client),
        }
    }

    /// Closes this client and all its clones. Their calls fail with [`Error::Closed`]. Their guards
    /// and sessions signal a loss and are released, so stop using the protected resources first.
    ///
    /// Waits for all releases, including dropped guards and cancelled acquires, for at most the
    /// [release timeout](Client::with_release_timeout) (3 s by default), and then gives them up.
    pub async fn close(&self) {
        let timeout = self.release_timeout();
        self.closed.send_replace(Some(Moment::now().plus(timeout)));
        // A future that is no longer polled would keep its receiver for ever.
        let _ = tokio::time::timeout(timeout, self.closed.closed()).await;
    }

    pub(super) fn release_timeout(&self) -> Duration {
        self.release_timeout.unwrap_or(self.nodes.timeout)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.closed.borrow().is_some()
    }

    pub(super) fn until_closed(&self) -> impl Future<Output = ()> + use<> {
        let closed = self.closed.clone();
        async move {
            let _ = closed.subscribe().wait_for(Option::is_some).await;
        }
    }

    /// Waits until [`Client::close`] gives up the pending releases.
    pub(super) async fn until_close_ends(&self) {
        self.until_closed().await;
        let left = self.closed.borrow().map(Moment::left);
        tokio::time::sleep(left.unwrap_or_default()).await;
    }
}
