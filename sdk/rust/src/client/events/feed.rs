//! The task behind an event stream: joins the streams of many connections into one.

use std::convert::Infallible;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use evermind_protocol::{EventType, LockEvent};
use http_body_util::BodyExt as _;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, timeout};

use super::connect::connect;
use super::watch::{ReceivedEvent, Watch};
use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::Error;
use crate::prefix::Prefix;
use crate::transport::{CallSpec, Download, reserved_names};

/// A stream is reopened after this long without data. An idle node sends `progress` only every
/// 15 s, too rarely to detect a frozen node within the default lease of 10 s.
const SILENCE: Duration = Duration::from_secs(4);
/// The limit on silence doubles up to this value while snapshots are cut short by it, so that a
/// slow node can complete one.
const SILENCE_MAX: Duration = Duration::from_secs(32);
/// A stream that closes sooner than this is reopened with a backoff.
const STREAM_MIN: Duration = Duration::from_secs(1);
/// The maximum length of one event in a stream. Actual events are shorter than 8 KiB.
const LINE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The caller has not yet received the `progress` event that marks the start.
    Starting,
    /// The caller has received a part of the snapshot.
    Listing,
    Live,
    /// Events were missed. The caller is told once a new stream has started.
    Lagged,
}

pub(super) struct Feed {
    client: Client,
    /// The caller's request, with the latest cursor in `after`.
    watch: Watch,
    phase: Phase,
    silence: Duration,
    events: Sender<Result<ReceivedEvent, Error>>,
}

impl Feed {
    pub(super) fn new(
        client: Client,
        watch: Watch,
        events: Sender<Result<ReceivedEvent, Error>>,
    ) -> Self {
        Self {
            client,
            watch,
            phase: Phase::Starting,
            silence: SILENCE,
            events,
        }
    }

    /// Sends events until an error that no retry fixes. The receiver's drop aborts the task.
    pub(super) async fn run(mut self) {
        let closed = self.client.until_closed();
        let error = tokio::select! {
            biased;
            () = closed => Error::Closed,
            Err(error) = self.follow() => error,
        };
        let _ = self.events.send(Err(error)).await;
    }

    async fn follow(&mut self) -> Result<Infallible, Error> {
        let mut backoff = Backoff::default();
        loop {
            let spec = CallSpec::get(self.watch.path());
            let began = Instant::now();
            if let Some(download) = connect(&self.client.nodes, &spec).await? {
                self.read(download).await?;
                if self.phase == Phase::Listing {
                    // A lock that was reported as held may have been released since.
                    self.phase = Phase::Lagged;
                }
            } else {
                (self.watch.after, self.phase) = (None, Phase::Lagged);
            }
            if began.elapsed() >= STREAM_MIN {
                backoff.reset();
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Forwards the events of one connection, until it closes, is silent, or the client has moved
    /// on to another cluster.
    async fn read(&mut self, mut download: Download) -> Result<(), Error> {
        let endpoint = download.endpoint.to_string();
        let unexpected = |why: String| Error::UnexpectedResponse {
            endpoint: endpoint.clone(),
            status: 200,
            why: download.secrets.redact(&why),
        };
        let mut unread = BytesMut::new();
        loop {
            let frame = match timeout(self.silence, download.body.frame()).await {
                Ok(Some(Ok(frame))) => frame,
                Err(_) if self.watch.after.is_none() => {
                    self.silence = SILENCE_MAX.min(self.silence * 2);
                    return Ok(());
                }
                _ => return Ok(()),
            };
            if (self.client.nodes.transport.cluster).has_left(download.cluster) {
                return Ok(());
            }
            unread.extend_from_slice(&frame.into_data().unwrap_or_default());
            while let Some(end) = unread.iter().position(|byte| *byte == b'\n') {
                let line = unread.split_to(end + 1).freeze();
                let event = parse(line, &self.client.prefix).map_err(unexpected)?;
                if matches!(event.value.kind, EventType::Lagged | EventType::Error) {
                    // The next node either has the missed events or returns the error.
                    return Ok(());
                }
                self.forward(event).await;
            }
            if unread.len() > LINE_BYTES_MAX {
                let why = format!("an event has more than {LINE_BYTES_MAX} bytes");
                return Err(unexpected(why));
            }
        }
    }

    async fn forward(&mut self, event: ReceivedEvent) {
        if event.value.cursor.is_some() {
            self.watch.after.clone_from(&event.value.cursor);
            self.silence = SILENCE;
        }
        if self.phase == Phase::Lagged {
            let lagged = ReceivedEvent {
                value: LockEvent::new(EventType::Lagged),
                body: r#"{"type":"lagged"}"#.to_owned(),
            };
            let _ = self.events.send(Ok(lagged)).await;
        }
        self.phase = match (&event.value.kind, self.phase) {
            (EventType::Progress, Phase::Live) => return,
            (EventType::Progress, _) | (_, Phase::Live) => Phase::Live,
            (EventType::Held, _) => Phase::Listing,
            // Changes can precede the first `progress` event.
            _ => Phase::Starting,
        };
        let _ = self.events.send(Ok(event)).await;
    }
}

fn parse(line: Bytes, prefix: &Prefix) -> Result<ReceivedEvent, String> {
    reserved_names::check(&line)?;
    let line = &prefix.strip(line);
    Ok(ReceivedEvent {
        value: serde_json::from_slice(line).map_err(|error| error.to_string())?,
        body: String::from_utf8_lossy(line).trim_end().to_owned(),
    })
}
