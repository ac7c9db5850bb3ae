//! Attacks on the Redis listener. Each connection sends commands without waiting for replies.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpSocket;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::flood::Statuses;
use super::{SOON, key_name, lasting};
use crate::harness::client::Client;
use crate::harness::ports::redis_address;
use crate::harness::redis::encode;
use crate::load::masses::sized;

/// Keeps the kernel from buffering megabytes for each of thousands of connections.
const SOCKET_BUFFER_BYTES: u32 = 64 * 1_024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Manner {
    Reads,
    /// Reads only the first reply.
    StopsReading,
    HasNoKey,
}

pub(super) fn tries(clients: &[Client]) -> Statuses {
    let try_lock = |number: usize| {
        let key = key_name("try", number % 8);
        encode(&["SET", &key, &format!("{number:v>128}"), "NX", "PX", "50"])
    };
    let tries: Vec<_> = (0..256).flat_map(try_lock).collect();
    flood(clients, Manner::Reads, &tries)
}

pub(super) fn many_keys(clients: &[Client]) -> Statuses {
    let keys: Vec<_> = (0..64).map(|key| key_name("many", key)).collect();
    let keys: Vec<_> = keys.iter().map(String::as_str).collect();
    let for_all = |name| encode(&[&[name], keys.as_slice()].concat());
    let take = |key: &&str| encode(&["SET", key, "v", "NX", "PX", "5000"]);
    let mut commands = for_all("EXISTS").repeat(8);
    commands.extend(keys.iter().flat_map(take));
    commands.extend(for_all("DEL").repeat(8));
    flood(clients, Manner::Reads, &commands)
}

/// Watches as many keys as possible, and fills the queue of `MULTI`.
pub(super) fn transactions(clients: &[Client]) -> Statuses {
    let keys: Vec<_> = (0..128).map(|key| key_name("watched", key)).collect();
    let keys: Vec<_> = keys.iter().map(String::as_str).collect();
    let commands = [
        encode(&[&["WATCH"], keys.as_slice()].concat()),
        encode(&["MULTI"]),
        encode(&[&["EXISTS"], &keys[..20]].concat()).repeat(32),
        encode(&["EXEC"]),
    ];
    flood(clients, Manner::Reads, &commands.concat())
}

pub(super) fn pings_and_sentinels(clients: &[Client]) -> Statuses {
    let commands = b"PING\r\nSENTINEL masters\r\nSENTINEL sentinels evermind\r\n\n";
    flood(clients, Manner::Reads, &commands.repeat(256))
}

pub(super) fn unread_replies(clients: &[Client]) -> Statuses {
    let echo = encode(&["ECHO", &"x".repeat(30_000)]);
    let commands = [b"PING\r\n".to_vec(), echo, b"INFO\r\n".repeat(256)];
    flood(clients, Manner::StopsReading, &commands.concat())
}

pub(super) fn without_a_key(clients: &[Client]) -> Statuses {
    let commands = format!("PING\r\nGET k\r\nAUTH evk_{:064}\r\n", 0);
    flood(clients, Manner::HasNoKey, commands.repeat(256).as_bytes())
}

pub(super) fn flood(clients: &[Client], manner: Manner, commands: &[u8]) -> Statuses {
    flood_on(clients, sized(6, 3_000), manner, commands)
}

/// Repeats `commands` on every connection, for [`lasting`] after the first reply other than a 429.
/// The tenant may still be throttled for the previous attack.
pub(super) fn flood_on(
    clients: &[Client],
    connections: usize,
    manner: Manner,
    commands: &[u8],
) -> Statuses {
    let commands: Arc<[u8]> = commands.into();
    let statuses = Arc::new(Mutex::new(Statuses::new()));
    let answered = Arc::new(Notify::new());
    let run = async {
        let mut streams = Vec::new();
        for client in clients.iter().cycle().take(connections) {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_send_buffer_size(SOCKET_BUFFER_BYTES).unwrap();
            socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES).unwrap();
            let stream = socket.connect(redis_address(client.address)).await;
            let (reader, mut writer) = stream.unwrap().into_split();
            let mut lines = BufReader::new(reader).lines();
            if manner != Manner::HasNoKey {
                let login = encode(&["AUTH", &client.api_key]);
                writer.write_all(&login).await.unwrap();
                assert_eq!(lines.next_line().await.unwrap().unwrap(), "+OK");
            }
            streams.push((lines, writer));
        }
        for (mut lines, mut writer) in streams {
            let commands = Arc::clone(&commands);
            tokio::spawn(async move { while writer.write_all(&commands).await.is_ok() {} });
            let statuses = Arc::clone(&statuses);
            let answered = Arc::clone(&answered);
            tokio::spawn(async move {
                while let Ok(Some(line)) = lines.next_line().await {
                    if let Some(status) = status(&line) {
                        *statuses.lock().unwrap().entry(status).or_default() += 1;
                        if status != 429 {
                            answered.notify_one();
                        }
                    }
                    if manner == Manner::StopsReading {
                        return;
                    }
                }
                *statuses.lock().unwrap().entry(0).or_default() += 1;
            });
        }
        answered.notified().await;
        sleep(lasting()).await;
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().unwrap();
    let _ = runtime.block_on(async { timeout(SOON, run).await });
    statuses.lock().unwrap().clone()
}

/// Returns the HTTP status that corresponds to a line of a reply; `None` for arrays and strings.
fn status(line: &str) -> Option<u16> {
    Some(match line.split(' ').next()? {
        "$-1" => 423,
        "-TRYAGAIN" => 429,
        "-NOAUTH" | "-WRONGPASS" => 401,
        "-NOSCRIPT" => 404,
        "-ERR" if line.contains("script") => 404,
        error if error.starts_with('-') => 400,
        success if success.starts_with(['+', ':']) => 200,
        _ => return None,
    })
}
