//! The peer transport over loopback, with nodes that only record requests.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc)]

mod appends;
mod calls;
mod clones;
mod dns;
mod forged;
mod forwards;
mod garbage;
mod handshakes;
mod scripts;
mod silence;
mod snapshots;
mod support;
