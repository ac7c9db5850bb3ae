//! Shutdown of the server.

use std::time::{Duration, Instant};

use evermind_api::Limits;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::support::fake::Answer;
use crate::support::server::{BODY, Server, post, read_one, read_to_close, right_headers};

#[tokio::test]
async fn open_requests_finish_and_idle_connections_close() {
    let mut server = Server::start(Answer::Wait).await;
    let acquire = post("/lock/acquire", &right_headers(), BODY);
    let mut waiting = server.send(acquire).await;
    let mut idle = server.idle().await;
    let mut fresh = server.connect().await;
    server.fake.until(|ends| ends.begun == 1).await;

    server.begin_shutdown();
    assert!(read_to_close(&mut idle).await.is_empty());
    assert!(read_to_close(&mut fresh).await.is_empty());
    assert!(
        TcpStream::connect(server.address).await.is_err(),
        "it still accepts"
    );

    server.fake.answer(Answer::Grant);
    assert_eq!(read_one(&mut waiting).await.status, 200);
    let fake = server.fake.clone();
    let began = Instant::now();
    server.ended().await;
    assert!(began.elapsed() < Duration::from_secs(3));
    assert_eq!((fake.ends().delivered, fake.ends().abandoned), (1, 0));
}

/// If the connection closed immediately, a client could not tell whether its request was executed.
#[tokio::test]
async fn an_idle_connection_has_time_for_one_more_request() {
    let mut server = Server::start(Answer::Grant).await;
    let mut idle = server.connect().await;
    for is_last in [false, true] {
        if is_last {
            server.begin_shutdown();
            // The shutdown has begun once new connections are refused.
            while TcpStream::connect(server.address).await.is_ok() {}
        }
        let request = b"GET /livez HTTP/1.1\r\nhost: t\r\n\r\n";
        idle.write_all(request).await.unwrap();
        let answer = read_one(&mut idle).await;
        assert_eq!(answer.status, 200);
        let closes = answer.header("connection") == Some("close");
        assert_eq!(closes, is_last);
    }
    assert!(read_to_close(&mut idle).await.is_empty());
    server.ended().await;
}

#[tokio::test]
async fn a_wait_that_does_not_end_in_time_is_answered() {
    let limits = Limits {
        drain_timeout: Duration::from_millis(200),
        ..Limits::default()
    };
    let mut server = Server::with(Answer::Wait, limits).await;
    let mut waiting = server.begin_acquire().await;
    server.begin_shutdown();
    let answer = read_one(&mut waiting).await;
    assert_eq!(answer.error(), (503, "stopping"));
    let fake = server.fake.clone();
    server.ended().await;
    assert_eq!((fake.ends().delivered, fake.ends().abandoned), (0, 1));
}
