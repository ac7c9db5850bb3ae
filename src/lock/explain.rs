//! `evermind lock show`: a lock's holders, its queue, and the reason why its waiters wait.

use std::fmt::Write as _;
use std::process::ExitCode;

use evermind_client::{
    Blockers, Client, Code, Deadlock, Error, Freeze, LockInfo, WaitEdge, WaitParty,
};
use evermind_process::exit::{Failure, NOT_HELD};
use evermind_process::say;

use super::admin::{self, Target};
use crate::cli::client_error::to_failure;
use crate::cli::duration;
use crate::cli::freezes::{frozen_sentence, remove_command, sentence as freeze_sentence};
use crate::cli::lock_text::{self, party_name};
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};

/// Maximum waiters that are shown.
const QUEUE_MAX: u32 = 10;

pub(super) fn run(target: &Target, is_stale: bool) -> Result<ExitCode, Failure> {
    let show = async |client: &Client| {
        let read = progress::wait_for(client, NO_RESPONSE_YET, read(client, target, is_stale));
        Ok(read.await?.into())
    };
    target.scope.run(show, |error| match &error {
        Error::Refused(problem)
            if problem.code == Code::LockNotFound && problem.reserved.is_none() =>
        {
            without_holder(target, problem.freeze.as_ref()).code(NOT_HELD)
        }
        _ => to_failure(error),
    })
}

fn without_holder(target: &Target, freeze: Option<&Freeze>) -> Failure {
    let key = &target.key;
    if let Some(freeze) = freeze {
        let remove = remove_command(target.scope.tenant.as_deref(), &freeze.id);
        let freeze = freeze_sentence(freeze);
        return Failure::new(format!("the lock {key:?} has no holder, and {freeze}"))
            .hint(format!("`{remove}` ends the freeze"));
    }
    let history = command(target, "history", key);
    Failure::new(format!("the lock {key:?} is free")).hint(format!(
        "`{history}` shows its recent holders, and `evermind lock list` the locks that are held"
    ))
}

async fn read(client: &Client, target: &Target, is_stale: bool) -> Result<Output, Error> {
    let lock = match target.scope.tenant {
        Some(_) => client.lock_of(target.lock()).await,
        None => client.show(&target.key, is_stale).await,
    };
    let is_explained = !is_stale && !target.scope.json;
    match lock {
        Ok(lock) => {
            let mut text =
                lock_text::one(&lock.value) + &kind(target, &lock.value) + &metadata(&lock.value);
            if is_explained {
                text += &explain(client, target, lock.value.waiting > 0).await;
            }
            let json = lock.body;
            Ok(Output { json, text })
        }
        Err(error) => {
            if is_explained
                && let Error::Refused(problem) = &error
                && (problem.reserved.is_some() || problem.freeze.is_some())
            {
                let is_frozen = problem.freeze.is_some();
                for line in explain(client, target, is_frozen)
                    .await
                    .trim_start()
                    .lines()
                {
                    say!("{line}");
                }
            }
            Err(error)
        }
    }
}

/// Returns the queue, the chain and the deadlock of a lock. The holder is worth showing without
/// them, so a failure is only a warning.
async fn explain(client: &Client, target: &Target, may_have_queue: bool) -> String {
    let queue = async {
        if !may_have_queue {
            return Ok(String::new());
        }
        let page = client.waiters(target.lock(), None, Some(QUEUE_MAX)).await?;
        if page.value.waiters.is_empty() {
            return Ok(String::new());
        }
        let mut text = format!("\nQueue:\n{}", admin::waiters_table(&page.value.waiters));
        if page.value.cursor.is_some() {
            let waiters = command(target, "waiters", &target.key);
            let _ = writeln!(text, "and more: `{waiters}`");
        }
        Ok(text)
    };
    let (queue, blockers) = tokio::join!(queue, client.blockers(target.lock()));
    let warn = |error: Error| {
        say!("warning: cannot explain the waits: {error}");
        String::new()
    };
    let mut text = queue.unwrap_or_else(warn);
    if !text.is_empty() && blockers.as_ref().is_ok_and(|it| it.value.freeze.is_some()) {
        let admit = lock_text::admit_command(target.scope.tenant.as_deref(), &target.key, None);
        let _ = writeln!(text, "To let one waiter pass: {admit}");
    }
    text + &blockers.map_or_else(warn, |it| reasons(target, &it.value))
}

/// Describes a lock's freeze, the other keys of its grant, and the pool from which the lock was granted.
fn kind(target: &Target, lock: &LockInfo) -> String {
    let mut text = String::new();
    if let Some(freeze) = &lock.freeze {
        let remove = remove_command(target.scope.tenant.as_deref(), &freeze.id);
        let _ = writeln!(text, "\nNo new grants: {}", freeze_sentence(freeze));
        let _ = writeln!(text, "To end the freeze: {remove}");
    }
    if let Some(keys) = &lock.keys {
        let keys = keys.join(", ");
        let _ = writeln!(text, "\nOne grant, which is released as a whole: {keys}");
    }
    if let Some(pool) = &lock.any_of {
        let _ = writeln!(text, "\nPool: {}", pool.join(", "));
    }
    text
}

