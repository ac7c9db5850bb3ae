//! Names the tenant of a command. Explains a free lock or an empty list, which may only mean that
//! the tenant was the wrong one.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, Code, Error, LicenceInfo, LicencesPage, Response};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::Value;

use super::admin_connection::AdminToken;
use super::connection::Connection;
use super::output::{self, Output};
use super::shell;

/// Timeout for reading the licences or the tenant. It is short, because the command only adds them to
/// its result.
const TIMEOUT: Duration = Duration::from_secs(5);

const OTHER_TEAMS: &str =
    "for another team, pass --tenant with its TENANT from `evermind licences list`";

/// The result of a command that reads or changes the locks or sessions of one tenant.
pub(crate) struct Found {
    pub(crate) output: Output,
    /// Set if the tenant had nothing that matches, for example to "no locks".
    pub(crate) nothing: Option<&'static str>,
    /// The cursor of the next page, if the output is not the last page.
    pub(crate) cursor: Option<String>,
}

impl From<Output> for Found {
    fn from(output: Output) -> Self {
        Self {
            output,
            nothing: None,
            cursor: None,
        }
    }
}

/// The tenant in which a command has searched, and the credentials that it could use.
pub(crate) struct Search<'a> {
    /// The value of `--tenant`, or `None` for the tenant of the API key.
    pub(crate) tenant: Option<&'a str>,
    pub(crate) connection: &'a Connection,
    pub(crate) admin: &'a AdminToken,
}

impl Search<'_> {
    /// Works like [`output::print`]. If nothing was found, also tells an operator where the command
    /// has searched, and fails if no licence has that tenant.
    ///
    /// The tenant is not checked earlier, because locks can outlive their licence.
    pub(crate) async fn print(
        &self,
        json: bool,
        outcome: Result<Found, Error>,
        failure: impl FnOnce(Error) -> Failure,
    ) -> Result<ExitCode, Failure> {
        let error = match outcome {
            Ok(found) => {
                let place = match found.nothing {
                    Some(_) => self.place().await?,
                    None => None,
                };
                let code = output::print(json, Ok(found.output), failure)?;
                if let Some((nothing, place)) = found.nothing.zip(place) {
                    say!("hint: {nothing} in {place}; {OTHER_TEAMS}");
                }
                if let Some(cursor) = found.cursor {
                    let cursor = shell::quote(&cursor);
                    say!("hint: for the next page, repeat the command with --cursor {cursor}");
                }
                return Ok(code);
            }
            Err(error) => error,
        };
        let is_missing = matches!(&error, Error::Refused(problem) if problem.reserved.is_none()
            && problem.freeze.is_none()
            && matches!(problem.code, Code::LockNotFound | Code::WaiterNotFound | Code::FreezeNotFound));
        let is_invalid = error.code() == Some(&Code::InvalidRequest);
        match output::print(json, Err(error), failure) {
            Err(failure) if is_missing => Err(self.explain(failure).await),
            // The name of a licence need not be a valid `--tenant`.
            Err(failure) if is_invalid => Err(self.place().await.err().unwrap_or(failure)),
            outcome => outcome,
        }
    }

    /// Returns the words that say where a command has acted, such as `in the tenant "default"`.
    /// Without `--tenant`, it asks the cluster for the tenant of `client`, which a JWT cannot read.
    pub(crate) async fn in_tenant(&self, client: &Client) -> String {
        let tenant = match self.tenant {
            Some(tenant) => Some(tenant.to_owned()),
            None if self.connection.has_jwt() => None,
            None => {
                let own = tokio::time::timeout(TIMEOUT, client.tenant()).await;
                own.ok().and_then(Result::ok).flatten()
            }
        };
        match tenant {
            Some(tenant) => format!("in the tenant {tenant:?}"),
            None => "in the tenant of the API key".to_owned(),
        }
    }

    /// Fails if `--tenant` names a tenant that no licence has.
    pub(crate) async fn check(&self) -> Result<(), Failure> {
        self.place().await.map(drop)
    }

    /// Adds the tenant to a failure that reports a missing lock, waiter or session.
    pub(crate) async fn explain(&self, mut failure: Failure) -> Failure {
        let place = match self.place().await {
            Ok(Some(place)) => place,
            Ok(None) => return failure,
            Err(unknown) => return unknown,
        };
        if self.tenant.is_some() {
            failure.message = format!("in {place}: {}", failure.message);
        }
        let hint = failure.hint.take().map(|hint| hint + "; ");
        failure.hint(hint.unwrap_or_default() + OTHER_TEAMS)
    }

    /// Describes the tenant, or returns `None` if there is no admin token to search another.
    /// Fails if no licence has the tenant.
    async fn place(&self) -> Result<Option<String>, Failure> {
        let Ok(operator) = self.admin.client(&self.connection.nodes) else {
            return Ok(None);
        };
        let Some(tenant) = self.tenant else {
            return Ok(Some("the tenant of the API key".to_owned()));
        };
        check(&operator.fail_fast(), tenant).await?;
        Ok(Some(format!("the tenant {tenant:?}")))
    }
}

