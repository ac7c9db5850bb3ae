//! Progress messages for slow commands.

use std::time::Duration;

use evermind_client::Client;
use evermind_process::say;

/// The delay of the first progress message, so that a command of normal speed prints none.
const FIRST_MESSAGE_AFTER: Duration = Duration::from_secs(2);
/// Interval at which a slow command checks the client's last error, to report why it is waiting.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MESSAGES_MAX: usize = 5;

/// The default progress message, while no error has occurred.
pub(crate) const NO_RESPONSE_YET: &str = "no node has responded yet";

/// Waits for a response and prints each distinct cause of delay on stderr. `idle` is the message
/// while the client has no error to report.
pub(crate) async fn wait_for<T>(
    client: &Client,
    idle: &str,
    response: impl Future<Output = T>,
) -> T {
    explain(client, || Some(idle.to_owned()), response).await
}

/// Waits for the next item of a stream, and prints on stderr why the client retries, if it does.
pub(crate) async fn next_item<T>(client: &Client, item: impl Future<Output = T>) -> T {
    explain(client, || None, item).await
}

/// Works like [`wait_for`], with an `idle` message that can change or be absent.
pub(crate) async fn explain<T>(
    client: &Client,
    idle: impl Fn() -> Option<String>,
    response: impl Future<Output = T>,
) -> T {
    let mut response = std::pin::pin!(response);
    let mut printed: Vec<String> = Vec::new();
    let mut pause = FIRST_MESSAGE_AFTER;
    let mut had_error = false;
    loop {
        tokio::select! {
            biased;
            response = &mut response => return response,
            () = tokio::time::sleep(pause), if printed.len() < MESSAGES_MAX => {}
        }
        pause = CHECK_INTERVAL;
        let message = match client.last_error() {
            // Without a majority most commands fail before the next check, with a better message.
            Some(_) if !had_error => {
                had_error = true;
                continue;
            }
            // A node's hint is printed once, with the final error.
            Some(why) => (why.split("; hint: ").next()).map(|why| format!("retrying: {why}")),
            None => idle(),
        };
        if let Some(message) = message.filter(|message| !printed.contains(message)) {
            say!("evermind: {message}");
            printed.push(message);
        }
    }
}
