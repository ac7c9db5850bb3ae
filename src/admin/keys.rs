//! `evermind keys`: a team creates, lists and deletes its own API keys with its licence key. An
//! operator also creates trust rules, and applies a file of them.

mod apply;
mod operator;
mod trust_rule;

use std::io::IsTerminal as _;
use std::process::ExitCode;

use clap::Subcommand;
use evermind_api::SecretKind;
use evermind_client::{ApiKeyRequest, Client, Code, Error, NewApiKey, Response};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::json;

use crate::admin::deleted_key;
use crate::admin::licences::key_table;
use crate::cli::client_error::to_failure;
use crate::cli::connection::Nodes;
use crate::cli::duration;
use crate::cli::help;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};

const PERMISSIONS: [&str; 5] = ["acquire", "read", "force", "long_lease", "freeze"];
const DEFAULT_PERMISSIONS: [&str; 2] = ["acquire", "read"];

/// Create, list and delete API keys and trust rules
#[derive(Debug, clap::Args)]
#[command(after_long_help = help::KEYS_TABLE)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Team(Box<TeamCommand>),
    Apply(Box<apply::Args>),
}

/// The commands that accept a licence key.
#[derive(Debug, Subcommand)]
enum TeamCommand {
    /// Create an API key and print it (shown only once)
    ///
    /// Needs a licence key or, without one, the admin token.
    ///
    /// With --issuer, the key has a trust rule in place of a secret: a JSON Web Token that matches
    /// the rule acts as the key. This needs the admin token, and prints the key's id.
    #[command(after_help = "Only the key is written to stdout:\n  \
        export EVERMIND_API_KEY=$(evermind keys create)")]
    Create {
        #[command(flatten)]
        terms: Terms,
        #[command(flatten)]
        common: TeamArgs,
        #[command(flatten)]
        rule: Box<trust_rule::Args>,
    },
    /// List API keys (without their secrets)
    ///
    /// With a licence key, lists the keys of that licence. With the admin token, as under
    /// `evermind dev`, lists the keys of every licence.
    List {
        #[command(flatten)]
        common: TeamArgs,
    },
    /// Delete an API key
    ///
    /// All nodes reject the key immediately, and its waiting requests fail. Its locks expire with
    /// their leases, unless another key of the same tenant releases them first. Locks with more
    /// than 24h left are listed.
    ///
    /// Needs the licence key or the admin token. With the admin token, the output names the key and
    /// its licence. With the licence key, or with --licence and an id, deleting a key twice is not
    /// an error.
    Delete {
        /// Id from `evermind keys list`, such as `key_7`; or the API key itself; or - to read the
        /// key from stdin and keep it out of the process list
        #[arg(
            help = "Id such as `key_7`, the API key itself, or - for stdin",
            long_help
        )]
        api_key: String,
        #[command(flatten)]
        common: TeamArgs,
    },
}

/// The name and restrictions of a new key. By default it can acquire and read all locks.
#[derive(Debug, clap::Args)]
struct Terms {
    /// Display name of the key
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,
    /// Expiry: 30d (from now), 2027-12-31 (midnight UTC) or 2027-12-31T12:00:00Z [default: never]
    #[arg(long, value_name = "TIME", value_parser = duration::parse_expiry)]
    #[arg(help = "End, such as 30d or 2027-12-31 [default: never]", long_help)]
    expires: Option<String>,
    /// Restrict the key to locks whose names start with this prefix
    #[arg(long, value_name = "TEXT")]
    #[arg(help = "Restrict the key to the locks with this prefix", long_help)]
    prefix: Option<String>,
    /// Permission to grant (repeatable): acquire (includes extend and release), read, force (break
    /// locks and evict waiters), long_lease (leases above 24h), or freeze (add and remove freezes)
    #[allow(clippy::doc_markdown, reason = "help text for a terminal")]
    /// [default: acquire and read]
    #[arg(long, value_name = "PERMISSION", value_parser = PERMISSIONS)]
    #[arg(help = "Permission to grant; repeatable", long_help)]
    allow: Vec<String>,
}

impl Terms {
    fn permissions(&self) -> Option<Vec<String>> {
        Some(self.allow.clone()).filter(|allow| !allow.is_empty())
    }
}

