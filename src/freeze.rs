//! `evermind freeze`: stops new grants on a key or a prefix.

mod add;
mod holders;
mod reserve;
pub(crate) mod show;
mod target;

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use evermind_client::{Client, Code, Error, Freeze, FreezeTarget};
use evermind_process::exit::Failure;
use evermind_process::runtime::single_threaded;
use evermind_process::say;

use self::holders::Holders;
use self::target::Target;
use crate::admin::tenant::Found;
use crate::cli::client_error::to_failure;
use crate::cli::help;
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::lock::admin::Scope;

/// The time limit of an extra read, such as [`covering`]. The command already has its result.
const COVERING_TIMEOUT: Duration = Duration::from_secs(3);

/// Stop new grants on a lock or a prefix, such as deployments
///
/// A freeze takes effect at once, and needs no running process. Current holders can finish, and
/// waiters keep their positions. When the freeze ends, the queues continue in order.
#[derive(Debug, clap::Args)]
#[command(after_long_help = help::FREEZE_TABLE)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Add(add::Args),
    /// List the freezes and their waiters
    ///
    /// With KEY or --prefix, lists only the freezes that cover such a lock.
    List(Selection),
    /// End your own freeze, or a colleague's
    ///
    /// Ends the freeze of exactly this key or prefix, and lists the freezes that still apply.
    ///
    /// Needs an API key with the permission `freeze`, or the admin token and --tenant.
    Remove(Selection),
}

#[derive(Debug, clap::Args)]
struct Selection {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.command {
        Command::Add(args) if args.any_of.is_empty() => add::run(args),
        Command::Add(args) => single_threaded()?.block_on(reserve::run(args)),
        Command::List(args) => list(args),
        Command::Remove(args) => remove(args),
    }
}

fn list(Selection { target, scope }: &Selection) -> Result<ExitCode, Failure> {
    let target = target.given()?.unwrap_or(FreezeTarget::All);
    let list = async |client: &Client| {
        let read = client.freezes(scope.tenant.as_deref(), target);
        let response = progress::wait_for(client, NO_RESPONSE_YET, read).await?;
        let freezes = response.value.freezes;
        let mut text = show::table(&freezes);
        if !scope.json && !freezes.is_empty() {
            let holders = Holders {
                client,
                tenant: scope.tenant.as_deref(),
                target,
            };
            text += &holders.waiting_behind(&freezes).await;
        }
        let output = Output {
            json: response.body,
            text,
        };
        let nothing = freezes.is_empty().then_some("no freezes");
        Ok(Found {
            output,
            nothing,
            cursor: None,
        })
    };
    scope.run(list, to_failure)
}

fn remove(Selection { target, scope }: &Selection) -> Result<ExitCode, Failure> {
    let (target, tenant) = (target.required()?, scope.tenant.as_deref());
    let remove = async |client: &Client| {
        let removal = client.remove_freeze(tenant, target);
        let response = progress::wait_for(client, NO_RESPONSE_YET, removal).await?;
        let remaining = show::section("These freezes still apply", &response.value.remaining);
        let output = Output {
            json: response.body,
            text: format!("ended the freeze of {target}\n{remaining}"),
        };
        Ok(output.into())
    };
    scope.run(remove, |error| match &error {
        Error::Refused(problem) if !problem.remaining.is_empty() => {
            let other = problem.remaining[0].target();
            let command = show::remove_command(tenant, other);
            let hint = format!("`{command}` ends the freeze of {other}");
            to_failure(error).hint(hint)
        }
        _ => failure(error),
    })
}

/// Returns the freezes that cover a key of `target`, for a command that shows them beside its own
/// result. A failure is only a warning.
pub(crate) async fn covering(
    client: &Client,
    tenant: Option<&str>,
    target: FreezeTarget<'_>,
) -> Vec<Freeze> {
    match tokio::time::timeout(COVERING_TIMEOUT, client.freezes(tenant, target)).await {
        Ok(Ok(response)) => return response.value.freezes,
        Ok(Err(error)) => say!("warning: cannot read the freezes: {error}"),
        Err(_) => say!("warning: cannot read the freezes: {NO_RESPONSE_YET}"),
    }
    Vec::new()
}

/// Returns the target of a `--prefix` that filters a list, and is empty by default.
pub(crate) fn under(prefix: &str) -> FreezeTarget<'_> {
    match prefix {
        "" => FreezeTarget::All,
        prefix => FreezeTarget::Prefix(prefix),
    }
}

/// Returns the freeze of exactly this target.
async fn find(
    client: &Client,
    tenant: Option<&str>,
    target: FreezeTarget<'_>,
) -> Result<Option<Freeze>, Error> {
    let freezes = client.freezes(tenant, target).await?.value.freezes;
    Ok(freezes.into_iter().find(|freeze| freeze.target() == target))
}

/// Works like [`to_failure`], for the change of a freeze.
fn failure(error: Error) -> Failure {
    let hint = match &error {
        _ if error.is_outcome_unknown() => {
            "when the cluster is available, `evermind freeze list` shows whether the change took effect"
        }
        Error::Refused(problem)
            if problem.code == Code::Forbidden && !problem.is_outside_prefix =>
        {
            "use an API key from `evermind keys create --allow read --allow freeze`, or the admin token with --tenant TENANT"
        }
        Error::Refused(problem) if problem.code == Code::LimitReached => {
            "remove the freezes in `evermind freeze list` that are no longer needed"
        }
        _ => return to_failure(error),
    };
    to_failure(error).hint(hint)
}
