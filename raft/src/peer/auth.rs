//! Authentication and authorisation of peers.

pub(super) mod admission;
pub(super) mod identity;
pub(super) mod join_token;
pub(crate) mod origin;