#[derive(Debug, clap::Args)]
struct TeamArgs {
    #[command(flatten)]
    nodes: Nodes,
    #[arg(long, short = 'l', visible_alias = "licenceKey")]
    #[arg(
        value_name = "KEY",
        long_help = "Licence key, issued by the cluster's operator [env: EVERMIND_LICENCE_KEY=]"
    )]
    #[arg(help = "Licence key")]
    licence_key: Option<String>,
    #[command(flatten)]
    operator: operator::Args,
    /// Print the server's response as JSON
    #[arg(long)]
    json: bool,
}

impl TeamArgs {
    /// Returns `true` if a licence key is set, even an empty one: a script that has failed to get
    /// its licence key must not get an API key of another tenant.
    fn has_set_licence_key(&self) -> Result<bool, Failure> {
        const VARIABLE: &str = "EVERMIND_LICENCE_KEY";
        let is_blank = std::env::var_os(VARIABLE).is_some_and(|key| key.is_empty());
        let is_set = self.nodes.variables()?(VARIABLE).is_some();
        Ok(is_blank || is_set || self.licence_key.is_some())
    }

    /// Returns `true` if a licence key is set, or if a running `evermind dev` provides one.
    fn has_licence_key(&self) -> Result<bool, Failure> {
        Ok(self.has_set_licence_key()? || self.nodes.licence_key()?.is_some())
    }

    /// Returns a client for the requests that carry the licence key.
    fn client(&self) -> Result<Client, Failure> {
        let client = Client::without_key(self.nodes.urls()?).map_err(to_failure)?;
        self.nodes.trusted_by(client.fail_fast())
    }

