//! Identities of nodes, and the checks of what a peer may connect as and send.

pub(super) mod admission;
pub(super) mod identity;
pub(super) mod join_token;
pub(crate) mod origin;
