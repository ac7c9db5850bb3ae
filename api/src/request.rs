//! The steps that all handlers share: authentication, parsing, and waiting for the node.

pub(crate) mod acceptance;
pub(crate) mod auth;
pub(crate) mod body;
pub(crate) mod connection;
pub(crate) mod extract;
#[cfg(test)]
pub(crate) mod parameters;
pub(crate) mod policy;
mod probes;
pub(crate) mod respond;
pub(crate) mod state;
pub(crate) mod tenant;
pub(crate) mod timeout;
