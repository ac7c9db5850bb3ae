//! `evermind keys create` with the admin token.

use std::process::ExitCode;

use evermind_client::{
    Client, Code, Error, IssueApiKeyRequest, LicenceInfo, LicenceStatus, TrustRuleRequest,
};
use evermind_process::exit::Failure;
use evermind_process::say;

use super::{TeamArgs, Terms, announce, trust_rule};
use crate::admin::licences::all_pages;
use crate::cli::admin_connection::AdminToken;
use crate::cli::client_error::to_failure;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Use the admin token to create the key for this licence, for example `lic_2` [default: the
    /// licence of the licence key, or else the built-in licence, which has the cluster's first API key]
    #[arg(long, value_name = "ID", conflicts_with = "licence_key")]
    licence: Option<String>,
    #[command(flatten)]
    token: AdminToken,
}

impl Args {
    /// Returns a client with the admin token, or `None` if the command uses a licence key.
    pub(super) fn client(&self, team: &TeamArgs) -> Result<Option<Client>, Failure> {
        let client = if team.licence_key.is_some() {
            None
        } else if self.licence.is_some() || self.token.has_flag() {
            Some(self.token.client(&team.nodes)?)
        } else if team.has_licence_key()? {
            None
        } else {
            self.token.client_if_given(&team.nodes)?
        };
        Ok(client.map(Client::fail_fast))
    }

    pub(super) async fn run(
        &self,
        client: &Client,
        terms: &Terms,
        json: bool,
    ) -> Result<ExitCode, Failure> {
        let LicenceInfo { id, identity, .. } =
            progress::wait_for(client, NO_RESPONSE_YET, self.licence(client)).await?;
        let request = IssueApiKeyRequest {
            name: terms.name.clone(),
            expires: terms.expires.clone(),
            prefix: terms.prefix.clone(),
            permissions: terms.permissions(),
            soft_fail: false,
        };
        let creation = client.issue_api_key(&id, &request);
        let created = progress::wait_for(client, NO_RESPONSE_YET, creation).await;
        let outcome = created.map(|created| {
            let delete = format!("evermind licences delete-key {id} {}", created.value.id);
            announce(
                created,
                &format!("its tenant is `{identity}`; `{delete}` deletes it"),
            )
        });
        output::print(json, outcome, failure)
    }

    /// Creates a trust rule. A licence key only selects the licence.
    pub(super) async fn create_rule(
        &self,
        team: &TeamArgs,
        request: &TrustRuleRequest,
    ) -> Result<ExitCode, Failure> {
        let Some(client) = self.token.client_if_given(&team.nodes)? else {
            return Err(Failure::usage("a trust rule needs the admin token").hint(
                "set --admin-token-file or EVERMIND_ADMIN_TOKEN, or ask the cluster's operator: a licence key creates only API keys with a secret",
            ));
        };
        let client = &client.fail_fast();
        let lookup = async {
            if self.licence.is_some() || !team.has_licence_key()? {
                return self.licence(client).await;
            }
            let own = client.own_licence(&team.licence_key()?).await;
            own.map(|licence| licence.value).map_err(to_failure)
        };
        let LicenceInfo { id, identity, .. } =
            progress::wait_for(client, NO_RESPONSE_YET, lookup).await?;
        let creation = client.create_trust_rule(&id, request);
        let created = progress::wait_for(client, trust_rule::FETCHING, creation).await;
        let outcome = created.map(|created| {
            let key = &created.value.id;
            trust_rule::warn(&created.value);
            say!("{key} of {id} accepts the matching tokens");
            say!("hint: its tenant is `{identity}`; `evermind licences delete-key {id} {key}` deletes it");
            Output {
                text: format!("{key}\n"),
                json: created.body,
            }
        });
        output::print(team.json, outcome, trust_rule::failure)
    }

    async fn licence(&self, client: &Client) -> Result<LicenceInfo, Failure> {
        if let Some(id) = &self.licence {
            return Ok(client.licence(id).await.map_err(to_failure)?.value);
        }
        let (_, licences) = all_pages(client).await.map_err(to_failure)?;
        let is_usable = |it: &LicenceInfo| it.built_in && it.status == LicenceStatus::Active;
        licences.into_iter().find(is_usable).ok_or_else(|| {
            Failure::usage("the cluster has no active built-in licence")
                .hint("pass --licence with an id from `evermind licences list`")
        })
    }
}

fn failure(error: Error) -> Failure {
    match error.code() {
        Some(Code::NotFound | Code::MethodNotAllowed | Code::ClusterConflict) => to_failure(error)
            .hint("pass --licence-key, or upgrade the nodes and run `evermind cluster upgrade`"),
        _ => to_failure(error),
    }
}
