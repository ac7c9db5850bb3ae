//! Clocks that jump or run at a wrong rate (libfaketime).

use std::fs;
use std::time::{Duration, Instant, SystemTime};

use evermind_checker::history::{Op, Reply};
use evermind_harness::cluster::NODES;
use evermind_harness::until;

use crate::cluster::{Cluster, others};
use crate::context::Context;
use crate::load::operation::Operation;
use crate::setup::RATES;

const HOUR_S: i64 = 3_600;
const MILLION: u128 = 1_000_000;
/// Allows for retries: the third node may win an election if nothing was committed without it.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_mins(2);
/// Number of the client that measures leases.
const PROBE: u64 = 1_200;

/// Sets a node's clocks; `time` has libfaketime's format.
fn set(cluster: &Cluster, id: u64, time: &str) {
    let path = cluster.dir().join(format!("clock-{id}"));
    let new = path.with_extension("new");
    // Atomic, because the node may read the file at any time.
    fs::write(&new, format!("{time}\n")).expect("a file for a clock");
    fs::rename(&new, &path).expect("a file for a clock");
}

/// The wall clock of each node jumps forward and back by an hour, finally ten times a second.
pub(crate) fn wall(context: &Context<'_>) {
    let cluster = context.cluster;
    while context.has_time() {
        context.await_progress();
        for (at, offset) in [HOUR_S, -HOUR_S].into_iter().enumerate() {
            // Neighbouring nodes jump in opposite directions.
            for id in NODES {
                let signed = if (at as u64 + id).is_multiple_of(2) {
                    offset
                } else {
                    -offset
                };
                set(cluster, id, &format!("{signed:+}s"));
            }
            context.record_fault();
            context.sleep_ms(1_500);
            // A new process logs its start with the wrong date.
            let victim = context.random_node();
            cluster.kill(victim);
            cluster.restart(victim);
            let off_s = date_off_s(cluster, victim);
            context.record_effect(
                "logs with a date that is wrong by an hour",
                u64::from((3_500..3_700).contains(&off_s)),
            );
        }
        // Not counted as faults: the effect of a single toggle is not verified.
        let strobing = Instant::now() + Duration::from_secs(3);
        let mut ahead = true;
        while Instant::now() < strobing {
            for id in NODES {
                set(cluster, id, if ahead { "+3600s" } else { "-3600s" });
            }
            ahead = !ahead;
            context.sleep_ms(100);
        }
        for id in NODES {
            set(cluster, id, "+0s");
        }
    }
}

/// The error of the newest date in a node's log, in seconds.
fn date_off_s(cluster: &Cluster, id: u64) -> u64 {
    let text = cluster.node(id).log_text();
    let stamps = text.lines().rev().filter_map(unix_seconds);
    let Some(stamp) = stamps.into_iter().next() else {
        return 0;
    };
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    now.expect("after 1970").as_secs().abs_diff(stamp)
}

/// The date at the start of a line, for example 2026-11-24T20:01:17.775870Z.
fn unix_seconds(line: &str) -> Option<u64> {
    let (stamp, _) = line.split_once('Z')?;
    let (date, time) = stamp.split_once('T')?;
    let numbers = |text: &str, by: char| -> Option<Vec<u64>> {
        let parts = text
            .split(by)
            .map(|part| part.split('.').next()?.parse().ok());
        parts.collect()
    };
    let (date, time) = (numbers(date, '-')?, numbers(time, ':')?);
    let ([year, month, day], [hour, minute, second]) = (&date[..], &time[..]) else {
        return None;
    };
    // Days since 1970, with years that start in March.
    let (year, month) = if *month <= 2 {
        (year - 1, month + 9)
    } else {
        (*year, month - 3)
    };
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
    Some((days - 719_469) * 86_400 + hour * 3_600 + minute * 60 + second)
}

/// All clocks of one node run 10% fast, all clocks of another node 10% slow, and each of them leads
/// in turn. No lease may end before its length divided by 1.1, measured with the right clock.
pub(crate) fn rate(context: &Context<'_>) {
    let cluster = context.cluster;
    let leaders = [
        (RATES[0].0, "leases 10% short under a fast leader"),
        (RATES[1].0, "leases 10% long under a slow leader"),
    ];
    while context.has_time() {
        for (skewed, name) in leaders {
            context.await_progress();
            until(
                "the node with the wrong clock leads",
                LEADERSHIP_TIMEOUT,
                || {
                    let leader = cluster.leader();
                    if leader == skewed {
                        return Some(());
                    }
                    let third = others(skewed).into_iter().find(|id| *id != leader);
                    let third = third.expect("three nodes");
                    let term = cluster.term();
                    cluster.kill(third);
                    // Entries committed now are on the skewed node and not on the third one, so of
                    // these two only the skewed one can be elected.
                    context.sleep_ms(500);
                    cluster.kill(leader);
                    cluster.launch(third);
                    context.await_term_above(term, &[skewed, third]);
                    cluster.restart(leader);
                    None
                },
            );
            context.record_fault();
            for _ in 0..3 {
                let term = cluster.term();
                let (lease_ms, lasted) = lease_by_true_time(context);
                let still_leads = cluster.leader() == skewed && cluster.term() == term;
                let lasted = lasted.as_micros() * MILLION / u128::from(lease_ms * 1_000);
                context.require(lasted >= MILLION * 10 / 11, || {
                    format!(
                        "a lease of {lease_ms} ms ended after {lasted} millionths of its length"
                    )
                });
                let seen = if skewed == RATES[0].0 {
                    lasted < MILLION * 97 / 100
                } else {
                    lasted > MILLION * 107 / 100
                };
                context.record_effect(name, u64::from(still_leads && seen));
            }
        }
    }
}

/// An upper bound on the length of a lease by the machine's clock: from the first holder's request
/// to the second holder's grant. Returns the nominal and the measured length.
fn lease_by_true_time(context: &Context<'_>) -> (u64, Duration) {
    let lease_ms = 4_000;
    let key = format!("rate-{}", context.load.timeline.now().0);
    let (first, second) = (format!("first-{key}"), format!("second-{key}"));
    let mut caller = context.caller(PROBE, context.random_node());
    // Opens the connection, so that the TLS handshake is not measured.
    caller.call_once(&Operation::of(&key, &first, Op::Read));
    let start = Instant::now();
    let first_told = caller.call_once(&Operation::acquire(&key, &first, lease_ms, 0));
    let next = caller.call_once(&Operation::acquire(&key, &second, 1_000, 10_000));
    let ended = Instant::now();
    let granted = |reply: &Reply| matches!(reply, Reply::Granted { .. });
    context.require(granted(&first_told) && granted(&next), || {
        format!("{key}: {first_told:?}, then {next:?}")
    });
    caller.call_once(&Operation::of(&key, &second, Op::Release));
    (lease_ms, ended.duration_since(start))
}

#[cfg(test)]
mod tests {
    use super::unix_seconds;

    #[test]
    fn the_date_of_a_log_line_is_parsed() {
        assert_eq!(unix_seconds("1970-01-01T00:00:01.5Z INFO x"), Some(1));
        assert_eq!(
            unix_seconds("2026-11-24T19:01:19.787448Z  WARN y"),
            Some(1_795_546_879)
        );
        assert_eq!(unix_seconds("error: no date"), None);
    }
}
