//! Flags that select the cluster and the API key.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use evermind_client::{Client, Endpoint, Error, Trust, is_jwt, tls_config};
use evermind_process::exit::Failure;
use evermind_process::{file, secret};

use super::client_certificate::CertificateArgs;
use super::client_error::to_failure;
use super::contexts::{Context, Contexts};
use super::help;
use super::key_command::{self, API_KEY_COMMAND};
use super::known_cluster;
use super::running_dev::RunningDev;
use super::target::{CONTEXT_VARIABLE, DEFAULT_URLS, Selection, Target, URL_VARIABLE};

/// The environment variables that a child process must not inherit with a connection, because they
/// may select another cluster or other credentials.
pub(crate) const CONNECTION_VARIABLES: &[&str] = &[
    "EVERMIND_CA_FILE",
    "EVERMIND_CERT_FILE",
    "EVERMIND_KEY_FILE",
    "EVERMIND_CONTEXT",
    "EVERMIND_API_KEY",
    "EVERMIND_API_KEY_FILE",
    "EVERMIND_API_KEY_COMMAND",
    "EVERMIND_LICENCE_KEY",
    "EVERMIND_ADMIN_TOKEN",
    "EVERMIND_ADMIN_TOKEN_FILE",
];

/// Response timeout for commands that query every node.
pub(super) const ANSWER_GRACE: Duration = Duration::from_secs(3);
/// The time by which an unconfirmed release delays the exit of a command, except for a stage.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same with `--api-key-command`, which may have to run first.
const RELEASE_TIMEOUT_WITH_COMMAND: Duration = Duration::from_secs(10);

pub(crate) const API_KEY: &str = "EVERMIND_API_KEY";
const API_KEY_FILE: &str = "EVERMIND_API_KEY_FILE";
const CA_FILE: &str = "EVERMIND_CA_FILE";
/// The paths that name a file descriptor of the process that opens them.
const DESCRIPTORS: [&str; 3] = ["/dev/stdin", "/dev/fd", "/proc/self"];

/// The cluster to connect to.
// The variables are not read through clap, because a flag can override another flag's variable.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Nodes {
    #[arg(id = "cluster_url", long = "url", value_name = "URL,…")]
    #[arg(
        help = "Node addresses, or EVERMIND_BASE_URL",
        long_help = "Comma-separated node addresses. Most requests go to a random node, and \
        fail over to another node if it is down or slow.\n\
        The default is the current context, or else a running `evermind dev`.\n\
        An address may have a path. HTTPS_PROXY, HTTP_PROXY and NO_PROXY select an outbound \
        proxy, except for loopback.\n\n\
        [env: EVERMIND_BASE_URL=]"
    )]
    #[arg(help_heading = help::CONNECTION)]
    url: Vec<String>,
    #[arg(id = "cluster_context", long = "context", value_name = "NAME")]
    #[arg(
        long_help = "Saved cluster and credentials; see `evermind context` [env: EVERMIND_CONTEXT=]"
    )]
    #[arg(help = "Saved cluster; see `evermind context`")]
    #[arg(help_heading = help::CONNECTION)]
    context: Option<String>,
    #[arg(long, value_name = "FILE")]
    #[arg(
        long_help = "CA certificate (PEM) for verifying https:// nodes [default: the context's CA, \
        or else the system trust store] [env: EVERMIND_CA_FILE=]"
    )]
    #[arg(help = "CA certificate (PEM) of the nodes")]
    #[arg(help_heading = help::CONNECTION)]
    ca_file: Option<PathBuf>,
    #[command(flatten)]
    certificate: Box<CertificateArgs>,
    #[arg(skip)]
    target: OnceLock<Box<Target>>,
}

impl Nodes {
    pub(crate) fn urls(&self) -> Result<&[String], Failure> {
        Ok(&self.target()?.urls)
    }

    /// Returns the name and the contents of the context that this command uses. Returns `None` for
    /// a development cluster, and if a URL is not the context's.
    pub(crate) fn context(&self) -> Result<Option<(&str, &Context)>, Failure> {
        let target = self.target()?;
        Ok(target.context.as_deref().map(|name| (name, &target.saved)))
    }

