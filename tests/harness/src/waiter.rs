//! An acquire that waits in the queue while the test continues.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::client::Client;
use super::http::{Answer, Connection, Request};
use super::until::until;

/// An acquire without a response yet.
#[derive(Debug)]
pub struct Waiter {
    connection: Connection,
    within: Duration,
}

impl Waiter {
    /// Sends the acquire. Does not wait until it is in the queue.
    #[track_caller]
    pub fn send(client: &Client, body: &Value) -> Self {
        Self::send_request(client, &client.request("/lock/acquire", body))
    }

    /// As [`Waiter::send`], for a request with additional headers.
    #[track_caller]
    pub fn send_request(client: &Client, request: &Request) -> Self {
        let mut connection = Connection::open(client.address).expect("the node listens");
        connection.send(&request.bytes()).expect("the node reads");
        Self {
            connection,
            within: Duration::from_mins(1),
        }
    }

    /// Sends an acquire that waits up to a minute, and returns once it is at queue position
    /// `place`.
    #[track_caller]
    pub fn join(client: &Client, key: &str, uuid: &str, place: u64) -> Self {
        Self::send(client, &minute_long(key, uuid)).standing(client, key, place)
    }

    /// As [`Waiter::join`], with an `Idempotency-Key`.
    #[track_caller]
    pub fn join_once(client: &Client, key: &str, uuid: &str, once: &str, place: u64) -> Self {
        let request = client.request("/lock/acquire", &minute_long(key, uuid));
        let request = request.with("Idempotency-Key", once);
        Self::send_request(client, &request).standing(client, key, place)
    }

    #[track_caller]
    fn standing(self, client: &Client, key: &str, place: u64) -> Self {
        until(
            &format!("the waiter is in the queue for {key}"),
            Duration::from_secs(10),
            || (client.waiting(key) == Some(place)).then_some(()),
        );
        self
    }

    /// Closes the waiter's connection.
    pub fn disconnect(self) {
        drop(self);
    }

    /// Waits for the response.
    #[track_caller]
    pub fn answer(mut self) -> Answer {
        let deadline = Instant::now() + self.within;
        self.connection
            .receive(deadline)
            .expect("a wait is answered")
    }

    /// Waits for the response, with a timeout.
    pub fn try_answer(&mut self, within: Duration) -> io::Result<Answer> {
        self.connection.receive(Instant::now() + within)
    }

    /// Waits for the response on another thread.
    pub fn in_background(self) -> JoinHandle<Answer> {
        thread::spawn(move || self.answer())
    }
}

/// The body of a FIFO acquire with a wait and a lease of one minute.
pub fn minute_long(key: &str, uuid: &str) -> Value {
    json!({
        "key": key, "uuid": uuid, "lease": 60_000, "fifo": true,
        "retryAttempts": 120, "retryDelay": 500,
    })
}
