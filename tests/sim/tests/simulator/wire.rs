//! Two machines and the network between them, with manual control of time.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use evermind_sim::net::{HostId, Link, Net, SimListener, SimStream};
use evermind_sim::rng::Rng;
use evermind_sim::trace::Trace;
use evermind_sim::world::TICK_US;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{Builder, Runtime};

use crate::rerun_hint::RerunHint;

/// The machine that dials.
pub(crate) const A: HostId = 1;
/// The machine that is dialed.
pub(crate) const B: HostId = 2;
pub(crate) const PORT: u16 = 80;
pub(crate) const LATENCY_US: u64 = 2_000;
/// The longest time from the heal of a cut to the retransmission.
pub(crate) const RESENT_US: u64 = 400_000;

/// The network, its time, and a runtime for the timers of the client.
pub(crate) struct Wire {
    pub(crate) net: Net,
    now_us: u64,
    runtime: Runtime,
    _rerun_hint: RerunHint,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received {
    Silence,
    Bytes(Vec<u8>),
    End,
    Reset,
}

pub(crate) fn received(text: &str) -> Received {
    Received::Bytes(text.into())
}

impl Wire {
    /// Every byte takes [`LATENCY_US`].
    pub(crate) fn new() -> Self {
        Self::of(&Link {
            cut: false,
            latency_us: (LATENCY_US, LATENCY_US),
            loss_per_mille: 0,
            ..Link::default()
        })
    }

    pub(crate) fn of(usual: &Link) -> Self {
        let net = Net::new(&[A, B], usual, Rng::new(1), Trace::new(None));
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        Self {
            net,
            now_us: 0,
            runtime: builder.build().unwrap(),
            _rerun_hint: RerunHint,
        }
    }

    /// Advances the time in the steps of [`evermind_sim::world::World`].
    pub(crate) fn pass_us(&mut self, us: u64) {
        let end_us = self.now_us + us;
        while self.now_us < end_us {
            self.now_us = end_us.min(self.now_us + TICK_US);
            self.net.tick(self.now_us);
        }
    }

    pub(crate) fn cut(&self, from: HostId, to: HostId) {
        self.net.change(from, to, |link| link.cut = true);
    }

    pub(crate) fn heal(&self, from: HostId, to: HostId) {
        self.net.change(from, to, |link| link.cut = false);
    }

    pub(crate) fn cut_both(&self) {
        self.cut(A, B);
        self.cut(B, A);
    }

    pub(crate) fn heal_both(&self) {
        self.heal(A, B);
        self.heal(B, A);
    }

    pub(crate) fn listen(&self) -> SimListener {
        self.net.listen(B, PORT).unwrap()
    }

    /// Connects from A to B. Returns the time that it took, and the result unless it timed out.
    pub(crate) fn dial(
        &self,
        within: Duration,
        meanwhile: impl Future<Output = ()> + Send + 'static,
    ) -> (Duration, Option<io::Result<End>>) {
        self.runtime.block_on(async {
            let began = tokio::time::Instant::now();
            let meanwhile = tokio::spawn(meanwhile);
            let dialed = tokio::time::timeout(within, self.net.connect(A, B, PORT)).await;
            meanwhile.abort();
            let dialed = dialed.ok().map(|dialed| dialed.map(End::of));
            (began.elapsed(), dialed)
        })
    }

    /// Both ends of a new connection, A's first.
    pub(crate) fn connected(&self) -> (End, End) {
        let mut listener = self.listen();
        let (_, dialed) = self.dial(Duration::from_secs(1), async {});
        let accepted = evermind_api::Listen::accept(&mut listener);
        let accepted = self.runtime.block_on(accepted).unwrap().opening;
        (
            dialed.unwrap().unwrap(),
            End::of(self.runtime.block_on(accepted).unwrap()),
        )
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// One end of a connection, which is polled by hand.
pub(crate) struct End {
    stream: SimStream,
    woken: Arc<Woken>,
}

impl End {
    fn of(stream: SimStream) -> Self {
        Self {
            stream,
            woken: Arc::default(),
        }
    }

    fn step<T>(
        &mut self,
        step: impl FnOnce(Pin<&mut SimStream>, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let waker = Waker::from(Arc::clone(&self.woken));
        step(Pin::new(&mut self.stream), &mut Context::from_waker(&waker))
    }

    /// Returns `true` if this end was woken since the last call.
    pub(crate) fn was_woken(&mut self) -> bool {
        self.woken.0.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn receive(&mut self) -> Received {
        let mut space = vec![0; 1 << 20];
        let mut buffer = ReadBuf::new(&mut space);
        match self.step(|stream, cx| stream.poll_read(cx, &mut buffer)) {
            Poll::Pending => Received::Silence,
            Poll::Ready(Ok(())) if buffer.filled().is_empty() => Received::End,
            Poll::Ready(Ok(())) => Received::Bytes(buffer.filled().to_vec()),
            Poll::Ready(Err(error)) => {
                assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
                Received::Reset
            }
        }
    }

    /// Writes. Returns the number of accepted bytes, or `Pending` if the window is full.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.step(|stream, cx| stream.poll_write(cx, bytes))
    }

    /// Writes a short text, which must fit in the window.
    #[track_caller]
    pub(crate) fn send(&mut self, text: &str) {
        match self.write(text.as_bytes()) {
            Poll::Ready(Ok(count)) => assert_eq!(count, text.len()),
            other => panic!("sending {text:?}: {other:?}"),
        }
    }

    /// Writes until the window is full. Returns the number of accepted bytes.
    pub(crate) fn fill(&mut self) -> usize {
        let bytes = vec![7; 100_000];
        let mut filled = 0;
        while let Poll::Ready(written) = self.write(&bytes) {
            filled += written.unwrap();
            assert!(filled < 64 << 20, "the window must be limited");
        }
        filled
    }

    pub(crate) fn is_write_refused(&mut self) -> bool {
        matches!(self.write(b"more"), Poll::Ready(Err(_)))
    }

    pub(crate) fn shut_down(&mut self) {
        assert!(self.step(AsyncWrite::poll_shutdown).is_ready());
    }
}