    /// Makes `client` trust the cluster's CA, and expect the cluster that the context records.
    pub(crate) fn trusted_by(&self, client: Client) -> Result<Client, Failure> {
        let client = self.with_tls(client)?;
        match self.context()? {
            Some((name, context)) => known_cluster::expect(client, name, context),
            None => Ok(client),
        }
    }

    /// Makes `client` trust the cluster's CA, and present the client certificate.
    pub(super) fn with_tls(&self, mut client: Client) -> Result<Client, Failure> {
        if let Some(certificate) = self.certificate.read(self.variables()?)? {
            client = client.with_client_certificate(certificate);
        }
        let Some(pem) = self.ca()? else {
            return Ok(client);
        };
        // A command may run for longer than a rotation of the CA. A pipe can be read only once.
        let client = match (self.ca_file()?, self.context()?) {
            (Some(file), _) if file.is_file() => client.with_ca_file(file),
            (None, Some((name, context))) => {
                let (name, urls) = (name.to_owned(), context.urls.clone());
                client.with_ca_source(&pem, move || Contexts::current_ca(&name, &urls))
            }
            _ => client.with_ca(&pem),
        };
        client.map_err(to_failure)
    }

    pub(crate) fn tls_config(&self) -> Result<rustls::ClientConfig, Failure> {
        let pem = self.ca()?;
        let trust = pem.as_deref().map_or(Trust::Machine, Trust::Pem);
        let mut config = tls_config(trust).map_err(to_failure)?;
        if let Some(certificate) = self.certificate.read(self.variables()?)? {
            config.client_auth_cert_resolver = Arc::new(certificate);
        }
        Ok(config)
    }

    /// Returns the licence key in `EVERMIND_LICENCE_KEY`, or else the key of a running `dev`.
    pub(crate) fn licence_key(&self) -> Result<Option<String>, Failure> {
        let set = self.variables()?("EVERMIND_LICENCE_KEY");
        let set = set.map(|key| key.to_string_lossy().into_owned());
        Ok(set.or(self.target()?.licence_key.clone()))
    }

    /// Returns a reader of the non-empty variables that apply to the selected cluster.
    pub(crate) fn variables(&self) -> Result<impl Fn(&str) -> Option<OsString> + use<>, Failure> {
        let apply = !self.target()?.ignores_variables;
        Ok(move |name: &str| std::env::var_os(name).filter(|value| apply && !value.is_empty()))
    }

    /// Returns the error for a missing credential. Its hint says why the context has none, or is
    /// `hint` if no context is saved.
    pub(super) fn missing(&self, what: &str, flag: &str, hint: &str) -> Failure {
        let target = self.target.get();
        // No saved credential matches an invalid URL, which is the error to correct first.
        let mut urls = target.iter().flat_map(|target| &target.urls);
        if let Some(error) = urls.find_map(|url| url.parse::<Endpoint>().err()) {
            return to_failure(error);
        }
        let hint = match target.map(|target| (&target.context, &target.unused_context)) {
            Some((Some(name), _)) => format!(
                "the context `{name}` has none: set {flag}, or save one with `evermind context set {name} {flag} FILE`"
            ),
            Some((_, Some(name))) => format!(
                "the credentials of the context `{name}` are sent only to its own URLs: set {flag}, or omit --url and {URL_VARIABLE}"
            ),
            _ => {
                let saved = Contexts::load().unwrap_or_default().by_name;
                match saved.into_keys().collect::<Vec<_>>().join(", ") {
                    names if names.is_empty() => hint.to_owned(),
                    names => format!(
                        "no context is current: select one of {names} with `evermind context use NAME`, or set {flag}"
                    ),
                }
            }
        };
        Failure::usage(format!("no {what} given")).hint(hint)
    }

