//! The certificate that a client presents to a gateway in front of the nodes.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use evermind_text::pem::unindent;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::error::Error;
use crate::reloaded::{self, Reloaded};

/// A TLS client certificate with its private key, for
/// [`Client::with_client_certificate`](crate::Client::with_client_certificate).
pub struct ClientCertificate(Reloaded<Arc<SingleCertAndKey>>);

impl ClientCertificate {
    /// Reads a certificate chain and its private key from PEM files, which may be the same file.
    /// The files are read again when they change. While they are missing, invalid or do not match,
    /// the previous certificate stays in use.
    ///
    /// # Errors
    ///
    /// [`Error::Environment`] if a file cannot be read, or they have no matching certificate and key.
    pub fn from_files(certificate: impl AsRef<Path>, key: impl AsRef<Path>) -> Result<Self, Error> {
        let mut paths = vec![certificate.as_ref().to_owned(), key.as_ref().to_owned()];
        paths.dedup();
        let first = read(&paths)?;
        // The process may change its directory.
        let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
        let paths: Vec<_> = paths.into_iter().map(absolute).collect();
        // A second read of a pipe would block.
        let reread = move || {
            let are_files = paths.iter().all(|path| path.is_file());
            are_files.then(|| read(&paths).ok())?
        };
        Reloaded::new(first, reread, parse).map(Self)
    }

    /// Returns a resolver for the current certificate alone. Rustls resumes a session only with the
    /// resolver that began it, so a new certificate gets a full handshake.
    pub(crate) fn current(&self) -> Arc<dyn ResolvesClientCert> {
        self.0.get()
    }

    pub(crate) fn reload(&self) {
        self.0.reload();
    }
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.current().resolve(issuers, schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl fmt::Debug for ClientCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientCertificate").finish_non_exhaustive()
    }
}

fn read(paths: &[PathBuf]) -> Result<Vec<u8>, Error> {
    let mut pem = Vec::new();
    for path in paths {
        pem.extend(unindent(&reloaded::read(path)?));
    }
    Ok(pem)
}

fn parse(pem: &[u8]) -> Result<Arc<SingleCertAndKey>, Error> {
    let invalid = |why: &str| Error::Environment(format!("invalid client certificate: {why}"));
    // The errors of the PEM parser may quote the key.
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let chain = chain.map_err(|_| invalid("the PEM data is malformed"))?;
    if chain.is_empty() {
        return Err(invalid("the PEM data contains no certificate"));
    }
    let key = PrivateKeyDer::from_pem_slice(pem);
    let key = key.map_err(|_| invalid("the PEM data contains no unencrypted private key"))?;
    let certified = CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider());
    let resolver = certified.map(SingleCertAndKey::from);
    resolver.map(Arc::new).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => invalid("the private key is not the certificate's"),
        rustls::Error::InvalidCertificate(_) => invalid("the certificate is malformed"),
        error => invalid(&error.to_string()),
    })
}
