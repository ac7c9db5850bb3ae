//! Trust rules: a JSON Web Token acts as an API key.
//!
//! Each test runs its cases at once on one cluster. Each case has its own issuer and licence.

mod changes;
mod commands;
mod expiry;
mod flood;
mod issuer;
mod issuers;
mod redis;
mod restart;
mod rfc_8725;
mod rules;
mod team;

use std::thread;
use std::time::Duration;

use crate::harness::TestCluster;

const SOON: Duration = Duration::from_secs(30);

/// Pairs each function with its name, for [`run_cases`].
macro_rules! cases {
    ($($case:path),* $(,)?) => {
        &[$((stringify!($case), $case as fn(&crate::harness::TestCluster))),*]
    };
}
use cases;

type Case = (&'static str, fn(&TestCluster));

/// Runs each case in a thread that has its name, and fails with the names of all failed cases.
fn run_cases(cluster: &TestCluster, cases: &[Case]) {
    let failed: Vec<_> = thread::scope(|scope| {
        let start = |&(name, case): &Case| {
            let builder = thread::Builder::new().name(name.to_owned());
            (name, builder.spawn_scoped(scope, move || case(cluster)))
        };
        let running: Vec<_> = cases.iter().map(start).collect();
        (running.into_iter())
            .filter_map(|(name, thread)| thread.unwrap().join().is_err().then_some(name))
            .collect()
    });
    assert!(failed.is_empty(), "failed cases: {failed:#?}");
}
