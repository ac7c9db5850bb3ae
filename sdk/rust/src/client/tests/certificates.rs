//! The replacement of a client certificate.

use std::fs;

use rustls::crypto::aws_lc_rs;
use rustls::server::WebPkiClientVerifier;
use rustls::{HandshakeKind, RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

use super::*;

type Pair = rcgen::CertifiedKey<rcgen::KeyPair>;

/// Returns a gateway that has the certificate `own`, and requires the certificate of a client.
pub(super) fn acceptor(own: &Pair, clients: &[&Pair]) -> TlsAcceptor {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    for client in clients {
        roots.add(client.cert.der().clone()).unwrap();
    }
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let key = own.signing_key.serialize_der().try_into().unwrap();
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(vec![own.cert.der().clone()], key)
        .unwrap();
    TlsAcceptor::from(Arc::new(config))
}

#[tokio::test]
async fn a_new_certificate_is_presented_once_its_key_matches() {
    let generate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let old = generate();
    let new = generate();
    let acceptor = acceptor(&old, &[&old, &new]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, pem| fs::write(directory.path().join(name), pem).unwrap();
    write("EVERMIND_CA_FILE", old.cert.pem());
    write("EVERMIND_CERT_FILE", old.cert.pem());
    write("EVERMIND_KEY_FILE", old.signing_key.serialize_pem());
    let variable = |name: &str| match name {
        "EVERMIND_BASE_URL" => Some(format!("https://{}", listener.local_addr().unwrap())),
        "EVERMIND_API_KEY" => Some("evk_test".to_owned()),
        _ => Some(directory.path().join(name).display().to_string()),
    };
    let client = Client::from_variables(variable).unwrap().patient();
    let assert_handshake = async |expected: &Pair, kind| {
        let certificate = client.nodes.transport.client_certificate.as_ref();
        certificate.unwrap().reload();
        let serve = async {
            let (stream, _) = listener.accept().await.unwrap();
            let mut stream = acceptor.accept(stream).await.unwrap();
            stream.read_u8().await.unwrap();
            stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}")
                .await
                .unwrap();
            stream
        };
        let (stream, _) = tokio::join!(serve, client.is_ready(&client.endpoints()[0]));
        let (_, tls) = stream.get_ref();
        assert_eq!(&tls.peer_certificates().unwrap()[0], expected.cert.der());
        assert_eq!(tls.handshake_kind(), Some(kind));
    };
    assert_handshake(&old, HandshakeKind::Full).await;
    write("EVERMIND_CERT_FILE", new.cert.pem());
    assert_handshake(&old, HandshakeKind::Resumed).await;
    write("EVERMIND_KEY_FILE", new.signing_key.serialize_pem());
    assert_handshake(&new, HandshakeKind::Full).await;
}
