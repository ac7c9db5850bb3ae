//! The worker threads of the nodes of a test cluster, which do not depend on the machine.

/// The variable that replaces [`DEFAULT`]. For example, `4` gives every node four workers.
pub const VARIABLE: &str = "EVERMIND_WORKER_THREADS";

/// Node 1 is the first leader, and the only node of a small cluster, so it has the most workers.
/// A node with one worker uses another scheduler.
const DEFAULT: &str = "4,1,2";

/// Returns the numbers that the nodes take in turn, separated by commas.
pub fn list() -> String {
    let chosen = std::env::var(VARIABLE).ok().filter(|list| !list.is_empty());
    chosen.unwrap_or_else(|| DEFAULT.to_owned())
}

/// Returns the value of `--worker-threads` for a node. The first node is 1.
pub fn of_node(id: u64) -> String {
    let index = usize::try_from(id - 1).unwrap();
    list().split(',').cycle().nth(index).unwrap().to_owned()
}

/// Returns a number that a node logged at its last start, such as `worker_threads`.
pub fn logged(log: &str, field: &str) -> Option<u64> {
    let line = log
        .lines()
        .rfind(|line| line.contains(" worker_threads="))?;
    let (_, rest) = line.split_once(&format!(" {field}="))?;
    rest.split(' ').next()?.parse().ok()
}

/// Panics unless the log shows that the runtime of node `id` has the workers of [`of_node`].
#[track_caller]
pub fn assert_started_with(id: u64, log: &str) {
    let expected = of_node(id).parse().unwrap();
    assert_eq!(
        logged(log, "worker_threads"),
        Some(expected),
        "node {id}: {log}"
    );
}
