//! Handles join requests on an existing member.
//!
//! Before a join is recorded, the member checks the node's certificate, and dials the address that
//! the node advertises. So a mistake in either leaves no member behind that nobody can reach.

pub(crate) mod by_name;
mod steps;
