//! Outbound proxies, and gateways that need a path or a client certificate.

use std::net::SocketAddr;

use super::certificates::acceptor;
use super::*;
use crate::transport::Proxies;
use crate::{ClientCertificate, ConnectError};

/// The header for `ann:s3cret`.
const CREDENTIALS: &str = "Basic YW5uOnMzY3JldA==";

fn client_behind(proxy: &str, url: &str) -> Client {
    let proxy = proxy.replace("http://", "http://ann:s3cret@");
    let proxies = Arc::new(Proxies::from_env(|name| {
        (name == "ALL_PROXY").then(|| proxy.clone())
    }));
    let mut client = Client::new([url], "evk_test").unwrap().patient();
    client
        .nodes
        .change_transport(|transport| transport.proxies = proxies);
    client
}

/// Starts a proxy whose tunnels end at a gateway to `node`. The gateway has the certificate `own`,
/// and requires the same certificate of its clients.
async fn tunnel_to(node: &Node, own: &rcgen::CertifiedKey<rcgen::KeyPair>) -> SocketAddr {
    let acceptor = acceptor(own, &[own]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let target = node.url.replace("http://", "");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let connect = read(&mut stream).await.unwrap();
            assert_eq!(connect.line, "CONNECT locks.test:443 HTTP/1.1");
            assert_eq!(connect.header("proxy-authorization"), CREDENTIALS);
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            if let Ok(mut near) = acceptor.accept(stream).await {
                let mut far = TcpStream::connect(&target).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
            }
        }
    });
    address
}

#[tokio::test]
async fn a_tunnel_carries_the_client_certificate_and_the_path() {
    let node = Node::new(vec![Step::Answer(200, RELEASED)]).await;
    let own = rcgen::generate_simple_self_signed(["locks.test".to_owned()]).unwrap();
    let proxy = format!("http://{}", tunnel_to(&node, &own).await);
    let dir = tempfile::tempdir().unwrap();
    let (certificate, key) = (dir.path().join("crt"), dir.path().join("key"));
    std::fs::write(&certificate, own.cert.pem()).unwrap();
    assert!(ClientCertificate::from_files(&certificate, &certificate).is_err());
    std::fs::write(&key, own.signing_key.serialize_pem()).unwrap();
    let client = client_behind(&proxy, "https://locks.test/a/b/")
        .with_client_certificate(ClientCertificate::from_files(&certificate, &key).unwrap())
        .with_ca_file(&certificate)
        .unwrap();
    client.release("k", "u").await.unwrap();
    let seen = node.seen().remove(0);
    assert_eq!(seen.line, "POST /a/b/lock/release HTTP/1.1");
    assert_eq!(seen.header("proxy-authorization"), "");
    assert_eq!(seen.header("accept-encoding"), "identity");
}

#[tokio::test]
async fn a_missing_or_refused_client_certificate_fails_at_once() {
    let node = Node::new(Vec::new()).await;
    let generate = || rcgen::generate_simple_self_signed(["locks.test".to_owned()]).unwrap();
    let (own, other) = (generate(), generate());
    let proxy = format!("http://{}", tunnel_to(&node, &own).await);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, other.cert.pem() + &other.signing_key.serialize_pem()).unwrap();
    let refused = ClientCertificate::from_files(&file, &file).unwrap();
    for certificate in [None, Some(refused)] {
        let client = client_behind(&proxy, "https://locks.test");
        let mut client = client.with_ca(own.cert.pem().as_bytes()).unwrap();
        if let Some(certificate) = certificate {
            client = client.with_client_certificate(certificate);
        }
        let request = request().with_wait(Wait::lasting(Duration::from_mins(1)));
        let outcome = tokio::time::timeout(Duration::from_secs(5), client.acquire(&request)).await;
        let error = outcome.expect("the call is not retried").unwrap_err();
        assert_eq!(error.connect_error(), Some(ConnectError::ClientCertificate));
        assert!(error.to_string().contains("client certificate"), "{error}");
        assert!(!error.is_outcome_unknown(), "{error}");
    }
}

#[tokio::test]
async fn a_proxy_forwards_a_request_without_tls() {
    let proxy = Node::new(vec![Step::Answer(200, RELEASED)]).await;
    let client = client_behind(&proxy.url, "http://locks.test:7600/a");
    client.release("k", "u").await.unwrap();
    let seen = proxy.seen().remove(0);
    assert_eq!(
        seen.line,
        "POST http://locks.test:7600/a/lock/release HTTP/1.1"
    );
    assert_eq!(seen.header("proxy-authorization"), CREDENTIALS);
}

#[tokio::test]
async fn loopback_is_not_proxied() {
    let proxy = Node::new(Vec::new()).await;
    for host in ["127.0.0.1", "localhost"] {
        let node = Node::new(vec![Step::Answer(200, RELEASED)]).await;
        let client = client_behind(&proxy.url, &node.url.replace("127.0.0.1", host));
        client.release("k", "u").await.unwrap();
    }
    assert!(proxy.seen().is_empty());
}

#[tokio::test]
async fn a_refused_tunnel_fails_at_once_and_hides_the_password() {
    let proxy = Node::new(vec![Step::Proxy(407)]).await;
    let client = client_behind(&proxy.url, "https://locks.test");
    let error = client.release("k", "u").await.unwrap_err();
    assert_eq!(error.connect_error(), Some(ConnectError::Proxy));
    assert!(!error.is_outcome_unknown() && proxy.seen().len() == 1);
    let text = format!("{error} {error:?}");
    assert!(text.contains("the proxy 127.0.0.1:"), "{text}");
    assert!(
        text.contains("HTTP 407") && !text.contains("s3cret"),
        "{text}"
    );
}

#[tokio::test]
async fn a_foreign_success_closes_no_session() {
    let gateway = Node::new(vec![Step::Answer(200, r#"{"status":"ok"}"#)]).await;
    let closed = client(&[&gateway]).close_session("evs_1").await;
    assert!(closed.unwrap_err().is_foreign());
}

#[tokio::test]
async fn a_response_that_is_cut_off_is_retried() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for body in [&RELEASED[..6], RELEASED] {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            read(&mut stream).await.unwrap();
            let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let client = Client::new([url.as_str()], "evk_test").unwrap().patient();
    client.release("k", "u").await.unwrap();
}
