//! `evermind keys apply`: makes the licences and trust rules equal to a file.
//!
//! Each change is one request. The next run plans from the cluster's state again, so it completes
//! a run that failed.

mod diff;
mod file;
mod plan;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::UNIX_EPOCH;

use evermind_client::{
    Client, CreateLicenceRequest, Error, TrustRuleRequest, UpdateLicenceRequest,
};
use evermind_process::exit::{Failure, UNAVAILABLE};
use evermind_process::file::read_or_stdin;
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::json;

use self::diff::Diff;
use self::file::{Date, Licence, Rule};
use self::plan::Change;
use super::operator::read_all;
use super::trust_rule;
use crate::admin::licences;
use crate::cli::admin_connection::AdminConnection;
use crate::cli::duration::as_ms;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::{output, plural};

const FORMAT: &str = r#"The file:
  [[licences]]
  name = "ci"               # identifies the licence; may be "built-in"
  tenant = "default"        # licences with the same tenant share locks
  quota = 100000            # optional, as are period and expires
  [[licences.rules]]
  issuer = "https://token.actions.githubusercontent.com"
  audience = "evermind"
  subject = "repo:acme/*"
  claims = { ref = "refs/heads/main" }  # optional, like name, prefix, expires
  allow = ["acquire", "read"]           # optional
  jwks = '{"keys": […]}'                # optional; or ca, with PEM text"#;

/// Make the licences and trust rules equal to a TOML file
///
/// Needs the admin token. Trust rules that the file lacks are deleted, and a changed rule is
/// replaced atomically. API keys with a secret are neither created nor deleted. No secret is
/// printed, not even the key of a new licence: use `evermind keys create --licence`.
///
/// The whole file is checked before the first change. Rules that can match the same token may
/// differ only in their name, subject, claims and expiry. A warning names each rule that must be
/// deleted before its successor can be created. After a failure, run the command again.
/// Do not run it twice at once.
#[derive(Debug, clap::Args)]
#[command(after_help = FORMAT)]
pub(super) struct Args {
    /// The file, or - for stdin
    file: PathBuf,
    /// Print the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Permit revoking the licences that the file lacks, which is permanent and disables all their
    /// API keys. Also needed to delete every trust rule, to move tokens to another tenant, and to
    /// create a revoked licence again
    #[arg(long)]
    #[arg(help = "Permit revoking licences, and other risky changes", long_help)]
    force: bool,
    #[command(flatten)]
    connection: AdminConnection,
    /// Print the changes as JSON
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(super) fn run(&self) -> Result<ExitCode, Failure> {
        let text = read_or_stdin("<FILE>", &self.file)?;
        let source = self.file.to_string_lossy();
        let file = file::parse(&text, if source == "-" { "stdin" } else { &source })?;
        let client = self.connection.client()?.fail_fast();
        single_threaded()?.block_on(self.apply(&client, &file))?;
        Ok(ExitCode::SUCCESS)
    }

    async fn apply(&self, client: &Client, file: &[Licence]) -> Result<(), Failure> {
        let (_, cluster) = progress::wait_for(client, NO_RESPONSE_YET, read_all(client)).await?;
        let now = Date(as_ms(UNIX_EPOCH.elapsed().unwrap_or_default()));
        let changes = plan::plan(file, &cluster, now)?;
        if let Some(danger) = plan::risky_changes(file, &cluster, &changes).filter(|_| !self.force)
        {
            let danger = format!("this file would {danger}, which needs --force");
            if !self.dry_run {
                return Err(Failure::usage(danger).hint(
                    "nothing was changed; check that the file is complete, and see the changes with --dry-run. To rename a licence, first run `evermind licences update ID --name NAME`",
                ));
            }
            say!("warning: {danger}");
        }
        let gaps = plan::gaps(&changes, now);
        for (id, Rule { subject, .. }) in &gaps {
            say!(
                "warning: {id} must be deleted before its successor is created, so tokens for {subject:?} may be refused in between"
            );
        }
        let mut created = BTreeMap::new();
        for change in &changes {
            if !self.dry_run {
                let making = make(client, change, &mut created);
                let made = progress::wait_for(client, NO_RESPONSE_YET, making).await;
                made.map_err(|error| failure(change, error))?;
            }
            if !self.json {
                output::write(&Diff::of(change).to_string())?;
            }
        }
        if self.json {
            let changes: Vec<_> = changes.iter().map(Diff::of).collect();
            let gaps: Vec<_> = gaps.iter().map(|(id, _)| id).collect();
            return output::line(
                &json!({ "dryRun": self.dry_run, "changes": changes, "gaps": gaps }).to_string(),
            );
        }
        let verb = if self.dry_run { "would make" } else { "made" };
        say!("{verb} {}", plural::count(changes.len(), "change"));
        Ok(())
    }
}

/// `created` collects the ids of new licences, by name.
async fn make(
    client: &Client,
    change: &Change<'_>,
    created: &mut BTreeMap<String, String>,
) -> Result<(), Error> {
    match change {
        Change::CreateLicence(new) => {
            let request = CreateLicenceRequest {
                name: new.name.clone(),
                identity: new.tenant.clone(),
                limit: new.quota,
                period: new.period.clone(),
                expires: new.expires.map(String::from),
                soft_fail: false,
            };
            let id = client.create_licence(&request).await?.value.id;
            created.insert(new.name.clone(), id);
            Ok(())
        }
        Change::UpdateLicence(old, new) => {
            // The server refuses a date that has passed, even an unchanged one.
            let is_changed = plan::expiry(old) != new.expires;
            let request = UpdateLicenceRequest {
                limit: Some(new.quota),
                expires: is_changed.then(|| new.expires.map(String::from)),
                ..UpdateLicenceRequest::default()
            };
            client.update_licence(&old.id, &request).await
        }
        Change::DeleteRule(licence, (key, _)) => {
            client.delete_licence_key(&licence.id, key).await.map(drop)
        }
        Change::ReplaceRule(licence, _, (key, _), new) => {
            create_rule(client, &licence.id, new, Some(key)).await
        }
        Change::CreateRule(current, licence, new) => {
            let id = current.map_or_else(|| &created[&licence.name], |current| &current.id);
            create_rule(client, id, new, None).await
        }
        Change::RevokeLicence(old) => {
            for line in licences::revoke(client, old).await?.text.lines() {
                say!("{line}");
            }
            Ok(())
        }
    }
}

async fn create_rule(
    client: &Client,
    licence: &str,
    rule: &Rule,
    replaces: Option<&str>,
) -> Result<(), Error> {
    let request = TrustRuleRequest {
        trust_rule: rule.trust_rule(),
        name: rule.name.clone(),
        expires: rule.expires.map(String::from),
        prefix: rule.prefix.clone(),
        permissions: Some(rule.allow.iter().cloned().collect()),
        replaces: replaces.map(str::to_owned),
    };
    trust_rule::warn(&client.create_trust_rule(licence, &request).await?.value);
    Ok(())
}

fn failure(change: &Change<'_>, error: Error) -> Failure {
    let mut failure = trust_rule::failure(error);
    let diff = Diff::of(change).to_string();
    let heading = diff.lines().next().unwrap_or_default();
    failure.message = format!("stopped at `{heading}`: {}", failure.message);
    if failure.code == UNAVAILABLE {
        return failure.hint("run the command again to make the remaining changes");
    }
    failure
}
