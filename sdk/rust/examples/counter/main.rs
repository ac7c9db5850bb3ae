//! Guards a row of Postgres with a fencing token: see `counter.rs`. This file runs that example
//! for `tests/interop/counter`, whose README has the protocol.

mod counter;
mod psql;

use std::io;
use std::time::Duration;

use evermind_client::Client;

use self::counter::{Error, update};
use self::psql::Psql;

// The main thread blocks on stdin and on `psql`, so another thread has to renew the lease.
#[tokio::main(worker_threads = 1)]
async fn main() -> Result<(), Error> {
    let client = Client::from_env()?;
    let mut database = Psql::start()?;
    let mut commands = io::stdin().lines();
    while commands.next().transpose()?.is_some() {
        let add_one = |value| {
            println!("value {value}");
            commands.next().transpose().map(|_| value + 1)
        };
        match update(&client, &mut database, Duration::from_secs(1), add_one).await {
            Ok(()) => println!("written"),
            Err(Error::Rejected) => println!("rejected"),
            Err(Error::Lock(error)) => println!("failed {:?}", error.to_string()),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
