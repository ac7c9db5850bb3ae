//! Authentication and authorisation of peers.

pub(super) mod admission;
pub(crate) mod certificate;
pub(super) mod identity;
pub(crate) mod origin;
