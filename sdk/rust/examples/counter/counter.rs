//! A read-modify-write in Postgres that stays correct if the holder is paused beyond its lease.
//!
//! ```sql
//! CREATE TABLE counters (
//!     name text PRIMARY KEY, value bigint NOT NULL, fence bigint NOT NULL DEFAULT 0);
//! ```
//!
//! The fence is the highest token that the row has seen. Tokens outgrow `integer`.

use std::io;
use std::time::Duration;

use evermind_client::{AcquireRequest, Client};

use crate::psql::Psql;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("a later holder has used the row, or the row does not exist")]
    Rejected,
    #[error(transparent)]
    Lock(#[from] evermind_client::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Replaces the value of the row `counter` with `change(value)`.
pub(crate) async fn update(
    client: &Client,
    database: &mut Psql,
    lease: Duration,
    change: impl FnOnce(i64) -> io::Result<i64>,
) -> Result<(), Error> {
    let request = AcquireRequest::new("counters/counter", lease);
    let lock = client.lock(&request).await?;
    let outcome = update_row(database, lock.fencing_token(), change);
    // The database has decided. An error after an accepted write would make the caller repeat it.
    let _ = lock.release().await;
    outcome
}

fn update_row(
    database: &mut Psql,
    token: u64,
    change: impl FnOnce(i64) -> io::Result<i64>,
) -> Result<(), Error> {
    // `<=` lets one holder run several statements.
    let fenced = format!("WHERE name = 'counter' AND fence <= {token} RETURNING value");
    // The read raises the fence too. Otherwise an earlier holder could still write between this
    // read and this write, and its update would be lost.
    let read = format!("UPDATE counters SET fence = {token} {fenced}");
    let value = change(database.number(&read)?.ok_or(Error::Rejected)?)?;
    let write = format!("UPDATE counters SET fence = {token}, value = {value} {fenced}");
    database.number(&write)?.map(drop).ok_or(Error::Rejected)
}
