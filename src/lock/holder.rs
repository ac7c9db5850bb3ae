//! `evermind lock extend` and `evermind lock release`: the commands of a lock's holder.

use std::num::NonZeroU64;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use evermind_client::{Client, Code, Error, ExtendRequest, ReleaseOptions, Released, TRUST_MAX};
use evermind_process::exit::{Failure, NOT_HELD};
use evermind_process::say;

use super::grant_file::{self, Saved, SavedGrant};
use crate::cli::client_error::{to_failure, to_failure_of_holder};
use crate::cli::connection::ClientArgs;
use crate::cli::duration::{self, as_ms};
use crate::cli::lock_text;
use crate::cli::output::{self, Output};
use crate::cli::progress::{self, NO_RESPONSE_YET};

const OTHER_GRANT: &str = "nothing was changed, because the uuid does not hold the grant with this --token; `evermind lock show` prints the current token";

const NO_SUCCESS: &str = "the work may have run without its lock, or the lock may still be held; `evermind lock history KEY` shows its holders, and a cleanup needs --outcome failure or no outcome";

const LONG_AFTER: &str = "the lock was not released: repeat the command with --after 24h or less; a longer time needs an exclusive lock without a session, and an API key with the permission `long_lease`";

/// The variable in which the watchdog passes `--uuid`, because other users can read arguments.
pub(super) const WATCHDOG_UUID: &str = "JOB_WATCHDOG_UUID";

/// The grant that a command refers to.
#[derive(Debug, clap::Args)]
struct GrantArgs {
    /// Name of the lock. For locks that were acquired together, any one name means all of them
    #[arg(required_unless_present = "grant")]
    #[arg(help = "Name of the lock", long_help)]
    key: Option<String>,
    /// Holder uuid, as printed by `lock acquire`
    #[arg(long, required_unless_present = "grant")]
    #[arg(env = WATCHDOG_UUID, hide_env = true)]
    uuid: Option<String>,
    /// Fencing token of the grant, as printed by `lock acquire`. If the uuid holds another grant or
    /// waits, nothing changes, and the exit code is 3
    #[arg(long, value_name = "N")]
    #[arg(help = "Fencing token of the grant", long_help)]
    token: Option<NonZeroU64>,
    /// File with the output of `lock acquire --json`, instead of KEY, --uuid and --token. If the
    /// file is missing or empty, or has a refusal or a grant that has ended, `extend` exits
    /// with 3, and `release` succeeds unless it has --outcome success. For the grant of another
    /// tenant or cluster, the exit code is 77
    #[arg(long, value_name = "FILE", conflicts_with_all = ["key", "uuid", "token"])]
    #[arg(help = "Saved output of `lock acquire --json`", long_help)]
    grant: Option<PathBuf>,
}

struct Holder {
    /// The keys of the grant as far as they are known, at least one.
    keys: Vec<String>,
    uuid: String,
    fencing_token: Option<u64>,
    saved: Option<Box<SavedGrant>>,
}

impl Holder {
    /// Returns the end of the grant of `--grant`, if `response` says that the grant is not held.
    async fn end<T>(
        &self,
        client: &Client,
        response: &Result<T, Error>,
    ) -> Result<Option<grant_file::End>, Failure> {
        match (&self.saved, response) {
            (Some(saved), Err(error)) if grant_file::has_ended(error) => {
                Box::pin(saved.end(client, error)).await.map(Some)
            }
            _ => Ok(None),
        }
    }
}

impl GrantArgs {
    /// Returns the holder, or the reason why the file of `--grant` has none.
    fn holder(&self) -> Result<Result<Holder, String>, Failure> {
        let Some(path) = &self.grant else {
            return Ok(Ok(Holder {
                keys: vec![self.key.clone().unwrap_or_default()],
                uuid: self.uuid.clone().unwrap_or_default(),
                fencing_token: self.token.map(u64::from),
                saved: None,
            }));
        };
        Ok(match grant_file::read(path)? {
            Saved::NoGrant(why) => Err(why),
            Saved::Grant(saved) => Ok(Holder {
                keys: grant_file::keys(&saved.grant.config),
                uuid: saved.grant.config.uuid.clone(),
                fencing_token: Some(saved.grant.fencing_token),
                saved: Some(saved),
            }),
        })
    }
}

fn failure(error: Error) -> Failure {
    match error.code() {
        Some(Code::GrantEnded) => to_failure(error).hint(OTHER_GRANT),
        _ => to_failure_of_holder(error),
    }
}

/// Extend the lease of a lock, or set its remaining time
///
/// If a stage of the grant is running, the lease ends no earlier than that stage.
#[derive(Debug, clap::Args)]
pub(super) struct Extend {
    #[command(flatten)]
    held: GrantArgs,
    /// Time to add to the remaining lease, for example 10s
    #[arg(long, value_parser = duration::parse_length, value_name = "TIME")]
    #[arg(required_unless_present = "lease", conflicts_with = "lease")]
    by: Option<Duration>,
    /// New remaining lease, shorter or longer: up to 366d, or `forever`
    #[arg(long, value_parser = duration::parse_lease, value_name = "TIME")]
    #[arg(help = "New remaining lease, or `forever`", long_help)]
    lease: Option<Duration>,
    #[command(flatten)]
    common: ClientArgs,
}

