//! Recommends retry settings that use less of a licence's quota.

use evermind_advice::retry_costs::WAITS_MIN;
use evermind_client::RetryCost;

use crate::cli::{duration, plural, table};

/// Returns the number of attempts that the advised settings would save.
fn saving(cost: &RetryCost) -> u64 {
    cost.attempts.saturating_sub(cost.advised.attempts)
}

pub(super) fn text(all: &[RetryCost], since_ms: u64) -> String {
    let since = duration::show(since_ms);
    let waits: u64 = all.iter().map(|cost| cost.waits).sum();
    let advised: Vec<_> = all.iter().filter(|cost| cost.is_advised).collect();
    if advised.is_empty() {
        let most = all.iter().map(|cost| cost.waits).max();
        let why = if most.is_none_or(|most| most < WAITS_MIN) {
            format!("advice needs {WAITS_MIN} requests with the same settings")
        } else {
            "other settings would save little quota".to_owned()
        };
        let waits = plural::count(waits, "request");
        return format!(
            "No advice on retries: {waits} waited for a lock in the last {since}, and {why}.\n"
        );
    }
    let row = |cost: &&RetryCost| {
        let percent = 100 * saving(cost) / cost.attempts.max(1);
        vec![
            format!("{} x {} ms", cost.retry_attempts, cost.retry_delay),
            cost.waits.to_string(),
            cost.attempts.to_string(),
            format!(
                "{} x {} ms",
                cost.advised.retry_attempts, cost.advised.retry_delay
            ),
            cost.advised.attempts.to_string(),
            format!("{percent} %"),
            (1_000 * saving(cost) / cost.waits).to_string(),
            cost.last_key.clone(),
        ]
    };
    let header = [
        "RETRIES",
        "WAITS",
        "CHARGED",
        "ADVISED",
        "PROJECTED",
        "SAVING",
        "SAVED PER 1,000 WAITS",
        "EXAMPLE KEY",
    ];
    let rows: Vec<_> = advised.iter().map(row).collect();
    let table = table::render(&header, &rows);
    let (attempts, delay) = (
        advised[0].advised.retry_attempts,
        advised[0].advised.retry_delay,
    );
    format!(
        "Requests that waited for a lock in the last {since}:\n\n{table}\n\
         The advised settings keep the same maximum wait. For the first row, set retryAttempts to {attempts}, retryDelay to {delay} and \
         retryJitter to 0.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost(waits: u64, attempts: u64, advised: u64, is_advised: bool) -> [RetryCost; 1] {
        let text = format!(
            r#"[{{"retryAttempts":10,"retryDelay":500,"retryJitter":0,"waits":{waits},"isAdvised":{is_advised},
            "refused":0,"attempts":{attempts},"lastKey":"jobs/7","advised":{{"retryAttempts":1,"retryDelay":5000,
            "retryJitter":0,"attempts":{advised}}}}}]"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn advice_shows_its_saving() {
        let text = text(&cost(200, 1_200, 400, true), 60_000);
        for part in [
            "10 x 500 ms",
            "1 x 5000 ms",
            "1200",
            "400",
            "66 %",
            "4000",
            "jobs/7",
            "retryDelay to 5000",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn little_evidence_and_little_saving_are_no_advice() {
        let few = cost(199, 1_200, 400, false);
        assert!(text(&few, 60_000).contains("needs 200"), "{few:?}");
        let small = cost(1_000, 2_100, 2_000, false);
        assert!(text(&small, 60_000).contains("save little"), "{small:?}");
        assert!(text(&[], 60_000).contains("0 requests"));
        assert!(text(&cost(1, 2, 2, false), 60_000).contains("1 request waited"));
    }
}
