//! The faults, by kind.

pub(crate) mod abuse;
pub(crate) mod clock;
pub(crate) mod damage;
pub(crate) mod disk;
pub(crate) mod dns;
pub(crate) mod freeze;
pub(crate) mod full;
pub(crate) mod kill;
pub(crate) mod lasting;
pub(crate) mod machine;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod pause;
pub(crate) mod ports;
pub(crate) mod replay;
