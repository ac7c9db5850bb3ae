//! Gives `cargo run` the features of `cargo test`, so that the tests reuse the server's build.
//!
//! Cargo unifies the features of all default members, but counts dev-dependencies only when it
//! builds tests. This empty package therefore lists, as normal dependencies, the dev-dependencies
//! that change a feature of the server. `cargo xtask tidy` fails if one is missing.
//!
//! No package depends on this package, so `cargo build -p evermind` has none of these features.
