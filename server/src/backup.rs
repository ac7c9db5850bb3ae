//! Backup files, and the backups that the leader saves on a schedule.

mod new_file;
mod retention;
mod schedule;
mod store;

pub use self::new_file::{NewFile, incomplete};
pub(crate) use self::schedule::{Every, Schedule};
pub use self::store::store_from_stdin;
