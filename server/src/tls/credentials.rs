//! A node's certificate, key and CA certificates, reloaded from their files.

use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, SystemTime};

use evermind_api::Gauges;
use evermind_process::exit::Failure;
use evermind_raft::peer::PeerStream;
use rustls::pki_types::UnixTime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::connections::{Connections, PeerChain};
use super::loaded::{Loaded, load};

/// Interval for reloading the TLS files, which a certificate manager may replace at any time.
const READ_EVERY: Duration = Duration::from_mins(1);
/// A certificate that expires within this time causes a daily warning.
const WARN_BEFORE: Duration = Duration::from_hours(30 * 24);
const WARN_EVERY: Duration = Duration::from_hours(24);

/// The paths of a node's PEM files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Files {
    /// The node's certificate, followed by any intermediate CA certificates.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// The CA certificates trusted for peers. Contains two during a CA rotation.
    pub authorities: PathBuf,
}

/// A node's TLS credentials, which can be reloaded while it runs.
#[derive(Debug)]
pub(crate) struct Credentials {
    files: Files,
    read: RwLock<(Vec<u8>, Arc<Loaded>)>,
    peers: Connections,
}

impl Credentials {
    pub(crate) fn open(files: Files) -> Result<Self, Failure> {
        let read = files.read().and_then(|bytes| {
            let loaded = load(&bytes)?;
            Ok((bytes.concat(), Arc::new(loaded)))
        });
        let read = read.map_err(|why| {
            // Not a usage error: the clock may not be set yet, or the files may be mid-rotation.
            Failure::new(format!("cannot use the TLS certificate: {why}")).hint(
                "run `evermind tls check` to diagnose the three files, or `evermind tls init` to create them",
            )
        })?;
        Ok(Self {
            files,
            read: RwLock::new(read),
            peers: Connections::default(),
        })
    }

    pub(super) fn current(&self) -> Arc<Loaded> {
        let read = self.read.read().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(&read.1)
    }

    /// Wraps a peer's stream so that it closes when the peer's certificate `chain` becomes invalid.
    /// `verified_by` is the TLS configuration that the handshake used.
    pub(super) fn supervise(
        &self,
        stream: PeerStream,
        chain: PeerChain,
        verified_by: &Arc<Loaded>,
    ) -> PeerStream {
        let stream = self.peers.add(stream, chain);
        if !Arc::ptr_eq(verified_by, &self.current()) {
            // The files have changed during the handshake.
            self.close_refused(UnixTime::now());
        }
        stream
    }

    /// Closes the connections of peers whose certificates have expired, or whose CA was removed.
    pub(super) fn close_refused(&self, now: UnixTime) {
        let current = self.current();
        self.peers.retain(|chain| {
            let Some((own, intermediates)) = chain.split_first() else {
                return false;
            };
            let verified = current.verifier.verify_client_cert(own, intermediates, now);
            if let Err(why) = &verified {
                tracing::warn!(%why, "closing a peer connection: its certificate is no longer accepted");
            }
            verified.is_ok()
        });
    }

    /// Reloads the files every minute and on SIGHUP. Never returns.
    pub(crate) async fn watch(self: Arc<Self>, gauges: Arc<Gauges>) {
        let mut hangup = signal(SignalKind::hangup()).ok();
        let mut warned: Option<Instant> = None;
        loop {
            let first = self.current().chain.first_to_expire().clone();
            let expires = first.expires;
            gauges.set_certificate_expiry(expires);
            let left = expires.duration_since(SystemTime::now());
            let left = left.unwrap_or_default();
            if left < WARN_BEFORE && warned.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                warned = Some(Instant::now());
                tracing::warn!(
                    days = left.as_secs() / 86_400,
                    subject = ?first.subject,
                    at = %first.expiry(),
                    "a certificate in the TLS chain expires soon or has expired; hint: replace it (for a node \
                     certificate, run `evermind tls sign`). The node loads the new certificate within a minute"
                );
            }
            tokio::select! {
                () = sleep(READ_EVERY) => {}
                Some(()) = async { hangup.as_mut()?.recv().await } => {}
            }
            // The files may be on a disk that hangs.
            let credentials = Arc::clone(&self);
            let _ = tokio::task::spawn_blocking(move || credentials.reload()).await;
            self.close_refused(UnixTime::now());
        }
    }

    /// Reloads the TLS files. If they are invalid, as during a rotation, keeps the old credentials.
    pub(super) fn reload(&self) {
        let bytes = match self.files.read() {
            Ok(bytes) => bytes,
            Err(why) => {
                return tracing::warn!(%why, "cannot read the TLS files; keeping the current certificate");
            }
        };
        let whole = bytes.concat();
        if self.read.read().unwrap_or_else(PoisonError::into_inner).0 == whole {
            return;
        }
        match load(&bytes) {
            Ok(loaded) if !loaded.is_for_node_of(&self.current()) => tracing::warn!(
                node = loaded.node,
                cluster = loaded.cluster,
                "the new TLS certificate is for another node or cluster name; keeping the current certificate"
            ),
            Ok(loaded) => {
                let (expires, fingerprint) = (
                    loaded.chain.first_to_expire().expiry(),
                    loaded.chain.leaf().fingerprint.clone(),
                );
                let mut read = self.read.write().unwrap_or_else(PoisonError::into_inner);
                *read = (whole, Arc::new(loaded));
                drop(read);
                tracing::info!(%expires, %fingerprint, "read a new TLS certificate");
            }
            Err(why) => {
                tracing::warn!(%why, "cannot use the new TLS files; keeping the current certificate");
            }
        }
    }
}

impl Files {
    fn read(&self) -> Result<[Vec<u8>; 3], String> {
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))
        };
        Ok([
            read(&self.certificate)?,
            read(&self.key)?,
            read(&self.authorities)?,
        ])
    }

    /// Loads the TLS files as a starting node would. Fails if a file is unreadable or invalid, the
    /// key does not match, or a certificate (including the CA's) is outside its validity period.
    pub fn check(&self) -> Result<Loaded, String> {
        let loaded = load(&self.read()?)?;
        loaded.chain.check_dates(SystemTime::now())?;
        Ok(loaded)
    }
}
