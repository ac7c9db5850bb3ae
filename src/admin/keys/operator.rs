//! `evermind keys create`, `list` and `delete` with the admin token.

use std::process::ExitCode;

use evermind_client::{
    Client, Code, FoundApiKey, IssueApiKeyRequest, LicenceInfo, LicenceStatus, TrustRuleRequest,
};
use evermind_process::exit::{Failure, NO_SUCH};
use evermind_process::{escape, say};
use serde_json::Value;

use super::{TeamArgs, Terms, announce, trust_rule};
use crate::admin::licences::{self, key_table};
use crate::cli::admin_connection::AdminToken;
use crate::cli::client_error::to_failure;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::tenant::{all_licences, licences_with_keys};

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Use the admin token for this licence, given by its id, such as `lic_2`, or its name. Without
    /// it, the admin token creates a key of the built-in licence, and lists and deletes the keys of every licence
    #[arg(long, value_name = "LICENCE", conflicts_with = "licence_key")]
    #[arg(help = "Use the admin token for this licence", long_help)]
    licence: Option<String>,
    #[command(flatten)]
    token: AdminToken,
}

impl Args {
    /// Returns a client with the admin token, or `None` if the command uses a licence key.
    /// `has_licence_key` says whether a licence key that is not a flag takes precedence.
    pub(super) fn client(
        &self,
        team: &TeamArgs,
        has_licence_key: bool,
    ) -> Result<Option<Client>, Failure> {
        let client = if team.licence_key.is_some() {
            None
        } else if self.licence.is_some() || self.token.has_flag() {
            Some(self.token.client(&team.nodes)?)
        } else if has_licence_key {
            None
        } else {
            self.token.client_if_given(&team.nodes)?
        };
        Ok(client.map(Client::fail_fast))
    }

