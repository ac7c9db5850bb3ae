//! `evermind freeze add`.

use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use evermind_client::{Client, Error, Freeze, FreezeRequest, FreezeTarget, LONG_LEASE_MS_MAX};
use evermind_process::exit::{Failure, NOT_ACQUIRED};
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use humantime::format_rfc3339_seconds;

use super::holders::Holders;
use super::target::Target;
use super::{failure, find, show};
use crate::cli::duration;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::lock::admin::Scope;
use crate::lock::owner;
use crate::lock::show::shown;

const REASON_BYTES_MAX: usize = 256;

/// Freeze a lock, a prefix or all locks, and show who is still running
///
/// No client gets a frozen lock, and refused clients see the owner and the reason. A key or a
/// prefix has one freeze, which lasts until --until, or until someone runs `evermind freeze remove`.
///
/// Needs an API key with the permission `freeze`, or the admin token and --tenant. To show the
/// holders or to wait for them, the API key also needs `read`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  \
    evermind freeze add --prefix deploy/ --reason 'the sale' --until 3d")]
pub(super) struct Args {
    #[command(flatten)]
    target: Target,
    /// Instead of KEY: reserve one free member of this pool, and print its name. The command briefly
    /// acquires the member, so it needs an API key that also has the permission `acquire`
    #[arg(long, value_name = "KEY", num_args = 1..)]
    #[arg(conflicts_with_all = ["key", "prefix", "all", "replace", "tenant"])]
    #[arg(help = "Instead of KEY: one free member of this pool", long_help)]
    pub(super) any_of: Vec<String>,
    /// Reason, shown to other clients; up to 256 bytes
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    #[arg(required_unless_present = "replace")]
    reason: Option<String>,
    /// Person or team to ask about the freeze; defaults to user@host, or the subject of a JWT
    #[arg(long, value_name = "TEXT")]
    #[arg(help = "Person or team to ask [default: user@host]", long_help)]
    owner: Option<String>,
    /// End of the freeze, within 366 days: a time from now (3d), a date (2027-01-31, meaning midnight
    /// UTC), a timestamp (2027-01-31T09:00:00+01:00) or `forever` [default: no expiry]
    #[arg(long, value_name = "TIME", value_parser = parse_end)]
    #[arg(help = "End, such as 3d or 2027-01-31 [default: none]", long_help)]
    until: Option<End>,
    /// Change an existing freeze without a gap. It keeps its end, reason and owner unless you pass
    /// new ones
    #[arg(long)]
    #[arg(help = "Change an existing freeze without a gap", long_help)]
    replace: bool,
    /// Wait up to this long, or `forever`, until the current holders have finished. The freeze stays
    /// if they have not. With --any-of: the maximum time to wait for a free member, by default 5s
    #[arg(long, value_parser = duration::parse_or_forever, value_name = "TIME")]
    #[arg(help = "Wait until the current holders have finished", long_help)]
    pub(super) wait: Option<Duration>,
    #[command(flatten)]
    pub(super) scope: Scope,
}

#[derive(Debug, Clone, Copy)]
enum End {
    At(SystemTime),
    Never,
}

fn parse_reason(text: &str) -> Result<String, String> {
    if text.trim().is_empty() || text.len() > REASON_BYTES_MAX || text.contains(char::is_control) {
        return Err(format!(
            "expected one line of 1 to {REASON_BYTES_MAX} bytes"
        ));
    }
    Ok(text.to_owned())
}

fn parse_end(text: &str) -> Result<End, &'static str> {
    if text == "forever" {
        return Ok(End::Never);
    }
    let now = SystemTime::now();
    let left = match evermind_api::parse_date(text) {
        Some(wall_ms) => {
            let end = UNIX_EPOCH + Duration::from_millis(wall_ms);
            end.duration_since(now).unwrap_or_default()
        }
        None => humantime::parse_duration(text).or(Err(
            "expected a time such as 3d, 2027-01-31 or 2027-01-31T09:00:00+01:00, or `forever`",
        ))?,
    };
    match duration::as_ms(left) {
        0 => Err("must be in the future"),
        1..=LONG_LEASE_MS_MAX => Ok(End::At(now + left)),
        _ => Err("must be within 366 days, or `forever`"),
    }
}

