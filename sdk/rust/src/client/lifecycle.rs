//! Creates a client, and closes it.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use tokio::sync::watch;

use super::held::LocksInUse;
use super::{Client, Role};
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::node_pool::NodePool;
use crate::prefix::Prefix;
use crate::transport::{Authorization, ClientCertificate};

/// The nodes that `evermind dev` starts.
const DEV_URLS: &str = "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603";

impl Client {
    /// Creates a client that authenticates with an API key. Each endpoint has the form
    /// `http://host:port` or `https://host:port`, and may have a path. No connection is opened
    /// before the first call.
    ///
    /// # Errors
    ///
    /// [`Error::NoEndpoint`], [`Error::Endpoint`], or [`Error::ApiKey`] if the key cannot be sent
    /// in a header. The key is not checked against the cluster.
    pub fn new<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        api_key: &str,
    ) -> Result<Self, Error> {
        let authorization = Authorization::fixed(api_key).ok_or(Error::ApiKey)?;
        Self::with(endpoints, Some(authorization))
    }

    /// Creates a client whose API key or JWT is in a file, and reads the file again when it changes.
    /// A file that is missing, empty or half-written later leaves the previous key in use.
    ///
    /// # Errors
    ///
    /// [`Error::Environment`] if the file cannot be read, and the errors of [`Client::new`].
    pub fn from_key_file<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        path: impl AsRef<Path>,
    ) -> Result<Self, Error> {
        Self::with(endpoints, Some(Authorization::file(path.as_ref())?))
    }

    /// Creates a client that gets its API key or JWT from `provider`. The client calls it before
    /// the first request, after a 401, and in the background once half of a JWT's time has passed.
    /// It makes one call at a time, at most one a second, and drops a call after 30 s.
    ///
    /// If `provider` fails, the previous token stays in use. A call that has no token, or whose
    /// token was rejected, has it called again until the call's time limit, and then fails with
    /// [`Error::TokenProvider`].
    ///
    /// ```no_run
    /// # use evermind_client::{Client, Error};
    /// # async fn fetch_token(audience: &str) -> std::io::Result<String> { Ok(String::new()) }
    /// let client = Client::from_token_provider(["https://n1:7600"], || fetch_token("evermind"))?;
    /// # Ok::<(), Error>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::NoEndpoint`] or [`Error::Endpoint`].
    pub fn from_token_provider<S: AsRef<str>, F, E: Display>(
        endpoints: impl IntoIterator<Item = S>,
        provider: impl Fn() -> F + Send + Sync + 'static,
    ) -> Result<Self, Error>
    where
        F: Future<Output = Result<String, E>> + Send + 'static,
    {
        let fetch = move || {
            let token = provider();
            async move { token.await.map_err(|error| format!("{error:#}")) }
        };
        Self::with(endpoints, Some(Authorization::provided(fetch)))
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
        let authorization = Authorization::fixed(admin_token).ok_or(Error::AdminToken)?;
        Self::with(endpoints, Some(authorization)).map(Self::patient)
    }

    fn with<S: AsRef<str>>(
        endpoints: impl IntoIterator<Item = S>,
        authorization: Option<Authorization>,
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
            in_use: LocksInUse::default(),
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
    /// | `EVERMIND_CERT_FILE` and `EVERMIND_KEY_FILE` | a client certificate and its private key (PEM) |
    ///
    /// # Errors
    ///
    /// [`Error::Environment`] if there is no API key, a file cannot be read, or the client
    /// certificate is incomplete or invalid. Also the errors of [`Client::new`] and
    /// [`Client::with_ca`].
    pub fn from_env() -> Result<Self, Error> {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    pub(super) fn from_variables(read: impl Fn(&str) -> Option<String>) -> Result<Self, Error> {
        let variable = |name: &str| read(name).filter(|value| !value.is_empty());
        let naming = |variables: &'static str| {
            move |error| match error {
                Error::Environment(why) => Error::Environment(format!("{why} ({variables})")),
                error => error,
            }
        };
        let urls = variable("EVERMIND_BASE_URL").unwrap_or_else(|| DEV_URLS.to_owned());
        let urls = urls.split(',').map(str::trim).filter(|url| !url.is_empty());
        let client = match (
            variable("EVERMIND_API_KEY"),
            variable("EVERMIND_API_KEY_FILE"),
        ) {
            (Some(api_key), _) => Self::new(urls, api_key.trim())?,
            (None, Some(path)) => {
                Self::from_key_file(urls, path).map_err(naming("EVERMIND_API_KEY_FILE"))?
            }
            (None, None) => {
                return Err(Error::Environment("EVERMIND_API_KEY is not set".to_owned()));
            }
        };
        let client = match ["EVERMIND_CERT_FILE", "EVERMIND_KEY_FILE"].map(variable) {
            [None, None] => client,
            [Some(certificate), Some(key)] => {
                let certificate = ClientCertificate::from_files(certificate, key);
                let named = naming("EVERMIND_CERT_FILE and EVERMIND_KEY_FILE");
                client.with_client_certificate(certificate.map_err(named)?)
            }
            _ => {
                let why = "EVERMIND_CERT_FILE and EVERMIND_KEY_FILE must be set together";
                return Err(Error::Environment(why.to_owned()));
            }
        };
        match variable("EVERMIND_CA_FILE") {
            Some(path) => client
                .with_ca_file(path)
                .map_err(naming("EVERMIND_CA_FILE")),
            None => Ok(client),
        }
    }

    /// Closes this client and all its clones. Their calls fail with [`Error::Closed`], and their
    /// guards and sessions signal a loss.
    ///
    /// Waits until every guard is released or dropped and all releases are confirmed, for at most
    /// the [release timeout](Client::with_release_timeout) (5 s by default). A lock whose guard
    /// still exists then may be in use. It is left to expire, with its session, and a warning names
    /// it. So drop your own guards first.
    ///
    /// The lock or the session of a [scoped call](Client::with_lock) stays renewed until its routine
    /// has ended, and is then released, also after this call has returned.
    pub async fn close(&self) {
        let timeout = self.release_timeout();
        self.closed.send_replace(Some(Moment::now().plus(timeout)));
        // A future that is no longer polled would keep its receiver for ever.
        let _ = tokio::time::timeout(timeout, self.closed.closed()).await;
        self.in_use.abandon();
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
    pub(super) fn until_close_ends(&self) -> impl Future<Output = ()> + use<> {
        let (begun, closed) = (self.until_closed(), self.closed.clone());
        async move {
            begun.await;
            let left = closed.borrow().map(Moment::left);
            tokio::time::sleep(left.unwrap_or_default()).await;
        }
    }
}