    pub(super) fn target(&self) -> Result<&Target, Failure> {
        if let Some(target) = self.target.get() {
            return Ok(target);
        }
        let variable = |name| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        let selection = Selection {
            url_flag: (!self.url.is_empty()).then(|| self.url.join(",")),
            context_flag: self.context.clone(),
            url_variable: variable(URL_VARIABLE),
            context_variable: variable(CONTEXT_VARIABLE).filter(|name| !name.is_empty()),
        };
        let target = selection.target(&Contexts::load()?, RunningDev::all)?;
        Ok(self.target.get_or_init(|| Box::new(target)))
    }

    fn ca_file(&self) -> Result<Option<PathBuf>, Failure> {
        let variable = self.variables()?(CA_FILE).map(PathBuf::from);
        Ok(self.ca_file.clone().or(variable))
    }

    fn ca(&self) -> Result<Option<Vec<u8>>, Failure> {
        match self.ca_file()? {
            Some(file) => read_ca(&file).map(Some),
            None => Ok(self.target()?.saved.ca.clone().map(String::into_bytes)),
        }
    }
}

/// Reads the file of `--ca-file`.
pub(crate) fn read_ca(path: &Path) -> Result<Vec<u8>, Failure> {
    let pem = file::read("--ca-file", path)?;
    Ok(evermind_text::pem::unindent(pem.as_bytes()))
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
        long_help = "API key; prefer --api-key-file [env: EVERMIND_API_KEY=]"
    )]
    #[arg(help = "API key, or EVERMIND_API_KEY")]
    #[arg(help_heading = help::CONNECTION)]
    api_key: Option<String>,
    #[arg(
        long,
        value_name = "FILE",
        long_help = "File that contains the API key or a JWT; read again when it changes [env: EVERMIND_API_KEY_FILE=]"
    )]
    #[arg(help = "File that contains the API key or a JWT")]
    #[arg(help_heading = help::CONNECTION)]
    api_key_file: Option<PathBuf>,
    #[arg(
        long,
        value_name = "COMMAND",
        conflicts_with_all = ["api_key", "api_key_file"],
        long_help = "Shell command that prints a JWT or an API key; run again before the JWT expires, \
        and after a 401 [env: EVERMIND_API_KEY_COMMAND=]"
    )]
    #[arg(help = "Command that prints a JWT or an API key")]
    #[arg(help_heading = help::CONNECTION)]
    api_key_command: Option<String>,
    /// The key as it was first read. The file may be a pipe, which can be read only once.
    #[arg(skip)]
    given_api_key: OnceLock<Option<String>>,
}

impl Connection {
    /// Reads the API key from a flag, or else from a variable, or else from the context.
    pub(crate) fn api_key(&self) -> Result<String, Failure> {
        let target = self.nodes.target()?;
        let saved = &target.saved.api_key;
        let key = self.given_api_key()?.or_else(|| saved.clone());
        key.filter(|key| !key.is_empty()).ok_or_else(|| {
            let dev = if target.urls == DEFAULT_URLS {
                ", and `evermind dev` starts a local cluster that needs neither"
            } else {
                ""
            };
            let hint = format!("set --api-key-file or EVERMIND_API_KEY, or select a context; `evermind keys create` creates a key{dev}. `lock run` passes the key to its command only with --pass-api-key");
            self.nodes.missing("API key", "--api-key-file", &hint)
        })
    }

    /// Returns `true` if the API key is a JWT. Call it after [`Self::client`], which reports errors.
    pub(crate) fn has_jwt(&self) -> bool {
        self.api_key().is_ok_and(|key| is_jwt(&key))
    }

    /// Returns `true` if a flag or a variable gives an API key, even an invalid one. Runs no command.
    pub(super) fn has_given_api_key(&self) -> bool {
        !matches!(self.key_command(), Ok(None)) || !matches!(self.given_api_key(), Ok(None))
    }