impl Args {
    /// Returns `--owner`, or else the user. Returns `None` if the server knows a better name.
    pub(super) fn owner(&self) -> Option<String> {
        let has_subject = || self.scope.tenant.is_none() && self.scope.connection.has_jwt();
        (self.owner.clone()).or_else(|| owner::user().filter(|_| !has_subject()))
    }

    /// Builds the request. `old` is the freeze to replace, whose terms are the defaults.
    pub(super) fn request(
        &self,
        target: FreezeTarget<'_>,
        old: Option<&Freeze>,
    ) -> Result<FreezeRequest, Failure> {
        let reason = self.reason.as_ref().or(old.map(|old| &old.reason));
        let reason = reason.ok_or_else(|| {
            Failure::usage(format!("{target} has no freeze to replace")).hint(
                "pass --reason to add a freeze; `evermind freeze list` shows the current ones",
            )
        })?;
        let expires_in_ms = match self.until {
            Some(End::At(end)) => match end.duration_since(SystemTime::now()) {
                Ok(left) => Some(duration::as_ms(left)),
                Err(_) => {
                    return Err(Failure::new("--until has passed, so nothing was frozen")
                        .hint("pass a later time"));
                }
            },
            Some(End::Never) => None,
            None => old.and_then(|old| old.expires_in_ms),
        };
        Ok(FreezeRequest {
            owner: match (&self.owner, old) {
                (None, Some(old)) => old.owner.clone(),
                _ => self.owner(),
            },
            expires_in_ms: expires_in_ms.map(|ms| ms.max(1)),
            // A freeze that somebody has added since the read must not lose its end.
            replace: self.replace && (old.is_some() || self.until.is_some()),
            ..FreezeRequest::new(target, reason)
        })
    }

    /// Describes the new freeze. `verb` is the start of the first line.
    pub(super) fn summary(&self, verb: &str, freeze: &Freeze) -> String {
        let end = freeze.expires_in_ms.map(|ms| {
            let time = format_rfc3339_seconds(SystemTime::now() + Duration::from_millis(ms));
            format!("{time}, in {}", duration::show(ms))
        });
        format!(
            "{verb} {}\nowner   {}\nreason  {}\nends    {}\nto end the freeze: {}\n",
            freeze.target(),
            shown(freeze.owner.as_deref()),
            freeze.reason,
            end.as_deref().unwrap_or("only when it is removed"),
            show::remove_command(self.scope.tenant.as_deref(), freeze.target()),
        )
    }
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let target = args.target.required()?;
    let client = args.scope.client()?.fail_fast();
    single_threaded()?.block_on(add(args, &client, target))
}

async fn add(args: &Args, client: &Client, target: FreezeTarget<'_>) -> Result<ExitCode, Failure> {
    let (tenant, json) = (args.scope.tenant.as_deref(), args.scope.json);
    // The freeze of a mistyped tenant would succeed, and stop nothing.
    args.scope.search().check().await?;
    let mut old = None;
    if args.replace {
        match progress::wait_for(client, NO_RESPONSE_YET, find(client, tenant, target)).await {
            Ok(found) => old = found,
            Err(error) => return output::print(json, Err(error), failure),
        }
    }
    let request = args.request(target, old.as_ref())?;
    let added = progress::wait_for(client, NO_RESPONSE_YET, client.add_freeze(tenant, &request));
    let verb = old.map_or("froze", |_| "changed the freeze of");
    let output = added.await.map(|response| Output {
        text: args.summary(verb, &response.value),
        json: response.body,
    });
    output::print(json, output, refusal)?;

    let holders = Holders {
        client,
        tenant,
        target,
    };
    if !json {
        match progress::wait_for(client, NO_RESPONSE_YET, holders.report()).await {
            Ok(text) => output::write(&text)?,
            Err(error) => say!("warning: cannot show who is still running: {error}"),
        }
    }
    if let Some(doubt) = holders.doubt().await {
        say!("warning: {doubt}");
    }
    if let Some(wait) = args.wait {
        holders.wait(wait).await?;
        say!("evermind: no lock under this freeze is held");
    }
    Ok(ExitCode::SUCCESS)
}

fn refusal(error: Error) -> Failure {
    let Error::Refused(problem) = &error else {
        return failure(error);
    };
    match &problem.freeze {
        Some(first) => Failure::new(format!("already frozen: {}", show::sentence(first)))
            .hint("pass --replace to change the end, the reason or the owner of that freeze")
            .code(NOT_ACQUIRED),
        None => failure(error),
    }
}