    fn licence_key(&self) -> Result<String, Failure> {
        let key = self.licence_key.clone().or(self.nodes.licence_key()?);
        match key.as_deref().map(str::trim) {
            Some(key) if !key.is_empty() => check(SecretKind::LicenceKey, key).map(str::to_owned),
            _ => Err(Failure::usage("no licence key given").hint(
                "set --licence-key or EVERMIND_LICENCE_KEY, which the operator issues with `evermind licences create`; as the operator, set --admin-token-file or EVERMIND_ADMIN_TOKEN instead",
            )),
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Team(command) => run_for_team(command),
        Command::Apply(apply) => apply.run(),
    }
}

fn run_for_team(command: &TeamCommand) -> Result<ExitCode, Failure> {
    let runtime = single_threaded()?;
    match command {
        TeamCommand::Create {
            terms,
            common,
            rule,
        } => runtime.block_on(create(common, terms, rule)),
        TeamCommand::List { common } => runtime.block_on(list(common)),
        TeamCommand::Delete { api_key, common } => {
            let api_key = argument_or_stdin(api_key, std::io::stdin())?;
            runtime.block_on(delete(common, &api_key))
        }
    }
}

async fn create(
    args: &TeamArgs,
    terms: &Terms,
    rule: &trust_rule::Args,
) -> Result<ExitCode, Failure> {
    if let Some(request) = rule.request(terms)? {
        return args.operator.create_rule(args, &request, rule.force).await;
    }
    if let Some(client) = args.operator.client(args, args.has_licence_key()?)? {
        return args.operator.create(&client, terms, args.json).await;
    }
    let request = ApiKeyRequest {
        licence_key: args.licence_key()?,
        name: terms.name.clone(),
        expires: terms.expires.clone(),
        prefix: terms.prefix.clone(),
        permissions: terms.permissions(),
        soft_fail: false,
    };
    let client = args.client()?;
    let creation = client.create_api_key(&request);
    let created = progress::wait_for(&client, NO_RESPONSE_YET, creation).await;
    let outcome = created.map(|created| {
        let hint = format!("`evermind keys delete {}` deletes it", created.value.id);
        announce(created, &hint)
    });
    output::print(args.json, outcome, failure)
}

async fn list(args: &TeamArgs) -> Result<ExitCode, Failure> {
    // The licence key of `evermind dev` would not find the API key that `dev` has printed.
    if let Some(client) = args.operator.client(args, args.has_set_licence_key()?)? {
        return args.operator.list(&client, args.json).await;
    }
    let (licence_key, client) = (args.licence_key()?, args.client()?);
    let reading = client.own_licence(&licence_key);
    let licence = progress::wait_for(&client, NO_RESPONSE_YET, reading).await;
    let outcome = licence.map(|licence| Output {
        text: key_table(&licence.value),
        json: licence.body,
    });
    output::print(args.json, outcome, failure)
}

async fn delete(args: &TeamArgs, api_key: &str) -> Result<ExitCode, Failure> {
    let api_key = check(SecretKind::ApiKey, api_key)?;
    if let Some(client) = args.operator.client(args, args.has_set_licence_key()?)? {
        return args.operator.delete(&client, api_key, args.json).await;
    }
    let (licence_key, client) = (args.licence_key()?, args.client()?);
    let deletion = client.delete_api_key(&licence_key, api_key);
    let outcome = progress::wait_for(&client, NO_RESPONSE_YET, deletion).await;
    let outcome = outcome.map(|key| {
        let text = "deleted: every node rejects this API key now\n".to_owned();
        deleted_key::output(json!({ "deleted": true }), text, &key)
    });
    output::print(args.json, outcome, failure)
}

fn announce(created: Response<NewApiKey>, hint: &str) -> Output {
    let NewApiKey { api_key, id } = created.value;
    say!("created {id}; save the key now, it is shown only once");
    say!("hint: {hint}");
    Output {
        json: created.body,
        text: api_key + "\n",
    }
}

/// Rejects a mistyped key, by its checksum, before any request is sent.
fn check(kind: SecretKind, key: &str) -> Result<&str, Failure> {
    match kind.fault(key) {
        None => Ok(key),
        Some(fault) => Err(Failure::usage(fault).hint(match kind {
            SecretKind::ApiKey => {
                "an API key, as printed by `evermind keys create`, consists of `evk_` followed by 58 characters"
            }
            SecretKind::LicenceKey => {
                "a licence key, as issued by the operator, consists of `evl_` followed by 58 characters"
            }
        })),
    }
}

/// Returns `argument` as the API key, or reads the key from stdin if `argument` is `-`.
fn argument_or_stdin(argument: &str, stdin: std::io::Stdin) -> Result<String, Failure> {
    if argument != "-" {
        return Ok(argument.trim().to_owned());
    }
    if stdin.is_terminal() {
        say!("reading the API key from stdin; finish with Enter and Ctrl-D");
    }
    read_key(stdin)
}

fn read_key(from: impl std::io::Read) -> Result<String, Failure> {
    let fault = match evermind_text::read_from(from) {
        Ok(text) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
        Ok(_) => "no API key on stdin".to_owned(),
        Err(error) => format!("cannot read the API key from stdin: {error}"),
    };
    Err(Failure::usage(fault).hint("example: evermind keys delete - < key-file"))
}

fn failure(error: Error) -> Failure {
    let hint = match error.code() {
        Some(Code::LicenceInactive) => {
            "ask the cluster's operator for an active licence; `evermind licences list` shows the status of each licence"
        }
        Some(Code::ApiKeyNotFound) => {
            "give the API key or its id, not its name; `evermind keys list` shows the ids of this licence. To search all licences, unset the licence key, and give the admin token"
        }
        // Only a deletion fails this way: a creation with an unknown outcome is not retried.
        Some(Code::OutcomeUnknown) => "run the command again: deleting a key twice is harmless",
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}

#[cfg(test)]
mod tests {
    use evermind_api::Secret;

    use super::*;

    #[test]
    fn a_mistyped_key_is_rejected_and_not_printed() {
        let key = Secret::new(SecretKind::ApiKey).unwrap();
        assert_eq!(check(SecretKind::ApiKey, key.text()).unwrap(), key.text());
        let mistyped = key.text().to_uppercase().replace("EVK_", "evk_");
        for (kind, text) in [
            (SecretKind::ApiKey, mistyped.as_str()),
            (SecretKind::LicenceKey, key.text()),
        ] {
            let failure = check(kind, text).unwrap_err();
            assert_eq!(failure.code, evermind_process::exit::USAGE);
            assert!(failure.hint.is_some() && !failure.message.contains(text));
        }
    }

    #[test]
    fn a_key_is_read_from_stdin() {
        assert_eq!(read_key(&b" evk_1\r\n"[..]).unwrap(), "evk_1");
        for wrong in [&b""[..], b"\n", b"\xff"] {
            let failure = read_key(wrong).unwrap_err();
            assert_eq!(failure.code, evermind_process::exit::USAGE);
            assert!(failure.hint.is_some());
        }
    }
}
