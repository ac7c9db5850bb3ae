//! TLS for the clients of the harness.
//!
//! TLS is a property of a server's address. After [`trust`], every connection to that address uses
//! TLS, so the same clients, waiters and loads work with and without it.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

/// The kernel accepts connections for a suspended process, which then never responds.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

static SERVERS: Mutex<BTreeMap<SocketAddr, Arc<ClientConfig>>> = Mutex::new(BTreeMap::new());

/// The guard of [`trust`]. Once it is dropped, new connections use plain HTTP again.
#[derive(Debug)]
#[must_use = "connections use TLS only until the guard is dropped"]
pub struct Trust(Vec<SocketAddr>);

/// Makes every new connection of this process to `addresses` use TLS. A server's certificate must
/// come from a CA in `ca_pem`, and cover the IP address (see `serve --tls-names`). Panics if
/// `ca_pem` has no certificate.
pub fn trust(addresses: impl IntoIterator<Item = SocketAddr>, ca_pem: &str) -> Trust {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
        roots.add(certificate.expect("PEM text")).expect("a CA");
    }
    assert!(!roots.is_empty(), "no certificate in {ca_pem:?}");
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let config = Arc::new(config.with_no_client_auth());
    let addresses: Vec<_> = addresses.into_iter().collect();
    let mut servers = SERVERS.lock().unwrap();
    for address in &addresses {
        servers.insert(*address, Arc::clone(&config));
    }
    Trust(addresses)
}

impl Drop for Trust {
    fn drop(&mut self) {
        let mut servers = SERVERS.lock().unwrap();
        servers.retain(|address, _| !self.0.contains(address));
    }
}

/// Runs the TLS handshake on a new connection. Returns `None` if `address` uses plain HTTP.
pub(crate) fn handshake(
    address: SocketAddr,
    stream: &mut TcpStream,
) -> io::Result<Option<Box<ClientConnection>>> {
    let Some(config) = SERVERS.lock().unwrap().get(&address).cloned() else {
        return Ok(None);
    };
    let mut tls = ClientConnection::new(config, address.ip().into()).map_err(io::Error::other)?;
    stream.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    while tls.is_handshaking() || tls.wants_write() {
        tls.complete_io(stream)?;
    }
    Ok(Some(Box::new(tls)))
}
