//! Test doubles of the disk, the table engine and the executor.
//!
//! Compiled only with the feature `testing`. CI checks that no shipped binary enables it.

mod inline_executor;
mod memory_tables;
mod sim_disk;

pub use inline_executor::InlineExecutor;
pub use memory_tables::MemoryTables;
pub use sim_disk::{Call, Fault, Op, SimDisk};
