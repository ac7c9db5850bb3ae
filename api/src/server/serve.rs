//! Accepts connections, serves HTTP/1.1 on them, and closes them.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::body::Body;
use evermind_lock::mutant;
use evermind_protocol::Code;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWrite;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until, timeout, timeout_at};

use super::app::App;
use super::connection_phase::ConnectionPhase;
use super::observed_stream::ObservedStream;
use super::request_body::RequestBody;
use super::stream_body::StreamBody;
use crate::admission::slots::Slot;
use crate::contract::problem::KeyRefused;
use crate::limits::{HEAD_BYTES_MAX, HEADERS_MAX, Limits, READ_BUFFER_BYTES_MAX};
use crate::listen::{Listen, Socket, accept};
use crate::request::connection::ClientConnection;
use crate::routes::delivery::WaitedGrant;

/// The time allowed for accepting the listen backlog at the start of a shutdown.
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(20);

/// The time allowed for writing the responses to acquires that the shutdown cancelled.
const LAST_WRITES_TIMEOUT: Duration = Duration::from_millis(250);

/// The response to a request whose head did not arrive in time.
const TIMEOUT: &[u8] = b"HTTP/1.1 408 Request Timeout\r\nserver: evermind\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// The shutdown stage, broadcast to all connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Serving,
    /// Each connection closes after its next response.
    Leaving,
    /// Each connection closes after its current request, or immediately if it has none.
    Draining,
    /// Each connection closes immediately, even during a request.
    Closing,
}

/// Serves HTTP until `shutdown` resolves. Then it stops accepting connections, gives open requests
/// [`Limits::drain_timeout`] to finish, and returns once all connections are closed.
///
/// If a connection closes while a request is in flight, the client cannot tell whether the request
/// was executed. Each connection may therefore send one more request, whose response has
/// `Connection: close`. Acquires that are still waiting at the timeout get 503, and can resume on
/// another node with the same uuid. A batch counts as open while its acquires stay queued.
pub async fn serve(mut listener: impl Listen, app: App, shutdown: impl Future<Output = ()>) {
    let limits = Arc::clone(app.limits());
    // Each connection keeps a receiver until it is closed.
    let (stage, stages) = watch::channel(Stage::Serving);
    let spawn = |opening, from, slot| {
        tokio::spawn(connection(opening, from, app.clone(), stages.clone(), slot));
    };
    tokio::select! {
        () = accept(&mut listener, app.slots(), spawn) => {}
        () = shutdown => {}
    }
    let drained_by = Instant::now() + limits.drain_timeout;
    // The kernel may have completed handshakes that this node has not accepted yet. Closing the
    // listener would reset those connections, so they are accepted first.
    let _ = timeout(BACKLOG_TIMEOUT, accept(&mut listener, app.slots(), spawn)).await;
    drop((listener, stages));
    // A client that is told to leave reconnects at once, and must get a refusal instead of a reset.
    // So clients are told only after the listener is closed.
    let _ = stage.send(Stage::Leaving);
    app.end_streams();
    let left_by = drained_by.min(Instant::now() + limits.last_request_timeout);
    let drained = || async {
        stage.closed().await;
        app.queued_batches_ended().await;
    };
    if timeout_at(left_by, drained()).await.is_ok() {
        return;
    }
    let _ = stage.send(Stage::Draining);
    if timeout_at(drained_by, drained()).await.is_ok() {
        return;
    }
    app.end_waits();
    if timeout(LAST_WRITES_TIMEOUT, drained()).await.is_err() {
        tracing::warn!(
            open = stage.receiver_count(),
            "closing connections whose requests did not finish in time"
        );
        let _ = stage.send(Stage::Closing);
        // Each connection's task exits at its next poll.
        stage.closed().await;
    }
}

