//! The steps that all handlers share: authentication, parsing, and waiting for the node.

pub(crate) mod auth;
pub(crate) mod body;
pub(crate) mod connection;
pub(crate) mod extract;
pub(crate) mod respond;
pub(crate) mod state;
pub(crate) mod timeout;
