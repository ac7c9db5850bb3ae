//! Code shared by the subcommands: connections, secrets, exit codes and output.

pub(crate) mod admin_connection;
pub(crate) mod connection;
pub(crate) mod duration;
pub(crate) mod escape;
pub(crate) mod exit;
pub(crate) mod file_owner;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod runtime;
pub(crate) mod secret;
pub(crate) mod stderr;
pub(crate) mod table;