async fn connection<S: Socket>(
    opening: impl Future<Output = io::Result<S>>,
    from: IpAddr,
    app: App,
    mut stages: watch::Receiver<Stage>,
    slot: Arc<Slot>,
) {
    let limits = Arc::clone(app.limits());
    let opened = tokio::select! {
        biased;
        opened = timeout(limits.head_timeout, opening) => opened,
        () = slot.evicted() => return,
        _ = stages.wait_for(|stage| matches!(stage, Stage::Draining | Stage::Closing)) => return,
    };
    // A handshake that fails is as normal as a malformed request.
    let Ok(Ok(stream)) = opened else { return };
    let is_tls = stream.is_tls();
    let phase = Arc::new(ConnectionPhase::new(limits.half_close_grace));
    let io = TokioIo::new(ObservedStream::new(stream, Arc::clone(&phase)));
    let is_leaving = AtomicBool::new(*stages.borrow() != Stage::Serving);
    let service = service_fn(|request: Request<Incoming>| {
        phase.begin_request();
        let (app, phase, slot, is_leaving) = (&app, &phase, &slot, &is_leaving);
        async move {
            let has_chunks = request.version() >= Version::HTTP_11;
            let request = request.map(|body| Body::new(RequestBody::new(body, Arc::clone(phase))));
            if slot.is_health() {
                let response = app.call_beyond_limit(request, from).await;
                phase.begin_response();
                return Ok::<_, Infallible>(response);
            }
            if !slot.begin_request() {
                // The connection was evicted, and the loop below closes it.
                return std::future::pending().await;
            }
            let connection = ClientConnection {
                address: from,
                is_tls,
                slot: Some(Arc::clone(slot)),
            };
            let mut response = app.answer(request, connection).await;
            let is_stream = response.body().size_hint().exact().is_none();
            // `softFail` can give an error the status 200, so the status does not show an error.
            let is_error = response.extensions().get::<Code>().is_some();
            let lacks_room = is_error && slot.check_room().is_err();
            // Hyper does not wait for the rest of an unread body, and would close without notice.
            let must_close = !phase.is_request_read()
                || (is_stream && !has_chunks)
                || (lacks_room && !slot.count_refusal());
            if is_leaving.load(Ordering::Relaxed) || must_close {
                let headers = response.headers_mut();
                headers.insert(CONNECTION, HeaderValue::from_static("close"));
            }
            let grant = response.extensions_mut().remove::<WaitedGrant>();
            if is_stream {
                let stream =
                    |body| StreamBody::new(body, Arc::clone(phase), Arc::clone(slot), grant);
                return Ok(response.map(|body| Body::new(stream(body))));
            }
            let is_key_refused = response.extensions().get::<KeyRefused>().is_some();
            slot.end_request(is_key_refused || lacks_room);
            mutant!(ConnectionClosedSilently, one in 50: slot.close_without_eviction());
            phase.begin_response();
            if let Some(grant) = grant.as_ref().and_then(WaitedGrant::take) {
                phase.report_grant(grant);
            }
            Ok(response)
        }
    });
    // `pipeline_flush` is off: it delays a response while unread bytes follow its request, and so
    // loses the 400 for a malformed head. Hyper's header timeout is off too: it also runs between
    // requests, where the idle timeout applies, and costs an allocation per request.
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_headers(HEADERS_MAX)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(READ_BUFFER_BYTES_MAX)
        .serve_connection(io, service);
    let mut timer = pin!(sleep_until(Instant::now() + limits.head_timeout));
    loop {
        let ended = poll_fn(|cx| {
            phase.begin_poll();
            if Pin::new(&mut connection).poll(cx).is_ready() {
                return Poll::Ready(false);
            }
            timed_out(&phase, &limits, slot.has_key(), timer.as_mut(), cx).map(|()| true)
        });
        tokio::select! {
            biased;
            // Malformed requests, resets and disconnects end here too. They are normal, so they are
            // not logged.
            timed_out = ended => {
                if timed_out && phase.is_within_head() {
                    write_and_close(connection.into_parts().io.into_inner(), TIMEOUT);
                }
                return;
            }
            changed = stages.changed() => match *stages.borrow_and_update() {
                Stage::Leaving if changed.is_ok() => is_leaving.store(true, Ordering::Relaxed),
                Stage::Draining if changed.is_ok() => Pin::new(&mut connection).graceful_shutdown(),
                _ => return,
            },
            () = slot.evicted() => return,
        }
    }
}

/// Writes as much as possible without blocking, and closes the socket.
fn write_and_close(mut stream: impl AsyncWrite + Unpin, bytes: &[u8]) {
    let mut cx = Context::from_waker(Waker::noop());
    if Pin::new(&mut stream).poll_write(&mut cx, bytes).is_ready() {
        let _ = Pin::new(&mut stream).poll_shutdown(&mut cx);
    }
}

/// Resolves when the connection has exceeded its deadline. To avoid a timer reset per request, the
/// timer is only reset if the deadline moved closer. If it moved further away, the timer fires
/// early and is set again.
fn timed_out(
    phase: &ConnectionPhase,
    limits: &Limits,
    has_key: bool,
    mut timer: Pin<&mut Sleep>,
    cx: &mut Context<'_>,
) -> Poll<()> {
    loop {
        let deadline = phase.deadline(limits, has_key);
        if deadline.is_some_and(|deadline| deadline < timer.deadline()) {
            timer.as_mut().reset(deadline.unwrap_or_else(Instant::now));
        }
        ready!(timer.as_mut().poll(cx));
        let now = Instant::now();
        match deadline {
            Some(deadline) if deadline <= now => return Poll::Ready(()),
            Some(deadline) => timer.as_mut().reset(deadline),
            // No timeout applies while a request is being served. Check again later.
            None => timer.as_mut().reset(now + limits.idle_timeout),
        }
    }
}
