//! The source of a node's certificate: files, or the node itself.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use evermind_process::file;

use super::certificate::Certificate;
use super::issuer::{CLOCK_SLACK, Issuer};
use super::loaded::{Loaded, load};

/// The lifetime of a certificate that a node issues for itself.
const LIFETIME: Duration = Duration::from_hours(7 * 24);
/// Interval for reloading the TLS files, which a certificate manager may replace at any time. A
/// node that issues its own certificate checks its age as often, because the clock may jump.
const CHECK_INTERVAL: Duration = Duration::from_mins(1);

/// The source of a node's certificate, key and trusted CAs.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    Files(Files),
    SelfIssued(SelfIssued),
}

impl Source {
    /// Returns the certificate, the key and the CA certificates as PEM. A self-issued certificate
    /// is new, and is also valid for `own_names`.
    pub(super) fn read(&self, own_names: &[String]) -> Result<[Vec<u8>; 3], String> {
        match self {
            Self::Files(files) => files.read(),
            Self::SelfIssued(own) => {
                // If this machine's clock is before the start of the CA, the new certificate would
                // fail to verify, with an error that blames the CA.
                own.issuer.certificate.check_begun(SystemTime::now())?;
                let names = own_names.iter().chain(&own.extra_names).cloned();
                let issued = own.issuer.issue("Evermind node", names, own.lifetime);
                let issued = issued.map_err(|error| error.to_string())?;
                let authorities = own.issuer.authorities.clone();
                Ok([issued.certificate, issued.key, authorities].map(String::into_bytes))
            }
        }
    }

    pub(super) fn check_interval(&self) -> Duration {
        match self {
            Self::Files(_) => CHECK_INTERVAL,
            // If the clock is set back, the certificate is not valid yet and must be issued again.
            // So it is checked often.
            Self::SelfIssued(own) => Duration::from_secs(5).min(own.lifetime / 10),
        }
    }
}

/// The settings for the certificates that a node issues for itself.
#[derive(Debug, Clone)]
pub(crate) struct SelfIssued {
    pub(crate) issuer: Arc<Issuer>,
    extra_names: Vec<String>,
    pub(crate) lifetime: Duration,
}

impl SelfIssued {
    pub(crate) fn new(issuer: Issuer, extra_names: Vec<String>) -> Self {
        Self {
            issuer: Arc::new(issuer),
            extra_names,
            lifetime: LIFETIME,
        }
    }

    /// Returns `true` after a third of the certificate's lifetime, or if the clock was set back to
    /// before the certificate was issued.
    pub(super) fn is_due(&self, certificate: &Certificate, now: SystemTime) -> bool {
        let age = now.duration_since(certificate.begins + CLOCK_SLACK);
        !age.is_ok_and(|age| age < self.lifetime / 3)
    }
}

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

impl Files {
    fn read(&self) -> Result<[Vec<u8>; 3], String> {
        let read = |option, path| match file::read(option, path) {
            Ok(pem) => Ok(pem.into_bytes()),
            Err(failure) => Err(failure.message),
        };
        Ok([
            read("--tls-cert", &self.certificate)?,
            read("--tls-key", &self.key)?,
            read("--tls-ca", &self.authorities)?,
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
