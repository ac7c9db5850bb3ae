//! The key exchange with clients.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ClientConfig, HandshakeKind};
use tokio_rustls::TlsConnector;

use super::Certified;
use crate::tls::any_name::AnyName;

#[tokio::test]
async fn a_client_gets_its_first_choice_without_a_second_hello() {
    let nodes = Certified::new();
    let node = nodes.credentials(1, &nodes.path("ca.crt")).current();
    for kx_groups in [
        vec![X25519MLKEM768, X25519, SECP384R1],
        vec![X25519MLKEM768],
        vec![X25519, SECP256R1, SECP384R1],
        vec![SECP384R1, SECP256R1, X25519],
        vec![SECP256R1, SECP384R1],
    ] {
        let first = kx_groups[0].name();
        let provider = Arc::new(CryptoProvider {
            kx_groups,
            ..aws_lc_rs::default_provider()
        });
        let verifier = Arc::new(AnyName::new(None, &provider));
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        let (near, far) = tokio::io::duplex(64 << 10);
        let connect = TlsConnector::from(Arc::new(config)).connect("n1".try_into().unwrap(), near);
        let (client, _server) = tokio::try_join!(connect, node.accept_clients.accept(far)).unwrap();
        let (_, session) = client.get_ref();
        assert_eq!(
            session.handshake_kind(),
            Some(HandshakeKind::Full),
            "{first:?}"
        );
        assert_eq!(
            session.negotiated_key_exchange_group().unwrap().name(),
            first
        );
    }
}
