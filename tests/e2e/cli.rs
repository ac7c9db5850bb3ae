//! The subcommands of `evermind`.

mod across_processes;
mod bench_command;
mod contexts;
mod dev;
mod doctor;
mod events;
mod freezes;
mod frozen_nodes;
mod hostile_text;
mod key_command;
mod keys_command;
mod lock_command;
mod lock_run;
mod manual;
pub(crate) mod one_address;
mod optimize;
mod outcomes;
mod pools_and_long_locks;
mod search;
mod secret_paths;
mod session_run;
mod stages;
mod streams;
#[cfg(target_os = "linux")]
mod terminal;
#[cfg(target_os = "linux")]
mod top;
mod typed_input;
mod waiting;
