//! TLS for `https://` endpoints.

use std::sync::Arc;

use evermind_text::pem::unindent;
use hyper_rustls::ConfigBuilderExt as _;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::error::Error;

/// The CA certificates that a client trusts.
#[derive(Debug, Clone, Copy)]
pub enum Trust<'a> {
    /// No CA, for a client that does not use TLS.
    NoAuthority,
    /// The system's trust store.
    Machine,
    /// The CA certificates in this PEM data.
    Pem(&'a [u8]),
}

/// Returns the TLS configuration for `https://` endpoints.
///
/// # Errors
///
/// [`Error::Authority`] if [`Trust::Pem`] contains no certificate, or an invalid certificate.
pub fn tls_config(trust: Trust<'_>) -> Result<ClientConfig, Error> {
    let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("aws-lc-rs supports TLS 1.2 and TLS 1.3");
    let mut roots = RootCertStore::empty();
    match trust {
        Trust::NoAuthority => {}
        // With an empty trust store no node is trusted, and the first connection reports that.
        Trust::Machine => {
            if let Ok(config) = config.clone().with_native_roots() {
                return Ok(config.with_no_client_auth());
            }
        }
        Trust::Pem(pem) => {
            for certificate in CertificateDer::pem_slice_iter(&unindent(pem)) {
                // The parser's error can quote a line of a private key.
                let malformed = |_| Error::Authority("the PEM data is malformed".to_owned());
                let certificate = certificate.map_err(malformed)?;
                let added = roots.add(certificate);
                added.map_err(|error| Error::Authority(error.to_string()))?;
            }
            if roots.is_empty() {
                return Err(Error::Authority(
                    "the PEM data contains no certificate".to_owned(),
                ));
            }
        }
    }
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_without_a_certificate_is_refused() {
        for pem in [
            "",
            "x",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
        ] {
            let refused = tls_config(Trust::Pem(pem.as_bytes()));
            assert!(matches!(refused, Err(Error::Authority(_))), "{pem:?}");
        }
        assert!(tls_config(Trust::Machine).is_ok());
    }
}
