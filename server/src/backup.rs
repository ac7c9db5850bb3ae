//! Backups in directories and S3 buckets, and the backups that the leader saves on a schedule.
//!
//! A `Path` in this module is a path in the file system, or a URL `s3://BUCKET/KEY`. The public
//! functions block, and must not be called on an async runtime.

mod bucket;
mod child;
mod new_file;
mod retention;
mod schedule;
mod store;

pub use self::bucket::Bucket;
pub use self::child::{PATH_VARIABLE, scan, store_from_stdin};
pub(crate) use self::schedule::{Every, Schedule};
pub use self::store::{Entry, Store, receive};
