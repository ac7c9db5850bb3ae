//! The fake node, and a server with a raw HTTP client.

pub(crate) mod fake;
pub(crate) mod fixtures;
pub(crate) mod script;
pub(crate) mod server;
