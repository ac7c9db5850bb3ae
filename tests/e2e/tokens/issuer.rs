//! An `OpenID` provider that counts its requests and can misbehave, and an HTTPS proxy.
//!
//! Their threads run until the process exits, so that no other test gets their ports.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, LazyLock};
use std::thread;

use parking_lot::Mutex;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

pub(super) const DISCOVERY: &str = "/.well-known/openid-configuration";
pub(super) const JWKS: &str = "/keys";
/// A name that does not resolve (RFC 6761). Only [`PROXY`] reaches it.
pub(super) const PROXIED_HOST: &str = "issuer.invalid";

/// A proxy that tunnels each `CONNECT` to the same port on the loopback address.
pub(super) static PROXY: LazyLock<SocketAddr> = LazyLock::new(|| {
    listen(|mut client| {
        let target = read_target(&mut client, "CONNECT")?;
        let mut server = TcpStream::connect(target.replace(PROXIED_HOST, "127.0.0.1"))?;
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        io::copy(&mut server, &mut client)?;
        client.shutdown(Shutdown::Both)
    })
});

#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Health {
    #[default]
    Responds,
    Hangs,
    Disconnects,
}

#[derive(Default)]
struct State {
    /// Whole HTTP responses, by path.
    responses: BTreeMap<String, String>,
    health: Health,
    connections: usize,
    paths: Vec<String>,
}

pub(super) struct Issuer {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

impl Issuer {
    /// Starts an issuer with plain HTTP and no keys.
    pub(super) fn start() -> Self {
        Self::start_at("http://127.0.0.1", None)
    }

    /// Starts an issuer at `host`, whose certificate is for `name`. Also returns its new CA.
    pub(super) fn start_tls(host: &str, name: &str) -> (Self, String) {
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(DnType::CommonName, "test CA");
        let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new([name.to_owned()]).unwrap();
        let chain = vec![certificate.signed_by(&key, &ca).unwrap().into()];
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.serialize_der().into()));
        let tls = Some(Arc::new(config.unwrap()));
        (Self::start_at(&format!("https://{host}"), tls), ca.pem())
    }

    fn start_at(origin: &str, tls: Option<Arc<ServerConfig>>) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        let address = listen(move |stream| {
            shared.lock().connections += 1;
            match tls.clone().map(ServerConnection::new) {
                Some(tls) => respond(&shared, StreamOwned::new(tls.unwrap(), stream)),
                None => respond(&shared, stream),
            }
        });
        let url = format!("{origin}:{}", address.port());
        let issuer = Self { url, state };
        issuer.announce(&issuer.url, &format!("{}{JWKS}", issuer.url));
        issuer.publish(&[]);
        issuer
    }

    /// Replaces the discovery document.
    pub(super) fn announce(&self, issuer: &str, jwks_uri: &str) {
        let document = json!({ "issuer": issuer, "jwks_uri": jwks_uri });
        self.serve(DISCOVERY, "200 OK", &document.to_string());
    }

    /// Replaces the JWK Set.
    pub(super) fn publish(&self, keys: &[Value]) {
        self.serve(JWKS, "200 OK", &json!({ "keys": keys }).to_string());
    }

    /// Replaces the response for `path`. Header lines may follow the `status`.
    pub(super) fn serve(&self, path: &str, status: &str, body: &str) {
        let response = format!(
            "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        (self.state.lock().responses).insert(path.to_owned(), response);
    }

    pub(super) fn set_health(&self, health: Health) {
        self.state.lock().health = health;
    }

    pub(super) fn connections(&self) -> usize {
        self.state.lock().connections
    }

    /// The paths of all requests so far.
    pub(super) fn paths(&self) -> Vec<String> {
        self.state.lock().paths.clone()
    }
}

fn listen(serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream));
        }
    });
    address
}

/// Reads the head of a request, and nothing after it. Returns the request's target.
fn read_target(stream: &mut impl Read, method: &str) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        head.extend(byte);
    }
    let head = String::from_utf8_lossy(&head);
    let target = (head.strip_prefix(method)).and_then(|rest| rest.split(' ').nth(1));
    Ok(target.ok_or(io::ErrorKind::InvalidData)?.to_owned())
}

fn respond(state: &Mutex<State>, mut stream: impl Read + Write) -> io::Result<()> {
    let path = read_target(&mut stream, "GET")?;
    let mut state = state.lock();
    let (health, response) = (state.health, state.responses.get(&path).cloned());
    state.paths.push(path);
    drop(state);
    let missing = "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    match health {
        Health::Responds => stream.write_all(response.as_deref().unwrap_or(missing).as_bytes())?,
        Health::Hangs => drop(stream.read_to_end(&mut Vec::new())?),
        Health::Disconnects => {}
    }
    stream.flush()
}