fn metadata(lock: &LockInfo) -> String {
    let json = |metadata| serde_json::to_string(metadata).unwrap_or_default();
    if lock.holders.is_empty() {
        let line = |metadata| format!("\nMetadata: {}\n", json(metadata));
        return lock.metadata.as_ref().map_or_default(line);
    }
    let mut text = String::new();
    for holder in &lock.holders {
        if let Some(metadata) = &holder.metadata {
            let token = holder.fencing_token;
            let gap = if text.is_empty() { "\n" } else { "" };
            let _ = writeln!(text, "{gap}Metadata of token {token}: {}", json(metadata));
        }
    }
    text
}

fn reasons(target: &Target, blockers: &Blockers) -> String {
    let mut text = String::new();
    let cycle = blockers.deadlock.as_ref().map_or(&[][..], |d| &d.cycle);
    let is_in_cycle = |edge: &WaitEdge| cycle.iter().any(|other| other.waiter == edge.waiter);
    // A chain that only repeats the holders or the cycle adds nothing.
    let mut waits = blockers.chain.iter().filter(|edge| edge.depth > 0);
    if waits.any(|edge| !(blockers.deadlocked && is_in_cycle(edge))) {
        text += "\nBlocked by:\n";
        for edge in &blockers.chain {
            let indent = "  ".repeat(usize::try_from(edge.depth.min(20)).unwrap_or(0) + 1);
            let _ = writeln!(text, "{indent}{}", sentence(edge));
        }
        if blockers.truncated {
            text += "  and more\n";
        }
    }
    for wait in &blockers.frozen_waits {
        let admit = lock_text::admit_command(
            target.scope.tenant.as_deref(),
            &wait.key,
            wait.waiter.ticket,
        );
        let _ = writeln!(
            text,
            "\nThe lock stays held, because {}",
            frozen_sentence(wait)
        );
        let _ = writeln!(text, "To let it finish: {admit}");
    }
    match &blockers.deadlock {
        Some(deadlock) => text += &deadlock_text(target, deadlock, blockers.deadlocked),
        None if blockers.deadlocked => text += "\nDEADLOCK: its cycle is too long to show\n",
        None if !blockers.complete => text += "\nToo many waits to rule out a deadlock\n",
        None => {}
    }
    text
}

fn deadlock_text(target: &Target, deadlock: &Deadlock, is_member: bool) -> String {
    let mut text = String::from(if is_member {
        "\nDEADLOCK: these requests wait for each other\n"
    } else {
        "\nDEADLOCK ahead: the queue waits behind these requests, which wait for each other\n"
    });
    for edge in &deadlock.cycle {
        let _ = writeln!(text, "  {}", sentence(edge));
    }
    if let Some(WaitEdge { key, waiter, .. }) = deadlock.cycle.first()
        && let Some(waiter) = waiter
        && let Some(ticket) = waiter.ticket
    {
        let name = party_name(waiter);
        let evict = command(target, &format!("evict --ticket {ticket}"), key);
        let _ = writeln!(
            text,
            "To break it, make the acquire of {name} fail:\n  {evict}"
        );
    }
    text
}

/// Describes an edge, for example `ann (ses_3) has waited 2.0s for b, held by bob (ses_4) for 9.1s`.
fn sentence(
    WaitEdge {
        key,
        waiter,
        blocker,
        ..
    }: &WaitEdge,
) -> String {
    let time = |ms: Option<u64>| ms.map(|ms| format!(" for {}", duration::show(ms)));
    let other = party_name(blocker);
    let held = time(blocker.held_for_ms).unwrap_or_default();
    match (waiter, blocker.ticket) {
        (None, None) if blocker.released => format!("{key} is {}", closed(blocker)),
        (None, None) => format!("{other} has held {key}{held}"),
        (None, Some(_)) => format!("{key} is reserved for {other}"),
        (Some(waiter), ticket) => {
            let elapsed = duration::show(waiter.waited_ms.unwrap_or_default());
            let reason = match ticket {
                Some(_) => format!("queued behind {other}"),
                None if blocker.released => format!("which is {}", closed(blocker)),
                None => format!("held by {other}{held}"),
            };
            format!(
                "{} has waited {elapsed} for {key}, {reason}",
                party_name(waiter)
            )
        }
    }
}

/// Describes a grant that was released, and still blocks its lock.
fn closed(grant: &WaitParty) -> String {
    if grant.forced {
        format!(
            "broken, and closed until the lease of {} runs out",
            party_name(grant)
        )
    } else {
        format!("cooling down after its release by {}", party_name(grant))
    }
}

/// Returns a `lock` command for the tenant of `target`.
pub(super) fn command(target: &Target, verb: &str, key: &str) -> String {
    lock_text::lock_command(target.scope.tenant.as_deref(), verb, key)
}