async fn check(operator: &Client, tenant: &str) -> Result<(), Failure> {
    let Ok(Ok((_, licences))) = tokio::time::timeout(TIMEOUT, all_licences(operator)).await else {
        say!("warning: could not check whether a licence has the tenant {tenant:?}");
        return Ok(());
    };
    if licences.iter().any(|licence| licence.identity == tenant) {
        return Ok(());
    }
    let is_meant = |licence: &&LicenceInfo| {
        licence.id == tenant
            || licence.name == tenant
            || licence.identity.eq_ignore_ascii_case(tenant)
    };
    let advice = |licence: &LicenceInfo| {
        let id = &licence.id;
        let name = &licence.name;
        let tenant = &licence.identity;
        format!(
            "for the licence {id} ({name:?}), pass --tenant {}",
            shell::quote(tenant)
        )
    };
    // Names need not be unique.
    let meant: Vec<_> = licences.iter().filter(is_meant).map(advice).collect();
    let hint = match meant.len() {
        1..=3 => meant.join("; "),
        _ => "`evermind licences list` shows the tenants, in the column TENANT".to_owned(),
    };
    Err(Failure::usage(format!("no licence has the tenant {tenant:?}")).hint(hint))
}

/// Fails if `tenant` would be a new tenant that differs only in case from one of `known`. The two
/// would not share their locks, which nobody would notice until two jobs ran at once.
pub(crate) fn refuse_other_case(tenant: &str, known: &[&str]) -> Result<(), Failure> {
    match known.iter().find(|it| it.eq_ignore_ascii_case(tenant)) {
        Some(meant) if !known.contains(&tenant) => Err(Failure::usage(format!(
            "the tenant {tenant:?} differs only in case from {meant:?}, and would not share its locks"
        ))
        .hint(format!("use {meant:?}, or another name for separate locks"))),
        _ => Ok(()),
    }
}

/// The tenant whose locks a command reads or changes, and the credentials to use.
#[derive(Debug, clap::Args)]
pub(crate) struct Scope {
    /// Tenant (namespace) of the lock, as printed by `licences list`; authenticates with the
    /// admin token instead of an API key
    #[arg(long)]
    #[arg(help = "Tenant of the lock; uses the admin token", long_help)]
    pub(crate) tenant: Option<String>,
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(flatten)]
    admin: AdminToken,
    /// Print the server's response as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl Scope {
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        match self.tenant {
            Some(_) => self.admin.client(&self.connection.nodes),
            None => self.connection.client(),
        }
    }

    pub(crate) fn search(&self) -> Search<'_> {
        Search {
            tenant: self.tenant.as_deref(),
            connection: &self.connection,
            admin: &self.admin,
        }
    }

    /// See [`Search::in_tenant`].
    pub(crate) async fn in_tenant(&self, client: &Client) -> String {
        self.search().in_tenant(client).await
    }

    /// Runs a command, and prints its result. `failure` converts its errors.
    pub(crate) fn run(
        &self,
        command: impl AsyncFnOnce(&Client) -> Result<Found, Error>,
        failure: impl FnOnce(Error) -> Failure,
    ) -> Result<ExitCode, Failure> {
        let client = self.client()?.fail_fast();
        let runtime = single_threaded()?;
        let outcome = runtime.block_on(command(&client));
        runtime.block_on(self.search().print(self.json, outcome, failure))
    }

    /// Returns a client with the admin token, if there is one and no flag has chosen a credential
    /// or a tenant for [`Self::client`].
    pub(crate) fn fallback_admin_client(&self) -> Option<Client> {
        if self.tenant.is_some() || self.connection.has_api_key_flag() {
            return None;
        }
        self.admin.client(&self.connection.nodes).ok()
    }
}

/// Fetches all licences, and returns them both as raw JSON and parsed.
pub(crate) async fn all_licences(client: &Client) -> Result<(Vec<Value>, Vec<LicenceInfo>), Error> {
    matching_licences(client, None).await
}

/// Works like [`all_licences`], for the licences that have each word of `search`.
pub(crate) async fn matching_licences(
    client: &Client,
    search: Option<&str>,
) -> Result<(Vec<Value>, Vec<LicenceInfo>), Error> {
    collect_licences(async |cursor| client.search_licences(search, cursor.as_deref()).await).await
}

/// Works like [`all_licences`], and each licence has its API keys.
pub(crate) async fn licences_with_keys(
    client: &Client,
) -> Result<(Vec<Value>, Vec<LicenceInfo>), Error> {
    collect_licences(async |cursor| client.licences_with_keys(cursor.as_deref()).await).await
}

async fn collect_licences(
    page_after: impl AsyncFn(Option<String>) -> Result<Response<LicencesPage>, Error>,
) -> Result<(Vec<Value>, Vec<LicenceInfo>), Error> {
    let mut bodies = Vec::new();
    let mut licences = Vec::new();
    let mut cursor = None;
    loop {
        let page = page_after(cursor).await?;
        let mut body: Value = serde_json::from_str(&page.body).unwrap_or_default();
        if let Value::Array(more) = body["licences"].take() {
            bodies.extend(more);
        }
        licences.extend(page.value.licences);
        cursor = page.value.cursor;
        if cursor.is_none() {
            return Ok((bodies, licences));
        }
    }
}
