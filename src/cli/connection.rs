//! Flags that select the cluster and the API key.

use std::path::PathBuf;
use std::time::Duration;

use evermind_client::{Client, Trust, tls_config};
use evermind_process::exit::Failure;
use evermind_process::secret;

use super::client_error::to_failure;

/// Response timeout for commands that query every node.
const ANSWER_GRACE: Duration = Duration::from_secs(3);

const API_KEY: &str = "EVERMIND_API_KEY";

/// The default for `--url`: the three nodes that `evermind dev` starts.
const DEFAULT_URLS: &str = "http://127.0.0.1:7601,http://127.0.0.1:7602,http://127.0.0.1:7603";

/// The cluster to connect to.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Nodes {
    /// Comma-separated node addresses
    #[arg(long, env = "EVERMIND_BASE_URL", value_name = "URL,…", default_value = DEFAULT_URLS)]
    #[arg(value_delimiter = ',', hide_default_value = true)]
    #[arg(
        long_help = "Comma-separated node addresses. Most requests go to a random node, and \
        fail over to another node if it is down or slow.\n\
        The default is the cluster of `evermind dev`: ports 7601 to 7603 on this machine."
    )]
    url: Vec<String>,
    /// CA certificate (PEM) for verifying https:// nodes [default: the system trust store]
    #[arg(
        long,
        env = "EVERMIND_CA_FILE",
        value_name = "FILE",
        hide_env_values = true
    )]
    ca_file: Option<PathBuf>,
}

impl Nodes {
    pub(crate) fn trusted_by(&self, client: Client) -> Result<Client, Failure> {
        match self.ca()? {
            Some(pem) => client.with_ca(&pem).map_err(to_failure),
            None => Ok(client),
        }
    }

    pub(crate) fn tls_config(&self) -> Result<rustls::ClientConfig, Failure> {
        let pem = self.ca()?;
        let trust = pem.as_deref().map_or(Trust::Machine, Trust::Pem);
        tls_config(trust).map_err(to_failure)
    }

    fn ca(&self) -> Result<Option<Vec<u8>>, Failure> {
        let file = self.ca_file.as_ref();
        // An empty variable counts as unset.
        let file = file.filter(|file| !file.as_os_str().is_empty());
        let read = |file: &PathBuf| {
            std::fs::read(file).map_err(|error| {
                let what = format!("cannot read {} (--ca-file): {error}", file.display());
                Failure::usage(what).hint("use the ca.crt that `evermind tls init` created")
            })
        };
        file.map(read).transpose()
    }

    pub(crate) fn urls(&self) -> impl Iterator<Item = &str> {
        let urls = self.url.iter().map(String::as_str);
        urls.filter(|url| !url.trim().is_empty())
    }
}

/// The connection flags and `--json`, shared by the commands that send a single API request.
#[derive(Debug, clap::Args)]
pub(crate) struct ClientArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
    /// Print the server's response as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// The cluster to connect to, and the API key.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Connection {
    #[command(flatten)]
    pub(crate) nodes: Nodes,
    #[arg(
        long,
        value_name = "KEY",
        conflicts_with = "api_key_file",
        help = "API key; prefer --api-key-file [env: EVERMIND_API_KEY=]"
    )]
    api_key: Option<String>,
    #[arg(
        long,
        value_name = "FILE",
        help = "File that contains the API key [env: EVERMIND_API_KEY_FILE=]"
    )]
    api_key_file: Option<PathBuf>,
}

impl Connection {
    /// Reads the API key from a flag, or else from an environment variable.
    pub(crate) fn api_key(&self) -> Result<String, Failure> {
        let flags = (self.api_key.clone(), self.api_key_file.clone());
        let variables = |name: &str| std::env::var_os(name);
        match secret::read_or_variable("--api-key", API_KEY, flags, variables)? {
            Some(key) if !key.is_empty() => Ok(key),
            _ => Err(Failure::usage("no API key given")
                .hint("set --api-key-file or EVERMIND_API_KEY; `evermind keys create` creates a key, and `evermind dev` prints one at startup. `lock run` passes the key to its command only with --pass-api-key")),
        }
    }

    pub(crate) fn client(&self) -> Result<Client, Failure> {
        let client = Client::new(self.nodes.urls(), &self.api_key()?).map_err(to_failure)?;
        self.nodes.trusted_by(client)
    }

    /// Returns the environment variables with which another `evermind` process gets this connection.
    pub(crate) fn variables(&self) -> Result<Vec<(&'static str, String)>, Failure> {
        let mut variables = vec![
            ("EVERMIND_BASE_URL", self.nodes.url.join(",")),
            (API_KEY, self.api_key()?),
        ];
        // The other process may change its directory.
        let ca_file = self.nodes.ca_file.as_ref();
        if let Some(Ok(file)) = ca_file.map(std::path::absolute) {
            variables.push(("EVERMIND_CA_FILE", file.to_string_lossy().into_owned()));
        }
        Ok(variables)
    }

    /// Returns a client with a 3 s response timeout, for commands that query every node.
    pub(crate) fn client_of_all(&self) -> Result<Client, Failure> {
        Ok(self.client()?.with_response_timeout(ANSWER_GRACE))
    }
}
