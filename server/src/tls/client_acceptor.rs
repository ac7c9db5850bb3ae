//! Accepts the TLS connection of a client in one round trip.

use std::io;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::Acceptor;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{NamedGroup, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

/// Chooses the key exchange for which a client has most likely sent a key share.
///
/// rustls prefers P-384 to X25519 and P-256, whatever key shares it has received. Nearly every
/// client without ML-KEM would therefore get a `HelloRetryRequest` (RFC 8446, section 4.1.4).
#[derive(Debug)]
pub(super) struct ClientAcceptor {
    /// One configuration for each elliptic curve. All of them prefer the hybrid ML-KEM group.
    configs: Vec<(NamedGroup, Arc<ServerConfig>)>,
}

impl ClientAcceptor {
    pub(super) fn new(key: CertifiedKey) -> Result<Self, rustls::Error> {
        let resolver = Arc::new(SingleCertAndKey::from(key));
        let ticketer = aws_lc_rs::Ticketer::new()?;
        let mut configs = Vec::new();
        for curve in [X25519, SECP256R1, SECP384R1] {
            let provider = CryptoProvider {
                kx_groups: vec![X25519MLKEM768, curve],
                ..aws_lc_rs::default_provider()
            };
            let mut config = ServerConfig::builder_with_provider(Arc::new(provider))
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_cert_resolver(resolver.clone());
            // Redis clients offer no ALPN protocol, so they can use this configuration too.
            config.alpn_protocols = vec![b"http/1.1".to_vec()];
            config.ticketer = Arc::clone(&ticketer);
            configs.push((curve.name(), Arc::new(config)));
        }
        Ok(Self { configs })
    }

    pub(super) async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let config = self.config_for(handshake.client_hello().named_groups().unwrap_or_default());
        handshake.into_stream(config).await
    }

    /// A client lists its groups in the order of its preference, and sends a share for the first.
    fn config_for(&self, offered: &[NamedGroup]) -> Arc<ServerConfig> {
        let find = |group: &NamedGroup| self.configs.iter().find(|(curve, _)| curve == group);
        let (_, config) = offered.iter().find_map(find).unwrap_or(&self.configs[0]);
        Arc::clone(config)
    }
}
