//! Process-level facilities that the server and the commands share: exit codes, stderr, secrets,
//! the files and lists of options, durations, file ownership and resource limits.
//!
//! Absent by design: the other Evermind crates, except for `evermind_text`.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]
// These macros panic when the reader of a pipe has exited or the disk is full. `say!` does not.
#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod duration;
pub mod escape;
pub mod exit;
pub mod file;
pub mod file_owner;
pub mod list;
pub mod runtime;
pub mod secret;
pub mod stderr;
pub mod toml_text;
