//! Authentication and authorisation of peers.

pub(super) mod admission;
pub(crate) mod certificate;
pub(super) mod identity;
pub(super) mod join_token;
pub(crate) mod origin;
