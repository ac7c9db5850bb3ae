//! TLS for the requests that a node sends to other services: token issuers and S3.

use std::error::Error;
use std::sync::Arc;

use hyper_rustls::ConfigBuilderExt as _;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

/// Parses CA certificates in PEM format. Fails if there is none, or if one is invalid.
pub fn roots(pem: &[u8]) -> Result<RootCertStore, Box<dyn Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        roots.add(certificate?)?;
    }
    if roots.is_empty() {
        return Err("it contains no certificate".into());
    }
    Ok(roots)
}

/// Returns a configuration that trusts only `roots`. With `None` it reads the system's trust store,
/// which blocks.
pub fn config(roots: Option<RootCertStore>) -> ClientConfig {
    let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("aws-lc-rs supports TLS 1.2 and TLS 1.3");
    let tls = match roots {
        Some(roots) => tls.with_root_certificates(roots),
        // With an empty trust store, a TLS connection reports an unknown issuer.
        None => tls
            .clone()
            .with_native_roots()
            .unwrap_or_else(|_| tls.with_root_certificates(RootCertStore::empty())),
    };
    tls.with_no_client_auth()
}
