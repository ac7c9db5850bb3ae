//! Lock usage statistics and recommended settings.

use evermind_advice::advice::SAMPLES_MIN;
use evermind_client::{Client, KeyStatistics, LockAdvice, LockStatistics, Times};
use evermind_process::exit::Failure;

use super::ask_all;
use crate::cli::plural::count;
use crate::cli::{duration, table};

/// Maximum number of locks in the table. The rest are only counted.
const ROWS_MAX: usize = 20;

/// Fetches the lock statistics from every node, and returns the response with the longest history.
pub(super) async fn ask(client: &Client, prefix: &str) -> Result<LockStatistics, Failure> {
    let ask = async |node: &_| client.lock_statistics(node, prefix).await;
    let answers = ask_all(client, ask).await?;
    let longest = answers.into_iter().max_by_key(|answer| answer.since_ms);
    longest.ok_or_else(|| Failure::new("no node responded"))
}

pub(super) fn one<'a>(
    statistics: &'a LockStatistics,
    key: &str,
) -> Result<&'a KeyStatistics, Failure> {
    let mut keys = statistics.keys.iter();
    keys.find(|lock| lock.key == key).ok_or_else(|| {
        let since = duration::show(statistics.since_ms);
        Failure::new(format!("no statistics for {key:?} in the last {since}"))
            .hint("nodes track only the most used locks, and reset their statistics on restart")
    })
}

pub(super) fn table(statistics: &LockStatistics) -> String {
    let since = duration::show(statistics.since_ms);
    let advised = statistics
        .keys
        .iter()
        .filter(|lock| !lock.advice.is_empty());
    let advised: Vec<_> = advised.collect();
    if advised.is_empty() {
        let locks = count(statistics.keys.len(), "most used lock");
        return format!("No advice for the {locks} in the last {since}.\n");
    }
    let rows = advised.iter().take(ROWS_MAX).flat_map(|lock| rows(lock));
    let table = table::render(
        &[
            "LOCK",
            "SETTING",
            "CURRENT",
            "ADVISED",
            "CONFIDENCE",
            "REASON",
        ],
        &rows.collect::<Vec<_>>(),
    );
    let more = advised.len().saturating_sub(ROWS_MAX);
    let more = if more > 0 {
        format!("{}: see --json.\n", count(more, "more lock"))
    } else {
        String::new()
    };
    format!(
        "Recommended changes, based on usage in the last {since}:\n\n{table}{more}\n\
         `evermind optimize KEY` shows one lock's statistics; --what-if simulates other settings.\n"
    )
}

fn rows(lock: &KeyStatistics) -> Vec<Vec<String>> {
    let row = |advice: &LockAdvice| {
        let times = |now_ms| {
            let better_ms = advice.value.unwrap_or_default();
            (format!("{now_ms} ms"), format!("{better_ms} ms"))
        };
        let (now, better) = match advice.setting.as_str() {
            "lease" => times(lock.lease),
            "window" => times(lock.window),
            _ => ("one".to_owned(), "several".to_owned()),
        };
        let why = advice.why.clone();
        vec![
            lock.key.clone(),
            advice.setting.clone(),
            now,
            better,
            advice.confidence.clone(),
            why,
        ]
    };
    lock.advice.iter().map(row).collect()
}

pub(super) fn describe(lock: &KeyStatistics, since_ms: u64) -> String {
    let show = |ms: Option<u64>| ms.map_or_else(|| "?".to_owned(), duration::show);
    let row = |what: &str, times: &Times| {
        let count = times.count.to_string();
        let [half, most, nearly_all] = [times.p50, times.p99, times.p999].map(show);
        vec![what.to_owned(), count, half, most, nearly_all]
    };
    let mut times = vec![row("waited", &lock.waits), row("held", &lock.holds)];
    if lock.extensions.count > 0 {
        times.push(row("extended after", &lock.extensions));
    }
    let times = table::render(&["", "COUNT", "MEDIAN", "P99", "P99.9"], &times);
    let advice = rows(lock);
    let advice = if advice.is_empty() {
        let why = if lock.acquires < SAMPLES_MIN {
            format!("at least {SAMPLES_MIN} acquires are needed")
        } else {
            "no better setting was found".to_owned()
        };
        format!("No advice: {why}.\n")
    } else {
        let rows: Vec<_> = advice.into_iter().map(|row| row[1..].to_vec()).collect();
        table::render(
            &["SETTING", "CURRENT", "ADVISED", "CONFIDENCE", "REASON"],
            &rows,
        )
    };
    // A client that works beyond its lease needs a longer one, so its whole work is measured.
    let late = if lock.expired_at_work > 0 {
        "`held` can exceed the lease: it lasts until the holder's release or extend, even if the lease had expired.\n"
    } else {
        ""
    };
    format!(
        "{} in the last {}: {}, of which {} waited and {} did not get the lock. Held for {} % of the time, with up to \
         {} waiting. {} expired, {} while the holder was still working.\n\n{times}{late}\n{advice}",
        lock.key,
        duration::show(since_ms),
        count(lock.acquires, "acquire"),
        lock.waited,
        u64::from(lock.refused) + u64::from(lock.refused_at_once),
        lock.busy,
        count(lock.longest_queue, "client"),
        count(lock.expired, "lease"),
        lock.expired_at_work,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statistics() -> LockStatistics {
        let text = r#"{"sinceMs": 1680000, "keys": [{"key": "jobs/7", "acquires": 5000, "granted": 4940, "waited": 2000,
            "refused": 60, "refusedAtOnce": 0, "expired": 3, "expiredAtWork": 0, "extended": 0, "longestQueue": 5, "busy": 40,
            "lease": 10000, "window": 5000, "retryAttempts": 10, "fifo": false, "shared": false,
            "holds": {"count": 4937, "p50": 90, "p99": 300, "p999": 400},
            "waits": {"count": 5000, "p50": 0, "p99": null, "p999": null},
            "extensions": {"count": 0, "p50": null, "p99": null, "p999": null},
            "advice": [{"setting": "lease", "value": 2000, "why": "because", "goal": "latency", "confidence": "high"},
                {"setting": "key", "value": null, "why": "so", "goal": "latency", "confidence": "high"}]
            }]}"#;
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn each_change_has_its_reason() {
        let mut statistics = statistics();
        let text = table(&statistics);
        for row in [
            "jobs/7  lease    10000 ms  2000 ms  high        because",
            "jobs/7  key      one       several  high        so",
        ] {
            assert!(text.contains(row), "{text}");
        }
        let text = describe(one(&statistics, "jobs/7").unwrap(), statistics.since_ms);
        for part in ["28m00s", "5000 acquires", "400ms", "?", "because"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("can exceed the lease"), "{text}");
        (
            statistics.keys[0].expired,
            statistics.keys[0].expired_at_work,
        ) = (1, 1);
        let text = describe(&statistics.keys[0], statistics.since_ms);
        for part in ["1 lease expired", "can exceed the lease"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        statistics.keys[0].advice.clear();
        assert!(table(&statistics).starts_with("No advice for the 1 most used lock "));
        assert!(one(&statistics, "jobs").is_err());
    }
}