/// Release a lock, or cancel a wait
///
/// If a stage of the grant is running, the release takes effect when that stage has ended.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  evermind lock release --grant grant.json --outcome failure")]
pub(super) struct Release {
    #[command(flatten)]
    held: GrantArgs,
    /// Release the lock now, but let no client acquire it for this long (up to 366d), whatever
    /// its lease was. The time ends early with the lock's --max-hold or session. More than 24h
    /// needs an exclusive lock without a session, and the permission `long_lease`
    #[arg(long, value_parser = duration::parse_hold_time, value_name = "TIME")]
    #[arg(help = "Keep the lock closed for this long", long_help)]
    after: Option<Duration>,
    /// Result of the work, for the lock's history. With `success`, the exit code is 3 unless the
    /// grant is still held, or the history shows that the grant of --grant was released with a
    /// success
    #[arg(long, value_parser = ["success", "failure"])]
    #[arg(help = "Result of the work", long_help)]
    outcome: Option<String>,
    /// Note on the outcome; cut to 256 bytes
    #[arg(long, value_name = "TEXT", requires = "outcome")]
    message: Option<String>,
    #[command(flatten)]
    common: ClientArgs,
}

impl Release {
    fn claims_success(&self) -> bool {
        self.outcome.as_deref() == Some("success")
    }
}

pub(super) async fn extend(args: &Extend) -> Result<ExitCode, Failure> {
    let holder = (args.held.holder()?)
        .map_err(|why| grant_file::no_grant(format!("nothing was extended, because {why}")))?;
    let client = args.common.connection.client()?.fail_fast();
    let no_expiry = args.lease == Some(Duration::MAX);
    let change = ExtendRequest {
        extend_by_ms: args.by.map(as_ms),
        lease_ms: args.lease.filter(|_| !no_expiry).map(as_ms),
        no_expiry,
        fencing_token: holder.fencing_token,
        ..ExtendRequest::default()
    };
    let extend = client.change_lease(&holder.keys[0], &holder.uuid, change);
    let response = progress::wait_for(&client, NO_RESPONSE_YET, extend).await;
    let end = holder.end(&client, &response).await;
    let output = response.map(|response| {
        let extended = response.value;
        if args
            .lease
            .is_some_and(|lease| extended.expires_in_ms > as_ms(lease))
        {
            say!("evermind: a running stage keeps the lock for longer than --lease");
        }
        let text = format!(
            "extended {}\ntoken  {}\n{}",
            extended.keys.as_ref().unwrap_or(&holder.keys).join(", "),
            extended.fencing_token,
            lock_text::lease_line(extended.expires_in_ms, extended.no_expiry)
        );
        let json = response.body;
        Output { json, text }
    });
    output::print(args.common.json, output, |error| match end {
        Ok(Some(end)) => grant_file::no_grant(end.why),
        Ok(None) => failure(error),
        Err(foreign) => foreign,
    })
}

pub(super) async fn release(args: &Release) -> Result<ExitCode, Failure> {
    let holder = match args.held.holder()? {
        Ok(holder) => holder,
        Err(why) => return nothing_to_release(args, &why, false),
    };
    let client = args.common.connection.client()?.fail_fast();
    let options = ReleaseOptions {
        after: args.after.unwrap_or_default(),
        outcome: args.outcome.clone().map(Into::into),
        outcome_message: args.message.clone().unwrap_or_default(),
        fencing_token: holder.fencing_token,
    };
    let release = client.release_with(&holder.keys[0], &holder.uuid, &options);
    let response = progress::wait_for(&client, NO_RESPONSE_YET, release).await;
    let foreign = match holder.end(&client, &response).await {
        Ok(Some(end)) => return nothing_to_release(args, &end.why, end.has_succeeded),
        outcome => outcome.err(),
    };
    let was_waiting = response.as_ref().is_ok_and(|it| it.value.cancelled);
    let output = response.map(|response| Output {
        text: describe(&response.value, &holder.keys),
        json: response.body,
    });
    let code = output::print(args.common.json, output, |error| match error.code() {
        Some(Code::Forbidden | Code::InvalidRequest) if args.after > Some(TRUST_MAX) => {
            to_failure(error).hint(LONG_AFTER)
        }
        _ => foreign.unwrap_or_else(|| failure(error)),
    })?;
    if was_waiting && args.claims_success() {
        return Err(no_success("the uuid was only waiting for the lock"));
    }
    Ok(code)
}

fn describe(released: &Released, requested: &[String]) -> String {
    let keys = released.keys.as_deref().unwrap_or(requested).join(", ");
    if let Some(stage) = &released.stage {
        let left = duration::show(stage.expires_in_ms);
        let stage = lock_text::stage(stage);
        return format!(
            "released {keys}\nheld until its stage has ended: {stage}\n\
             if that process has died, the stage lapses in {left}; `evermind lock break --now` opens the lock earlier\n"
        );
    }
    match released.closed_for_ms {
        _ if released.cancelled => format!("cancelled the wait for {keys}\n"),
        Some(ms) => format!("released {keys}\nclosed for {}\n", duration::show(ms)),
        None => format!("released {keys}\n"),
    }
}

/// Ends a release that has no grant. A cleanup succeeds, because it runs after every kind of
/// failure. A claim of success fails, unless it repeats an earlier release that `has_succeeded`.
fn nothing_to_release(args: &Release, why: &str, has_succeeded: bool) -> Result<ExitCode, Failure> {
    if args.common.json {
        output::line(r#"{"released":false}"#)?;
    }
    if args.claims_success() && !has_succeeded {
        return Err(no_success(why));
    }
    say!("evermind: nothing was released, because {why}");
    Ok(ExitCode::SUCCESS)
}

fn no_success(why: &str) -> Failure {
    let failure = Failure::new(format!("no success was recorded, because {why}"));
    failure.hint(NO_SUCCESS).code(NOT_HELD)
}