    /// Reads the API key from a flag, or else from an environment variable.
    fn given_api_key(&self) -> Result<Option<String>, Failure> {
        if let Some(key) = self.given_api_key.get() {
            return Ok(key.clone());
        }
        let flags = (self.api_key.clone(), self.api_key_file.clone());
        let key = match self
            .key_command()?
            .map(|command| key_command::run_first(&command))
        {
            Some(key) => Some(key.map_err(Error::TokenProvider).map_err(to_failure)?),
            None => secret::read_or_variable("--api-key", API_KEY, flags, self.nodes.variables()?)?,
        };
        Ok(self.given_api_key.get_or_init(|| key).clone())
    }

    pub(crate) fn has_api_key_flag(&self) -> bool {
        self.api_key.is_some() || self.api_key_file.is_some() || self.api_key_command.is_some()
    }

    /// Returns the command that the API key comes from.
    fn key_command(&self) -> Result<Option<String>, Failure> {
        if self.has_api_key_flag() {
            return Ok(self.api_key_command.clone());
        }
        let variable = self.nodes.variables()?;
        let Some(command) = variable(API_KEY_COMMAND) else {
            return Ok(None);
        };
        match [API_KEY, API_KEY_FILE]
            .iter()
            .find(|name| variable(name).is_some())
        {
            Some(other) => Err(Failure::usage(format!(
                "both {other} and {API_KEY_COMMAND} are set"
            ))
            .hint("set only one")),
            None => Ok(Some(command.to_string_lossy().into_owned())),
        }
    }

    /// Returns the file that the API key comes from, if it can be read again.
    fn reloadable_key_file(&self) -> Result<Option<PathBuf>, Failure> {
        let file = if self.has_api_key_flag() {
            self.api_key_file.clone()
        } else {
            self.nodes.variables()?(API_KEY_FILE).map(PathBuf::from)
        };
        Ok(file.filter(|file| file.is_file()))
    }

    pub(crate) fn client(&self) -> Result<Client, Failure> {
        let (urls, api_key) = (self.nodes.urls()?, self.api_key()?);
        let mut release_timeout = RELEASE_TIMEOUT;
        let client = match (self.key_command()?, self.reloadable_key_file()?) {
            (Some(command), _) => {
                release_timeout = RELEASE_TIMEOUT_WITH_COMMAND;
                key_command::client(urls, api_key, command)
            }
            (None, Some(file)) => Client::from_key_file(urls, file),
            (None, None) => Client::new(urls, &api_key),
        };
        let client = client.map_err(to_failure)?.patient();
        self.nodes
            .trusted_by(client.with_release_timeout(release_timeout))
    }

    /// Returns the variables with which another `evermind` process gets this connection.
    pub(crate) fn variables(&self) -> Result<Vec<(&'static str, String)>, Failure> {
        // The key may be replaced, or expire, before the other process uses it. That process has
        // another standard input, and may have closed other descriptors.
        let is_descriptor = |file: &PathBuf| DESCRIPTORS.iter().any(|it| file.starts_with(it));
        let file = (self.reloadable_key_file()?).filter(|file| !is_descriptor(file));
        let key = match (self.key_command()?, file.map(std::path::absolute)) {
            (Some(command), _) => (API_KEY_COMMAND, command),
            (None, Some(Ok(file))) => (API_KEY_FILE, file.to_string_lossy().into_owned()),
            _ => (API_KEY, self.api_key()?),
        };
        let mut variables = vec![(URL_VARIABLE, self.nodes.urls()?.join(",")), key];
        if let Some((name, _)) = self.nodes.context()? {
            variables.push((CONTEXT_VARIABLE, name.to_owned()));
        }
        let certificate = &self.nodes.certificate;
        let files = certificate.files_for_children(self.nodes.variables()?)?;
        for (name, file) in files.into_iter().chain([(CA_FILE, self.nodes.ca_file()?)]) {
            // The other process may change its directory.
            if let Some(Ok(file)) = file.map(std::path::absolute) {
                variables.push((name, file.to_string_lossy().into_owned()));
            }
        }
        Ok(variables)
    }

    /// Returns a client with a 3 s response timeout, for commands that query every node.
    pub(crate) fn client_of_all(&self) -> Result<Client, Failure> {
        Ok(self.client()?.with_response_timeout(ANSWER_GRACE))
    }
}
