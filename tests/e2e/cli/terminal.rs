//! `evermind lock run` behaves like `env` at a terminal and under signals, and runs shell jobs like
//! `flock`. `EVERMIND_ROWS=Ctrl-Z` runs only the cases with this text in their names.

use crate::harness::TestCluster;
use crate::harness::process::EVERMIND;
use crate::harness::terminal::{Excuses, Reference, Runner, measure};

#[test]
fn lock_run_behaves_like_env() {
    let own_group = (
        "group, session and terminal are the caller's",
        "without a subreaper, the job needs a process group of its own",
    );
    compare(Reference::Env, vec![own_group]);
}

#[test]
fn shell_jobs_behave_as_under_flock() {
    compare(Reference::Flock, Vec::new());
}

/// Compares `lock run` with `reference`, with and without the features of Linux.
fn compare(reference: Reference, posix_excuses: Excuses) {
    // The rows can starve three nodes into an election, which adds warnings to their output.
    let cluster = TestCluster::start_alone();
    // A stopped job is not extended, so the lease must outlast the slowest step of a row.
    let runner = |key_and_flags: &str, excuses| Runner {
        prefix: format!(
            "{} lock run {key_and_flags} --lease 30s --",
            EVERMIND.display()
        ),
        env: vec![
            (
                "EVERMIND_BASE_URL".to_owned(),
                format!("http://{}", cluster.node(1).http),
            ),
            ("EVERMIND_API_KEY".to_owned(), cluster.api_key.clone()),
        ],
        excuses,
    };
    let runners = [
        runner("{key}", Vec::new()),
        runner("posix-{key} --posix-only", posix_excuses),
    ];
    let filter = std::env::var("EVERMIND_ROWS").unwrap_or_default();
    let [linux, posix] = measure(reference, &runners, &filter);
    println!("Linux:\n{linux}\nPOSIX only:\n{posix}");
    assert!(linux.surprises().is_empty(), "{:#?}", linux.surprises());
    assert!(posix.surprises().is_empty(), "{:#?}", posix.surprises());
}