    pub(super) async fn create(
        &self,
        client: &Client,
        terms: &Terms,
        json: bool,
    ) -> Result<ExitCode, Failure> {
        let LicenceInfo {
            id,
            identity: tenant,
            ..
        } = progress::wait_for(client, NO_RESPONSE_YET, self.licence(client)).await?;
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
            let delete = format!("evermind keys delete --licence {id} {}", created.value.id);
            announce(
                created,
                &format!("its tenant is `{tenant}`; `{delete}` deletes it"),
            )
        });
        output::print(json, outcome, licences::failure)
    }

    /// Creates a trust rule. A licence key only selects the licence. With `may_widen`, a
    /// replacement may omit restrictions.
    pub(super) async fn create_rule(
        &self,
        team: &TeamArgs,
        request: &TrustRuleRequest,
        may_widen: bool,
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
        let LicenceInfo {
            id,
            identity: tenant,
            ..
        } = progress::wait_for(client, NO_RESPONSE_YET, lookup).await?;
        if request.replaces.is_some() && !may_widen {
            let licence = progress::wait_for(client, NO_RESPONSE_YET, client.licence(&id)).await;
            trust_rule::check_not_wider(request, &licence.map_err(to_failure)?.value)?;
        }
        let creation = client.create_trust_rule(&id, request);
        let created = progress::wait_for(client, trust_rule::FETCHING, creation).await;
        let outcome = created.map(|created| {
            let key = &created.value.id;
            trust_rule::warn(&created.value);
            say!("{key} of {id} accepts the matching tokens");
            say!("hint: its tenant is `{tenant}`; `evermind keys delete --licence {id} {key}` deletes it");
            Output {
                text: format!("{key}\n"),
                json: created.body,
            }
        });
        output::print(team.json, outcome, trust_rule::failure)
    }

    pub(super) async fn list(&self, client: &Client, json: bool) -> Result<ExitCode, Failure> {
        let id = progress::wait_for(client, NO_RESPONSE_YET, self.id(client)).await?;
        let outcome = if let Some(id) = id {
            let read = progress::wait_for(client, NO_RESPONSE_YET, client.licence(&id)).await;
            read.map(|licence| listing(&[(licence.body.trim().to_owned(), licence.value)]))
        } else {
            let (bodies, all) =
                progress::wait_for(client, NO_RESPONSE_YET, read_all(client)).await?;
            let all = bodies.iter().map(Value::to_string).zip(all);
            Ok(listing(&Vec::from_iter(
                all.filter(|(_, it)| it.api_keys > 0),
            )))
        };
        output::print(json, outcome, licences::failure)
    }

    /// Deletes an API key, given by its id or its secret.
    pub(super) async fn delete(
        &self,
        client: &Client,
        key: &str,
        json: bool,
    ) -> Result<ExitCode, Failure> {
        let deletion = async {
            let FoundApiKey { id, licence } = if is_id(key) {
                let (id, licence) = (key.to_owned(), self.licence_of(client, key).await?);
                FoundApiKey { id, licence }
            } else {
                self.find(client, key).await?
            };
            let outcome = licences::delete_key(client, &licence, &id).await;
            output::print(json, outcome, super::failure)
        };
        progress::wait_for(client, NO_RESPONSE_YET, deletion).await
    }

    /// Identifies the API key `secret`. Fails if `--licence` names another licence than its own.
    async fn find(&self, client: &Client, secret: &str) -> Result<FoundApiKey, Failure> {
        let found = client.find_api_key(secret).await.map_err(|error| {
            let hint = match error.code() {
                Some(Code::ApiKeyNotFound) => {
                    "it may already be deleted, or belong to another cluster; give the whole API key or its id, not its name"
                }
                Some(Code::NotFound) => {
                    "this node is too old to identify a secret: upgrade it, or give the key's id from `evermind keys list`"
                }
                _ => return to_failure(error),
            };
            to_failure(error).hint(hint)
        })?;
        let FoundApiKey { id, licence } = &found.value;
        match self.id(client).await? {
            Some(given) if given != *licence => {
                let message = format!("this is {id} of {licence}, not a key of {given}");
                let hint = "nothing was deleted: repeat the command without --licence";
                Err(Failure::new(message).hint(hint).code(NO_SUCH))
            }
            _ => Ok(found.value),
        }
    }

    /// Returns the id of the licence that has the API key with the id `key`.
    async fn licence_of(&self, client: &Client, key: &str) -> Result<String, Failure> {
        if let Some(id) = self.id(client).await? {
            return Ok(id);
        }
        let (_, all) = read_all(client).await?;
        let has_key = |it: &LicenceInfo| it.keys.iter().flatten().any(|known| known.id == key);
        let found = all.into_iter().find(has_key);
        found.map(|licence| licence.id).ok_or_else(|| {
            Failure::new("no licence has this API key; it may already be deleted")
                .hint("give the key's id, not its name; `evermind keys list` shows the ids")
                .code(NO_SUCH)
        })
    }

    /// Returns the id of the licence that `--licence` names.
    async fn id(&self, client: &Client) -> Result<Option<String>, Failure> {
        match &self.licence {
            Some(text) => licences::id_of(client, text).await.map(Some),
            None => Ok(None),
        }
    }

    async fn licence(&self, client: &Client) -> Result<LicenceInfo, Failure> {
        if let Some(id) = self.id(client).await? {
            return Ok(client.licence(&id).await.map_err(to_failure)?.value);
        }
        let (_, licences) = all_licences(client).await.map_err(to_failure)?;
        let is_usable = |it: &LicenceInfo| it.built_in && it.status == LicenceStatus::Active;
        licences.into_iter().find(is_usable).ok_or_else(|| {
            Failure::usage("the cluster has no active built-in licence")
                .hint("pass --licence with an id from `evermind licences list`")
        })
    }
}

/// Returns `true` for an id such as `key_7`. An id becomes part of a URL, and a secret that an
/// operator has chosen may begin with `key_` too.
fn is_id(text: &str) -> bool {
    let number = text.strip_prefix("key_");
    number.is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Reads every licence with its API keys, both as raw JSON and parsed.
pub(super) async fn read_all(client: &Client) -> Result<(Vec<Value>, Vec<LicenceInfo>), Failure> {
    licences_with_keys(client).await.map_err(|error| match error.code() {
        Some(Code::InvalidRequest) => to_failure(error).hint(
            "this node is too old to list the API keys of all licences: finish the upgrade, or use the `evermind` command of its release",
        ),
        _ => licences::failure(error),
    })
}

/// Describes the API keys of some licences, each of which comes with its JSON text.
fn listing(licences: &[(String, LicenceInfo)]) -> Output {
    let section = |(_, licence): &(String, LicenceInfo)| {
        let (id, name) = (&licence.id, escape::line(&licence.name));
        format!("Licence {id} ({name}):\n{}", key_table(licence))
    };
    let mut sections: Vec<_> = licences.iter().map(section).collect();
    if sections.is_empty() {
        sections.push("no licence has an API key\n".to_owned());
    }
    let bodies: Vec<_> = licences.iter().map(|(body, _)| body.as_str()).collect();
    Output {
        json: format!(r#"{{"licences":[{}]}}"#, bodies.join(",")),
        text: sections.join("\n"),
    }
}
