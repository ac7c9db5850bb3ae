//! Classifies failed connections, so that callers need not match on error text.

use std::error::Error;
use std::io;

use rustls::{AlertDescription, CertificateError, InvalidMessage};

use crate::resolver::DnsError;

/// A failure that a retry is unlikely to fix: an invalid proxy URL, or a refused tunnel.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ProxyError(pub(crate) String);

/// A DNS, TLS or proxy failure that prevented a connection. If several endpoints fail, the variant
/// that is listed first is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectError {
    /// The node's certificate is not signed by a trusted CA.
    UnknownIssuer,
    /// The endpoint is `https://`, but the node does not use TLS.
    NotTls,
    /// The host name could not be resolved.
    Dns,
    /// The node's certificate has expired.
    CertificateExpired,
    /// The node's certificate is invalid for another reason, such as a wrong host name.
    CertificateInvalid,
    /// The URL of the outbound proxy is invalid, or the proxy refuses a tunnel to the endpoint.
    Proxy,
    /// The endpoint refused the TLS handshake, as it does without a client certificate that it trusts.
    ClientCertificate,
}

impl ConnectError {
    pub(crate) fn find(mut error: &(dyn Error + 'static)) -> Option<Self> {
        loop {
            if error.is::<DnsError>() {
                return Some(Self::Dns);
            }
            if error.is::<ProxyError>() {
                return Some(Self::Proxy);
            }
            if let Some(error) = error.downcast_ref() {
                return Self::from_tls(error);
            }
            // `io::Error::source` skips the error that it wraps.
            error = match error.downcast_ref().and_then(io::Error::get_ref) {
                Some(wrapped) => wrapped,
                None => error.source()?,
            };
        }
    }

    fn from_tls(error: &rustls::Error) -> Option<Self> {
        match error {
            rustls::Error::InvalidCertificate(error) => Some(match error {
                CertificateError::UnknownIssuer => Self::UnknownIssuer,
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                    Self::CertificateExpired
                }
                _ => Self::CertificateInvalid,
            }),
            rustls::Error::NoCertificatesPresented => Some(Self::CertificateInvalid),
            rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => Some(Self::NotTls),
            rustls::Error::AlertReceived(
                AlertDescription::CertificateRequired
                | AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnknownCA
                | AlertDescription::AccessDenied
                // Servers send these for a wrong signature, and in TLS 1.2 for no certificate.
                | AlertDescription::DecryptError
                | AlertDescription::HandshakeFailure,
            ) => Some(Self::ClientCertificate),
            _ => None,
        }
    }

    /// Returns `true` if the node's certificate was rejected.
    pub fn is_certificate(self) -> bool {
        matches!(
            self,
            Self::UnknownIssuer | Self::CertificateExpired | Self::CertificateInvalid
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tls_error_is_found_inside_io_errors() {
        let tls = rustls::Error::from(CertificateError::Expired);
        let error = io::Error::other(io::Error::new(io::ErrorKind::InvalidData, tls));
        assert_eq!(
            ConnectError::find(&error),
            Some(ConnectError::CertificateExpired)
        );
        assert_eq!(
            ConnectError::find(&io::Error::other("certificate expired")),
            None
        );
    }
}
