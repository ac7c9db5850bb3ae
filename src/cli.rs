//! Code shared by the subcommands: connections, client errors and output.

pub(crate) mod admin_connection;
pub(crate) mod client_error;
pub(crate) mod connection;
pub(crate) mod contexts;
pub(crate) mod duration;
pub(crate) mod help;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod table;
