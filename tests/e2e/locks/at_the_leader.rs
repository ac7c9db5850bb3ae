//! Clients that have moved to the leader: their accepted releases, and their waits when it fails.
//!
//! The full size needs an optimised server, and a hard limit of 20,000 open files:
//! `EVERMIND_FULL_SIZE=1 EVERMIND_BIN=$PWD/target/dist/evermind cargo test --test e2e at_the_leader:: -- --nocapture --test-threads 1`.

mod accepted_releases;
mod application;
mod waiters;
