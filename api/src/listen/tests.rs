//! Tests of the accept loop, and of the detection of closed connections.

use std::collections::VecDeque;
use std::future::{Pending, pending, poll_fn};
use std::net::Ipv4Addr;
use std::task::Poll;

use parking_lot::Mutex;
use tokio::time::advance;

use super::*;

const FROM: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// For each waiting connection, whether its client has closed it.
#[derive(Clone, Default)]
struct Backlog(Arc<Mutex<VecDeque<bool>>>);

impl Listen for Backlog {
    type Socket = TcpStream;
    type Opening = Pending<io::Result<TcpStream>>;

    async fn accept(&mut self) -> io::Result<Accepted<Self::Opening>> {
        let next = poll_fn(|_| self.0.lock().pop_front().map_or(Poll::Pending, Poll::Ready));
        Ok(Accepted {
            has_ended: next.await,
            opening: pending(),
            from: FROM,
        })
    }
}

/// Returns the slots, the backlog, and a function that runs one turn of the accept loop. That
/// function returns the number of connections that were served.
fn accept_loop() -> (Arc<Slots>, Backlog, impl FnMut() -> usize) {
    let slots = Arc::new(Slots::new(10_000, 10_000));
    let (backlog, served) = (Backlog::default(), Arc::new(Mutex::new(0)));
    let (own_slots, mut listener, count) =
        (Arc::clone(&slots), backlog.clone(), Arc::clone(&served));
    let mut accepting = Box::pin(async move {
        accept(&mut listener, &own_slots, |_, _, _| *count.lock() += 1).await;
    });
    let turn = move || {
        assert!(accepting.as_mut().now_or_never().is_none());
        std::mem::take(&mut *served.lock())
    };
    (slots, backlog, turn)
}

#[tokio::test(start_paused = true)]
async fn closed_connections_are_discarded_only_behind_a_lasting_backlog() {
    let (_, backlog, mut turn) = accept_loop();
    backlog
        .0
        .lock()
        .extend([true; 128 + 400].into_iter().chain([false]));
    assert_eq!(turn(), 128);
    advance(2 * DISCARD_AFTER).await;
    assert_eq!([turn(), turn()], [0, 1]);

    advance(2 * DISCARD_AFTER).await;
    backlog.0.lock().extend([true; 3]);
    assert_eq!(turn(), 3);
}

#[tokio::test]
async fn a_turn_serves_a_connection_for_each_answered_request() {
    let (slots, backlog, mut turn) = accept_loop();
    backlog.0.lock().extend([false; 2000]);
    assert_eq!([turn(), turn()], [128, 128]);
    let busy = slots.take(FROM);
    for _ in 0..500 {
        assert!(busy.accept_key());
        busy.end_request(false);
    }
    assert_eq!([turn(), turn()], [500, 128]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_close_is_detected_despite_unread_bytes() {
    use std::io::Write as _;

    let mut listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (sent, resets) in [("", false), ("", true), ("G", false), ("G", true)] {
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let accepted = Listen::accept(&mut listener).await.unwrap();
        let socket = accepted.opening.await.unwrap();
        client.write_all(sent.as_bytes()).unwrap();
        assert!(!socket.has_ended());
        client.set_nonblocking(true).unwrap();
        let client = TcpStream::from_std(client).unwrap();
        if resets {
            client.set_zero_linger().unwrap();
        }
        drop(client);
        // Loops without yielding to the runtime.
        let since = std::time::Instant::now();
        while !socket.has_ended() {
            assert!(
                since.elapsed() < Duration::from_secs(5),
                "{sent:?} {resets}"
            );
        }
    }
}
