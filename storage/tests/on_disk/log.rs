//! The Raft log.

mod archive;
mod crash;
mod damage;
mod kill;
mod model;
#[cfg(evermind_mutants)]
mod mutants;
mod store;
pub(crate) mod support;
mod versions;
