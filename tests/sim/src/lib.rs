//! A deterministic simulator: a whole cluster in one thread, decided by one seed.
//!
//! The nodes run the real code: HTTP server, consensus, peer transport and write-ahead log. The
//! network ([`net`]), the disks ([`disk`]) and the clocks ([`host`]) are simulated. [`chaos`]
//! injects faults while [`clients`] send requests and record the replies. [`invariants`] hold all
//! the time, and the checker judges the history at the end. A failure is replayed by its seed.
//!
//! Computation takes no time. Time passes between the steps of tasks, in whole milliseconds of each
//! machine's clock.

pub mod chaos;
pub mod clients;
pub mod clock;
pub mod disk;
pub mod host;
pub mod invariants;
pub mod net;
pub mod node;
pub mod rng;
pub mod run;
pub mod trace;
pub mod world;
