//! The warning of the commands by which people judge Evermind's speed.

use evermind_process::say;

/// Warns on stderr if this binary is a debug build, as `cargo run` makes by default.
pub(crate) fn warn() {
    if cfg!(debug_assertions) {
        say!("warning: this is an unoptimised debug build, many times slower than a release build");
        say!("hint: `cargo build --release -p evermind` builds target/release/evermind");
    }
}
