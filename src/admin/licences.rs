//! `evermind licences`: the operator issues, inspects, updates and revokes licences.

mod names;
mod revoke;
mod update;
mod view;

use std::process::ExitCode;

use clap::Subcommand;
use evermind_api::BOOTSTRAP_TENANT;
use evermind_client::{Client, Code, CreateLicenceRequest, Error};
use evermind_process::exit::{self, Failure};
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::{Value, json};

pub(super) use self::names::id_of;
pub(super) use self::revoke::revoke;
pub(crate) use self::view::key_table;
use super::deleted_key;
use crate::cli::admin_connection::AdminConnection;
use crate::cli::client_error::to_failure;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::tenant::{matching_licences, refuse_other_case};
use crate::cli::{duration, help};

const ID: &str = "Id of the licence, such as lic_2, or its name";

/// Issue, show, update and revoke licences
#[derive(Debug, clap::Args)]
#[command(after_long_help = help::KEYS_TABLE)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Issue a licence and print its key (shown only once)
    ///
    /// A team creates its own API keys with the licence key (`evermind keys create`). Only the
    /// licence key is written to stdout.
    Create {
        #[command(flatten)]
        licence: LicenceArgs,
        #[command(flatten)]
        common: OperatorArgs,
    },
    /// List all licences
    List {
        /// List only licences with each of these words in their id, name, tenant or status,
        /// ignoring case; "used up" finds those whose quota is used up
        #[arg(long, value_name = "WORDS")]
        #[arg(help = "Search ids, names, tenants and statuses", long_help)]
        search: Option<String>,
        #[command(flatten)]
        common: OperatorArgs,
    },
    /// Show a licence, its usage and its API keys
    Show {
        #[arg(help = ID)]
        id: String,
        #[command(flatten)]
        common: OperatorArgs,
    },
    /// Change the name, quota or expiry of a licence
    ///
    /// The licence keeps its keys, tenant and usage. Setting a later expiry renews an expired
    /// licence; a revoked licence cannot be updated. Prints the updated licence.
    #[command(override_usage = "evermind licences update [OPTIONS] <ID>")]
    Update {
        #[arg(help = ID)]
        id: String,
        #[command(flatten)]
        changes: update::Changes,
        #[command(flatten)]
        common: OperatorArgs,
    },
    /// Delete an API key of a licence by its id
    ///
    /// Use this for a key whose secret is lost, or for a bootstrap key (a key given to a node at
    /// startup). A deleted bootstrap key stays deleted even if a node is restarted with it.
    DeleteKey {
        #[arg(help = ID)]
        id: String,
        /// API key id, for example `key_12`; see `evermind licences show`
        key: String,
        #[command(flatten)]
        common: OperatorArgs,
    },
    /// Revoke a licence permanently
    ///
    /// All nodes reject the licence's API keys immediately, and their waiting requests fail. Their
    /// locks expire with their leases. The command lists the locks with more than 24h left, and the
    /// freezes of the tenant that have no end.
    Revoke {
        #[arg(help = "Id of the licence, such as lic_2")]
        id: String,
        #[command(flatten)]
        common: OperatorArgs,
    },
}

