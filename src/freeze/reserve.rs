//! `evermind freeze add --any-of`: reserves a free member of a pool.
//!
//! The command holds the member's lock while it adds the freeze, so no job and no other reservation
//! can get that member in between. Unless it has printed the member, it removes the freeze again.

use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{AcquireRequest, Client, Code, Error, FreezeRequest, FreezeTarget, Wait};
use evermind_process::exit::Failure;
use evermind_process::say;
use futures_util::FutureExt as _;

use super::add::Args;
use super::target::checked;
use super::{failure, find, show};
use crate::cli::client_error::to_failure;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::lock::run::{Signals, die_of, fatal_signal};
use crate::lock::waiting;

/// The time after which the member is free again if this process is killed.
const LEASE: Duration = Duration::from_secs(10);

/// Call this before any other thread is started.
pub(super) async fn run(args: &Args) -> Result<ExitCode, Failure> {
    for member in &args.any_of {
        checked(FreezeTarget::Key(member))?;
    }
    let client = args.scope.client()?.fail_fast();
    let mut signals = Signals::new()
        .map_err(|error| Failure::new(format!("cannot listen for signals: {error}")))?;
    let outcome = Box::pin(reserve(args, &client, &mut signals)).await;
    // Waits for the release, also of an acquire that was interrupted.
    client.close().await;
    match outcome {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(Stop::Failed(failure)) => Err(failure),
        Err(Stop::Interrupted(signal)) => Ok(die_of(signal)),
    }
}

enum Stop {
    Failed(Failure),
    Interrupted(nix::sys::signal::Signal),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

async fn reserve(args: &Args, client: &Client, signals: &mut Signals) -> Result<(), Stop> {
    let json = args.scope.json;
    let wait = Wait::lasting(args.wait.unwrap_or(Wait::default().duration_max()));
    let acquire = AcquireRequest {
        key: None,
        any_of: Some(args.any_of.clone()),
        fifo: true,
        owner: args.owner(),
        ..AcquireRequest::new("", LEASE).with_wait(wait)
    };
    let attempt = async |request: &AcquireRequest| client.lock(request).await;
    let granted = tokio::select! {
        granted = waiting::acquire(client, &acquire, attempt) => granted,
        signal = fatal_signal(signals) => return Err(Stop::Interrupted(signal)),
    };
    let lock = match granted {
        Ok(lock) => lock,
        Err(error) => return Ok(output::print(json, Err(error), to_failure).map(drop)?),
    };
    let member = lock.key().to_owned();
    let request = args.request(FreezeTarget::Key(&member), None)?;

    // A signal does not cancel this request, because its outcome would then be unknown.
    let added =
        progress::wait_for(client, NO_RESPONSE_YET, client.add_freeze(None, &request)).await;
    let may_exist = added.as_ref().err().is_none_or(Error::is_outcome_unknown);
    let is_lost = matches!(lock.release().await, Err(Error::Lost(_)));
    let outcome = match fatal_signal(signals).now_or_never() {
        Some(signal) => Err(Stop::Interrupted(signal)),
        None if is_lost => Err(Stop::Failed(
            Failure::new(format!(
                "the lock {member:?} was lost, so a job may be using it"
            ))
            .hint("repeat the command"),
        )),
        None => {
            let summary = added.as_ref().map(|it| args.summary("froze", &it.value));
            let summary = summary.unwrap_or_default();
            let output = added.map(|response| Output {
                json: response.body,
                text: format!("{member}\n"),
            });
            let printed = output::print(json, output, refusal);
            printed.map(|_| say_lines(&summary)).map_err(Stop::Failed)
        }
    };
    if outcome.is_err() && may_exist {
        undo(client, &member, &request).await;
    }
    outcome
}

/// Writes to stderr, so that a script gets only the member from stdout.
fn say_lines(text: &str) {
    for line in text.lines() {
        say!("{line}");
    }
}

fn refusal(error: Error) -> Failure {
    if error.code() == Some(&Code::AlreadyFrozen) {
        return to_failure(error).hint("repeat the command, which then skips this member");
    }
    failure(error)
}

/// Removes the freeze that `request` has added, if it has.
async fn undo(client: &Client, member: &str, request: &FreezeRequest) {
    let target = FreezeTarget::Key(member);
    let removal = async {
        // After an unknown outcome, the freeze can be that of a colleague.
        let is_own = find(client, None, target).await?.is_some_and(|freeze| {
            freeze.reason == request.reason
                && (request.owner.is_none() || freeze.owner == request.owner)
        });
        if is_own {
            client.remove_freeze(None, target).await?;
        }
        Ok::<(), Error>(())
    };
    if let Err(error) = progress::wait_for(client, "removing the freeze", removal).await {
        say!("warning: {target} may still be frozen: {error}");
        say!("hint: run `{}`", show::remove_command(None, target));
    }
}
