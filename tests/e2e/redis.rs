//! The Redis listener, in the respects that a comparison with a real Redis cannot show.
//!
//! Each test runs several cases on one cluster.

mod accounts;
mod failover;
mod limits;
mod overload;
mod receipts;
mod restore;
mod scripts;
mod sources;
mod wake_ups;
