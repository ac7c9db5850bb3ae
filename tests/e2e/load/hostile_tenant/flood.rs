//! A load generator for thousands of connections. It runs on one thread and parses little, because
//! it shares the CPU with the nodes.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::harness::client::Client;
use crate::harness::http::Request;

/// The number of responses with each status. Status 0 is a broken connection.
pub(super) type Statuses = BTreeMap<u16, usize>;

/// The method, the path and the JSON body of a request.
pub(super) type Call = (&'static str, &'static str, String);

/// Opens `connections` connections, spread over `clients`. Each sends `next(connection, step)` after
/// its previous response, until that is `None`. After `within`, all disconnect at once.
pub(super) fn flood(
    clients: &[Client],
    connections: usize,
    within: Duration,
    next: impl Fn(usize, usize) -> Option<Call> + Send + Sync + 'static,
) -> Statuses {
    let (next, statuses) = (Arc::new(next), Arc::new(Mutex::new(Statuses::new())));
    let run = async {
        let mut tasks = JoinSet::new();
        for (number, client) in (0..connections).zip(clients.iter().cycle()) {
            // One at a time, so that the listen backlog does not overflow.
            let mut stream = TcpStream::connect(client.address).await.unwrap();
            let (next, statuses) = (Arc::clone(&next), Arc::clone(&statuses));
            let api_key = client.api_key.clone();
            tasks.spawn(async move {
                let mut buffer = Vec::with_capacity(16 * 1024);
                for (method, path, body) in (0..).map_while(|step| next(number, step)) {
                    let request = Request::new(method, path)
                        .bearer(&api_key)
                        .with("Content-Type", "application/json")
                        .with("Content-Length", body.len().to_string());
                    let mut bytes = request.bytes();
                    bytes.extend_from_slice(body.as_bytes());
                    let status = call(&mut stream, &bytes, &mut buffer).await.unwrap_or(0);
                    *statuses.lock().unwrap().entry(status).or_default() += 1;
                    if status == 0 {
                        return;
                    }
                }
            });
        }
        tasks.join_all().await;
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let _ = runtime.block_on(async { tokio::time::timeout(within, run).await });
    statuses.lock().unwrap().clone()
}

/// Sends a request, reads the whole response into `buffer`, and returns its status.
async fn call(stream: &mut TcpStream, request: &[u8], buffer: &mut Vec<u8>) -> io::Result<u16> {
    stream.write_all(request).await?;
    buffer.clear();
    while stream.read_buf(buffer).await? > 0 {
        // All responses of this test are ASCII.
        let text = std::str::from_utf8(buffer).unwrap();
        let Some((head, body)) = text.split_once("\r\n\r\n") else {
            continue;
        };
        let length = head.split_once("content-length: ");
        let length = length.and_then(|(_, rest)| rest.split('\r').next()?.parse().ok());
        if body.len() >= length.unwrap_or(0) {
            return Ok(head[9..12].parse().unwrap());
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