#[derive(Debug, clap::Args)]
struct LicenceArgs {
    /// Display name: 1 to 128 bytes without control characters
    #[arg(long)]
    #[arg(help = "Display name", long_help)]
    name: String,
    /// Tenant (lock namespace) of the licence's API keys: 1 to 64 letters, digits, _ and -
    ///
    /// Only licences with the same tenant share their locks and freezes. A cluster's first API key
    /// has the tenant `default`.
    #[arg(long, value_name = "TENANT")]
    #[arg(help = "Tenant (lock namespace) of its API keys", long_help)]
    tenant: String,
    /// Quota of acquire attempts per period [default: unlimited]
    #[arg(long, value_name = "N")]
    #[arg(help = "Acquire attempts per period [default: unlimited]", long_help)]
    quota: Option<u64>,
    /// Quota period: usage resets each calendar month (UTC), or never
    #[arg(long, value_enum, default_value = "month")]
    #[arg(help = "Quota period", long_help)]
    period: Period,
    /// Expiry: 30d (from now), 2027-01-31 (midnight UTC) or 2027-01-31T12:00:00Z [default: never]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_expiry)]
    #[arg(help = "End, such as 30d or 2027-01-31 [default: never]", long_help)]
    expires: Option<String>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Period {
    Month,
    None,
}

#[derive(Debug, clap::Args)]
struct OperatorArgs {
    #[command(flatten)]
    connection: AdminConnection,
    /// Print the server's response as JSON
    #[arg(long)]
    json: bool,
}

impl LicenceArgs {
    fn licence(&self) -> CreateLicenceRequest {
        let period = match self.period {
            Period::Month => evermind_client::Period::Month,
            Period::None => evermind_client::Period::None,
        };
        CreateLicenceRequest {
            name: self.name.clone(),
            identity: Some(self.tenant.clone()),
            limit: self.quota,
            period: Some(period),
            expires: self.expires.clone(),
            soft_fail: false,
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let (Command::Create { common, .. }
    | Command::List { common, .. }
    | Command::Show { common, .. }
    | Command::Update { common, .. }
    | Command::DeleteKey { common, .. }
    | Command::Revoke { common, .. }) = &args.command;
    // A secret must not become part of a URL, and is not "unknown" to the cluster.
    if matches!(&args.command, Command::DeleteKey { key, .. } if key.starts_with("evk_")) {
        return Err(Failure::usage("this is an API key, but its id is needed").hint(
            "`evermind licences show` lists the ids; with the licence key, `evermind keys delete` takes the API key itself",
        ));
    }
    let client = common.connection.client()?.fail_fast();
    let runtime = single_threaded()?;
    if let Command::Create { licence, .. } = &args.command {
        let similar = matching_licences(&client, Some(&licence.tenant));
        let similar = match runtime.block_on(progress::wait_for(&client, NO_RESPONSE_YET, similar))
        {
            Ok((_, similar)) => similar,
            // The creation reports an invalid tenant.
            Err(error) if error.code() == Some(&Code::InvalidRequest) => Vec::new(),
            Err(error) => return output::print(common.json, Err(error), failure),
        };
        let tenants = similar.iter().map(|it| it.identity.as_str());
        refuse_other_case(
            &licence.tenant,
            &Vec::from_iter(tenants.chain([BOOTSTRAP_TENANT])),
        )?;
    }
    let id = match &args.command {
        Command::Create { .. } | Command::List { .. } => String::new(),
        // A repeated command must not revoke the replacement, which may have the same name.
        Command::Revoke { id, .. } => id.clone(),
        Command::Show { id, .. } | Command::Update { id, .. } | Command::DeleteKey { id, .. } => {
            runtime.block_on(progress::wait_for(
                &client,
                NO_RESPONSE_YET,
                id_of(&client, id),
            ))?
        }
    };
    let response = execute(&client, &args.command, &id);
    let outcome = runtime.block_on(progress::wait_for(&client, NO_RESPONSE_YET, response));
    let name = match &args.command {
        Command::Create { licence, .. } => Some(&licence.name),
        Command::Update { changes, .. } => changes.name.as_ref(),
        _ => None,
    };
    let body = outcome.as_ref().ok().map(|output| parse(&output.json));
    let code = output::print(common.json, outcome, failure)?;
    // Print the licence key before the name check, because it cannot be retrieved again.
    if let (Some(name), Some(Value::String(id))) = (name, body.map(|mut body| body["id"].take())) {
        runtime.block_on(names::warn(&client, &id, name));
    }
    Ok(code)
}

/// `id` is the id of the licence that the command names, if it names one.
async fn execute(client: &Client, command: &Command, id: &str) -> Result<Output, Error> {
    let (json, text) = match command {
        Command::Create { licence, .. } => {
            let response = client.create_licence(&licence.licence()).await?;
            let created = response.value;
            say!(
                "created {} with tenant {}; save the licence key now, it is shown only once",
                created.id,
                created.identity
            );
            say!("hint: set EVERMIND_LICENCE_KEY to this key, then run `evermind keys create`");
            (response.body, created.licence_key + "\n")
        }
        Command::List { search, .. } => {
            let (bodies, licences) = matching_licences(client, search.as_deref()).await?;
            let body = json!({ "licences": bodies, "cursor": null });
            (body.to_string(), view::list(&licences))
        }
        Command::Show { .. } => show(client, id).await?,
        Command::Update { changes, .. } => {
            client.update_licence(id, &changes.update()).await?;
            show(client, id).await?
        }
        Command::DeleteKey { key, .. } => return delete_key(client, id, key).await,
        Command::Revoke { .. } => {
            return revoke(client, &client.licence(id).await?.value).await;
        }
    };
    Ok(Output { json, text })
}

/// Deletes the API key with the id `key` from the licence `id`.
pub(super) async fn delete_key(client: &Client, id: &str, key: &str) -> Result<Output, Error> {
    // Deletion is idempotent, so only the key list shows whether the key still existed.
    let licence = client.licence(id).await?.value;
    let deleted = client.delete_licence_key(id, key).await?;
    let subject = format!("{key} of {id} in the tenant {:?}", licence.identity);
    let text = if licence.keys.iter().flatten().any(|known| known.id == key) {
        format!("deleted {subject}: every node rejects it now\n")
    } else {
        format!("{subject} was already deleted\n")
    };
    let body = json!({ "deleted": true, "id": id, "key": key });
    Ok(deleted_key::output(body, text, &deleted))
}

async fn show(client: &Client, id: &str) -> Result<(String, String), Error> {
    let licence = client.licence(id).await?;
    let usage = client.usage(id).await?;
    let mut body = parse(&licence.body);
    body["usage"] = parse(&usage.body);
    Ok((body.to_string(), view::show(&licence.value, &usage.value)))
}

fn parse(body: &str) -> Value {
    serde_json::from_str(body).unwrap_or_default()
}

pub(super) fn failure(error: Error) -> Failure {
    let (code, hint) = match error.code() {
        Some(Code::Unauthorized) => (
            exit::REFUSED,
            "set --admin-token-file, EVERMIND_ADMIN_TOKEN_FILE or EVERMIND_ADMIN_TOKEN to the token that the nodes were started with",
        ),
        Some(Code::NotFound) => (
            exit::OTHER,
            "the admin API is disabled: start every node with the same --admin-token-file; create one with `openssl rand -hex 32 > admin-token`",
        ),
        // A creation never fails this way: it is not retried when its outcome is unknown.
        Some(Code::OutcomeUnknown) => (
            exit::UNAVAILABLE,
            "run the command again: updating, revoking or deleting twice is harmless",
        ),
        Some(Code::LicenceInactive) => (
            exit::REFUSED,
            "to keep access to the locks of this licence, create a new licence with the same tenant: `evermind licences create --tenant TENANT`",
        ),
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint).code(code)
}
