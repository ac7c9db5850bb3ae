//! Generates the tables of these limits in `docs/reference/limits.md`.

use super::*;

const PAGE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../",
    "docs/reference/limits.md"
);
const BEGIN: &str = "<!-- Generated from raft/admission/src/limits.rs. Do not edit. -->\n";
const END: &str = "<!-- End of the generated part. -->\n";

/// Formats a number with thousands separators, and 0 as an empty cell.
fn number(value: usize) -> String {
    match value {
        0 => String::new(),
        1..1_000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1_000), value % 1_000),
    }
}

fn response(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::RateLimited(_) => "429 `rate_limited`",
        Refusal::LimitReached(_) => "429 `limit_reached`",
    }
}

fn pool_row(limit: FairShareLimit) -> String {
    let capacity = limit.capacity;
    let share = match capacity.licence_max {
        Some(max) => format!("at most {}", number(max)),
        None if capacity.fair_from == 0 => "its fair share".to_owned(),
        None if capacity.long_lived_fair_from == 0 => {
            format!(
                "its fair share, once the pool has {}",
                number(capacity.fair_from)
            )
        }
        None => format!(
            "its fair share, once the node has {} requests or {} acquires",
            number(capacity.fair_from),
            number(capacity.long_lived_fair_from),
        ),
    };
    format!(
        "| {} | {} | {share} | {} | {} | {} | {} |\n",
        limit.name,
        number(capacity.shared.unwrap_or(0)),
        number(capacity.reserved),
        number(capacity.reserved_per_licence),
        number(capacity.operators),
        response(limit.refusal),
    )
}

fn semaphore_row(limit: SemaphoreLimit) -> String {
    format!(
        "| {} | {} | {} s | {} |\n",
        limit.name,
        number(limit.capacity),
        limit.wait_max.as_secs_f64(),
        response(limit.refusal),
    )
}

fn round_robin_row(limit: RoundRobinLimit) -> String {
    format!("| {} | {} % |\n", limit.name, 100 / limit.time_divisor)
}

fn tables() -> String {
    let pools = [
        connections(10_000),
        requests(10_000),
        BATCHED_ACQUIRES,
        BATCHED_RELEASES,
        BATCH_RESPONSES,
        LIST_RESPONSES,
        QUEUED_LISTINGS,
        SUBSCRIBERS,
        WATCHED_LOCKS,
        QUEUED_KEEP_ALIVES,
    ];
    let semaphores = [
        ACQUIRES,
        RELEASES,
        KEEP_ALIVES,
        FORCED_CHANGES,
        BATCH_STARTS,
        REDIS_COMMANDS,
    ];
    let queues = [LISTINGS, LARGE_READS];
    assert_eq!(
        pools.len() + semaphores.len() + queues.len(),
        include_str!("../limits.rs").matches(" name: ").count(),
        "a limit is missing from the lists above"
    );
    format!(
        "
| pool | shared | for each licence | reserve | slot | for operators | beyond it |
| --- | ---: | --- | ---: | ---: | ---: | --- |
{}
| semaphore | for each licence | longest wait | after that |
| --- | ---: | ---: | --- |
{}
| round-robin queue | time of one thread |
| --- | ---: |
{}
",
        pools.map(pool_row).concat(),
        semaphores.map(semaphore_row).concat(),
        queues.map(round_robin_row).concat(),
    )
}

#[test]
fn the_page_of_limits_is_current() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (before, rest) = page.split_once(BEGIN).unwrap();
    let (recorded, after) = rest.split_once(END).unwrap();
    let tables = tables();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(PAGE, format!("{before}{BEGIN}{tables}{END}{after}")).unwrap();
    } else {
        assert_eq!(
            recorded, tables,
            "hint: run `UPDATE_GOLDEN=1 cargo test -p evermind-admission`"
        );
    }
}
