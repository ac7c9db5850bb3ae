//! `evermind keys`: a team creates, lists and deletes its own API keys with its licence key. An
//! operator also creates trust rules, and applies a file of them.

mod apply;
mod issue;
mod trust_rule;

use std::io::{IsTerminal as _, Read as _};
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
use crate::cli::help;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};

const STDIN_BYTES_MAX: u64 = 4096;
const PERMISSIONS: [&str; 5] = ["acquire", "read", "force", "long_lease", "freeze"];

/// Create, list and delete API keys and trust rules
#[derive(Debug, clap::Args)]
#[command(after_help = help::KEYS_TABLE)]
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
        operator: issue::Args,
        #[command(flatten)]
        common: TeamArgs,
        #[command(flatten)]
        rule: Box<trust_rule::Args>,
    },
    /// List the licence's API keys (without their secrets)
    ///
    /// The API key that `evermind dev` prints belongs to the built-in licence, whose keys
    /// `evermind licences show` lists.
    List {
        #[command(flatten)]
        common: TeamArgs,
    },
    /// Delete an API key
    ///
    /// All nodes reject the key immediately, and its waiting requests fail. Its locks expire with
    /// their leases, unless another key of the same tenant releases them first. Locks with more
    /// than 24h left are listed. Deleting a key twice is not an error.
    #[command(verbatim_doc_comment)]
    Delete {
        /// Id from `evermind keys list`, such as `key_7`; or the API key itself; or - to read the
        /// key from stdin and keep it out of the process list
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
    /// Expiry date, for example 2027-12-31 [default: never]
    #[arg(long, value_name = "DATE")]
    expires: Option<String>,
    /// Restrict the key to locks whose names start with this prefix
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Permission to grant (repeatable): acquire (includes extend and release), read, force (break
    /// locks and evict waiters), long_lease (leases above 24h), or freeze (add and remove freezes)
    #[allow(clippy::doc_markdown, reason = "help text for a terminal")]
    /// [default: acquire and read]
    #[arg(long, value_name = "PERMISSION", value_parser = PERMISSIONS)]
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
    #[arg(long = "licenceKey", short = 'l', visible_alias = "licence-key")]
    #[arg(
        value_name = "KEY",
        help = "Licence key, issued by the cluster's operator [env: EVERMIND_LICENCE_KEY=]"
    )]
    licence_key: Option<String>,
    /// Print the server's response as JSON
    #[arg(long)]
    json: bool,
}

impl TeamArgs {
    /// Returns `true` if a licence key is set, even an empty one: a script that has failed to get
    /// its licence key must not get an API key of another tenant.
    fn has_licence_key(&self) -> Result<bool, Failure> {
        let is_blank = std::env::var_os("EVERMIND_LICENCE_KEY").is_some_and(|key| key.is_empty());
        Ok(is_blank || self.licence_key.is_some() || self.nodes.licence_key()?.is_some())
    }

    fn licence_key(&self) -> Result<String, Failure> {
        let key = self.licence_key.clone().or(self.nodes.licence_key()?);
        match key.as_deref().map(str::trim) {
            Some(key) if !key.is_empty() => check(SecretKind::LicenceKey, key).map(str::to_owned),
            _ => Err(Failure::usage("no licence key given").hint(
                "set --licence-key or EVERMIND_LICENCE_KEY; the operator issues a key with `evermind licences create`. With the admin token, use `evermind keys create`, `evermind licences show` and `evermind licences delete-key`",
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
    let (TeamCommand::Create { common, .. }
    | TeamCommand::List { common }
    | TeamCommand::Delete { common, .. }) = command;
    if let TeamCommand::Create {
        terms,
        operator,
        rule,
        ..
    } = command
    {
        if let Some(request) = rule.request(terms)? {
            return single_threaded()?.block_on(operator.create_rule(common, &request));
        }
        if let Some(client) = operator.client(common)? {
            return single_threaded()?.block_on(operator.run(&client, terms, common.json));
        }
    }
    let licence_key = &common.licence_key()?;
    let client = Client::without_key(common.nodes.urls()?)
        .map_err(to_failure)?
        .fail_fast();
    let client = common.nodes.trusted_by(client)?;
    let runtime = single_threaded()?;
    let outcome = match command {
        TeamCommand::List { .. } => {
            let reading = client.own_licence(licence_key);
            let licence = runtime.block_on(progress::wait_for(&client, NO_RESPONSE_YET, reading));
            licence.map(|licence| Output {
                text: key_table(&licence.value),
                json: licence.body,
            })
        }
        TeamCommand::Create { terms, .. } => {
            let request = ApiKeyRequest {
                licence_key: licence_key.clone(),
                name: terms.name.clone(),
                expires: terms.expires.clone(),
                prefix: terms.prefix.clone(),
                permissions: terms.permissions(),
                soft_fail: false,
            };
            let creation = client.create_api_key(&request);
            let created = runtime.block_on(progress::wait_for(&client, NO_RESPONSE_YET, creation));
            created.map(|created| {
                let hint = format!("`evermind keys delete {}` deletes it", created.value.id);
                announce(created, &hint)
            })
        }
        TeamCommand::Delete { api_key, .. } => {
            let api_key = argument_or_stdin(api_key, std::io::stdin())?;
            let deletion = client.delete_api_key(licence_key, check(SecretKind::ApiKey, &api_key)?);
            let deleted = runtime.block_on(progress::wait_for(&client, NO_RESPONSE_YET, deletion));
            let text = "deleted: every node rejects this API key now\n".to_owned();
            deleted.map(|key| deleted_key::output(json!({ "deleted": true }), text, &key))
        }
    };
    output::print(common.json, outcome, failure)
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
    let mut text = String::new();
    let fault = match from.take(STDIN_BYTES_MAX).read_to_string(&mut text) {
        Ok(_) if !text.trim().is_empty() => return Ok(text.trim().to_owned()),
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
            "give the API key or its id, not its name; `evermind keys list` shows the ids of this licence"
        }
        // Only a deletion fails this way: a creation with an unknown outcome is not retried.
        Some(Code::OutcomeUnknown) => "run the command again: deleting a key twice is harmless",
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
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
