//! Tests of the simulator itself, because a fault that is not really injected proves nothing, and
//! whole-cluster scenarios that take minutes of simulated time.
//!
//! A failed test prints the command that runs it alone.
#![allow(clippy::unwrap_used)]

mod clock;
mod cluster;
mod delayed_openings;
mod disk;
mod distance;
mod host;
mod invariants;
mod leadership;
mod net;
mod net_peer_missing;
mod rerun_hint;
mod rng;
mod run;
mod run_clean;
mod slow_parts;
mod trace;
mod verdict;
mod wire;
mod wrong_date;
